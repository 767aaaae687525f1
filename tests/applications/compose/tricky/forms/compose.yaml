x-top: {a: 1}
services:
  a:
    image: x
    x-foo: 1
    command: ""
    entrypoint: a
    build: {context: ., args: {A: 1, B: null}, extra_hosts: ["a:1.1.1.1"], shm_size: 1m, ssh: [default], secrets: [s], no_cache: false}
    environment: {A: true, B: 1.50, C: null, D: 010, E: yes, F: "a$$b", G: 1e3, I: 0x10, J: 1_000}
    ports: ["80", "8000-8001:80-81", "9000-9002:90", "127.0.0.1::5", "[::1]:6:6/udp", {target: 1, published: 2}, 22:22]
    expose: [1, "2-3"]
    mem_limit: 1m
    pids_limit: 3
    cpus: 0.5
    shm_size: 64M
    tmpfs: /tmp
    dns: 1.1.1.1
    dns_search: x
    extra_hosts: {a: 1.1.1.1, b: ["::1", 2.2.2.2]}
    sysctls: {net.core.somaxconn: 1}
    labels: [a, b=c]
    stop_grace_period: 90s
    init: false
    privileged: false
    scale: 1
    ulimits: {nofile: {soft: 1, hard: 2}, nproc: 3}
    healthcheck: {test: foo, interval: 1500ms, retries: 0, disable: false, timeout: 0s}
    secrets: [s, {source: s, target: t, mode: 0440, uid: "1"}]
    configs: [c, {source: c, target: /x2, mode: "0400"}]
    group_add: [1]
    volumes: ["vv:/a:nocopy", "./a:/b:ro,z", {type: tmpfs, target: /t, tmpfs: {size: 1m, mode: 0777}}, {type: bind, source: ./x, target: /y, bind: {create_host_path: false}}, {type: volume, source: vv, target: /q, read_only: false}, {type: bind, source: ./x, target: /z, bind: {create_host_path: true}}]
    deploy: {resources: {limits: {cpus: '0.5', memory: 1M, pids: 3}, reservations: {devices: [{capabilities: [gpu]}]}}, restart_policy: {delay: 5s}, update_config: {delay: 60s}}
    networks: {n: {aliases: [x]}, m: {}}
    links: [b]
    logging: {options: {a: 1}}
    post_start: [{command: a b}]
  b: {image: y, depends_on: {p: {condition: service_started, required: false}}}
  p: {image: y, profiles: [p]}
networks: {n: {internal: false, driver_opts: {a: 1}}, m: {external: true}, unused: }
volumes: {vv: {external: {name: foo}}, un: }
secrets: {s: {environment: TOKEN}}
configs: {c: {content: "a $$ b"}}
