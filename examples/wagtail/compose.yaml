x-django: &django
  build: .
  env_file: .env
  restart: unless-stopped
  depends_on:
    db: {condition: service_healthy}

services:
  web:
    <<: *django
    volumes: [media:/app/media]
    x-holdfast:
      hosts: [cms.example.com]
      release: python manage.py migrate --no-input
  worker:
    <<: *django
    command: python manage.py db_worker
    volumes: [media:/app/media]
  publish:
    <<: *django
    command: python manage.py publish_scheduled
    restart: "no"
    x-holdfast:
      schedule: "0 * * * *"
  db:
    image: postgres:18
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env}
    volumes: [db:/var/lib/postgresql]
    healthcheck:
      test: pg_isready --host=127.0.0.1 --username=postgres
      interval: 5s

volumes:
  db:
  media:
