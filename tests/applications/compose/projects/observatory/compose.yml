# Services that are close to their machine: its network, kernel, directories and runtimes.
version: "3.4"
services:
  dome:
    image: registry.example/sky/dome:${RELEASE}
    container_name: dome_motor
    network_mode: host
    restart: always
    cap_add: [SYS_TIME, SYS_RAWIO]
    volumes:
      - ${PLATES}:/plates
      - ~/calibration:/calibration:ro
      - /etc/localtime:/etc/localtime:ro
  clock:
    image: registry.example/sky/clock
    hostname: sidereal
    restart: on-failure
    sysctls: [net.ipv4.ip_forward=0]
    dns: [192.0.2.53, 192.0.2.54]
    ports: [123:123/udp, 123:123/tcp, 4460]
    environment:
      - LONGITUDE=${LONGITUDE}
      - UNSET_HERE
    networks:
      instruments: {priority: 9}
  stacker:
    image: stacker
    build:
      context: ./stacker
      dockerfile: Containerfile.wasm
      platforms: [wasi/wasm]
      args: [FRAMES=64]
    platform: wasi/wasm
    runtime: crun
    deploy:
      resources:
        limits: {memory: 0.75G}
  console:
    build: console
    platform: linux/amd64
    stdin_open: true
    command: --catalog='deep sky' --limit 14
    volumes: ["./console:/opt/console:cached", /opt/console/.cache]
    depends_on: [clock]
    healthcheck:
      test: [CMD-SHELL, 'test "$$(cat /run/seeing)" -lt 4']
      start_period: 45s
networks:
  instruments:
    name: telescope-lan
    ipam:
      config: [{subnet: 198.51.100.0/28, gateway: 198.51.100.1}]
