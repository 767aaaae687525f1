name: Over.Rides
x-defaults: &defaults
  restart: always
  environment: &environment {A: "1", B: "2"}
services:
  web:
    restart: unless-stopped
    <<: *defaults
    build: ./web
    command: [serve, --old]
    ports: ["80:80", "443:443"]
    volumes: ["./a:/data", "cache:/cache"]
    dns: 192.0.2.1
    cap_add: [NET_ADMIN]
    labels: {keep: a, drop: b}
    logging: {driver: json-file, options: {max-size: 1m}}
    healthcheck: {test: [CMD, old], interval: 90s}
    depends_on: [db]
  db:
    <<: [*defaults, {image: postgres, restart: "no"}]
    environment: {<<: *environment, B: "3"}
    ports: ["5432:5432"]
    expose: [1]
  gone: {image: gone}
volumes: {cache: }
