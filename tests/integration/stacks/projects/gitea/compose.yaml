services:
  web:
    build: .
    environment:
      PGPASSWORD: ${POSTGRES_PASSWORD}
    volumes: [data:/data]
    depends_on:
      db: {condition: service_healthy}
    x-holdfast:
      hosts: [gitea.example.com]
      health_path: /api/healthz
      release: gitea migrate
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
  data:
  db:
