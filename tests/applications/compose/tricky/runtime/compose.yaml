services:
  My_Web:
    image: web
    container_name: front
    hostname: www
    init: true
    user: "1000:100"
    stop_signal: SIGQUIT
    security_opt: ["no-new-privileges:true", "label:disable"]
    extra_hosts: ["old:192.0.2.7", "host.docker.internal:host-gateway"]
    ports: ["127.0.0.1:18080:80", "18443:443", "9000"]
    tmpfs: ["/run:size=1m,noexec"]
    volumes: ["./site:/srv:ro", "/srv/cache", "./state:/state"]
    configs: [{source: motd, target: /etc/motd}]
    networks: {front: {aliases: [web.local]}, back: }
    depends_on: {migrate: {condition: service_completed_successfully}, db: {condition: service_healthy}}
  migrate: {image: migrate, restart: "on-failure:3", networks: [back], depends_on: [db]}
  db:
    image: db
    healthcheck: {test: "check $$(cat /x)", interval: 10s, start_period: 1m}
    deploy: {resources: {limits: {cpus: "0.25", memory: 64m}}}
    volumes: ["data:/data"]
    networks: [back]
  offline: {image: offline, network_mode: none}
networks: {front: , back: {internal: true}}
volumes: {data: }
configs: {motd: {content: hello}}
