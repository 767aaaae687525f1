# The application of docs/tutorial.md. `docker compose up` runs it too, on port 8080.
x-code: &code
  build: .
  environment:
    PGPASSWORD: ${PASSWORD:?give --env-file}
  depends_on:
    database: {condition: service_healthy}

services:
  web:
    <<: *code
    ports: ["8080:8080"]
    deploy: {replicas: 2}
    x-holdfast:
      hosts: [guestbook.example.com]
      issuer: cluster-ca
      release: psql -c 'create table if not exists entries (id serial, text text)'
  cleanup:
    <<: *code
    command: psql -c "delete from entries where text = ''"
    x-holdfast:
      schedule: "0 2 * * *"
  database:
    image: postgres:18
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${PASSWORD:?give --env-file}
    volumes: [database:/var/lib/postgresql]
    healthcheck:
      test: pg_isready --host=127.0.0.1 --username=postgres
      interval: 2s

volumes:
  database: {name: database}
