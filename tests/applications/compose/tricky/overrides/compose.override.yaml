services:
  web:
    build: {target: dev, args: [X=1, UNSET]}
    command: serve --new "two words" 'a "b"' c\ d "x\$$y" && ignored
    environment: [B, C=3=4]
    ports: ["80:80", "8080:80/udp"]
    volumes: ["./b:/data/:ro"]
    dns: [192.0.2.2]
    cap_add: [NET_ADMIN, SYS_TIME]
    labels: {drop: !reset null}
    logging: {driver: syslog}
    healthcheck: {test: new}
    depends_on: {db: {condition: service_healthy, restart: true}}
  db:
    ports: !override ["15432:5432"]
    expose: !reset []
  gone: !reset null
