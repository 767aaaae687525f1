services:
  web:
    build: .
    env_file: .env
    volumes: [files:/var/lib/redmine/default/files]
    depends_on:
      db: {condition: service_healthy}
    x-holdfast:
      hosts: [redmine.example.com]
      release: bundle exec rake db:migrate SCHEMA=/dev/null
  db:
    image: postgres:18
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD}
    volumes: [db:/var/lib/postgresql]
    healthcheck:
      test: pg_isready --host=127.0.0.1 --username=postgres
      interval: 5s

volumes:
  db:
  files:
