# Counts a museum's visitors. Each tier starts once the tier behind it can serve.
services:
  ledger:
    image: postgres:18
    user: postgres
    restart: unless-stopped
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/ledger_login}
    secrets: [ledger_login]
    volumes: ["entries:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -q -h 127.0.0.1, interval: 2s, timeout: 3s, retries: 30}
  counter:
    build: {context: counter, target: release}
    expose: [8000]
    secrets: [{source: ledger_login, target: login}]
    depends_on:
      ledger: {condition: service_healthy}
  entrance:
    image: nginx:1.28
    ports: ["80:8088"]
    volumes:
      - {type: bind, source: entrance.conf, target: /etc/nginx/conf.d/entrance.conf, read_only: true}
    depends_on:
      counter: {condition: service_started, restart: true}
secrets:
  ledger_login: {file: ledger-login}
volumes:
  entries:
