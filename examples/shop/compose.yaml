# The same application as a Compose project: `holdfast compose -f examples/shop/compose.yaml up`
name: shop-compose

x-service: &service
  image: localhost/holdfast-demo:1
  volumes:
    - ./app:/app:ro

x-healthcheck: &healthcheck
  test: [CMD, /bin/wget, -q, -O, "-", "http://127.0.0.1:8080/healthz"]
  interval: 2s

services:
  db:
    <<: *service
    entrypoint: [sh, /app/serve, db]
    healthcheck: *healthcheck
    volumes:
      - ./app:/app:ro
      - data:/data
    networks: [back]
  migrate:
    <<: *service
    entrypoint: [sh, /app/migrate]
    depends_on:
      db: {condition: service_healthy}
    networks: [back]
  api:
    <<: *service
    entrypoint: [sh, /app/serve, api]
    healthcheck: *healthcheck
    depends_on:
      migrate: {condition: service_completed_successfully}
    networks: [front, back]
  web:
    <<: *service
    entrypoint: [sh, /app/serve, web]
    healthcheck: *healthcheck
    environment:
      TITLE: ${TITLE:-Corner shop}
      API_URL: http://api:8080/
    depends_on:
      api: {condition: service_healthy}
    ports: ["8080:8080"]
    networks: [front]

networks:
  front:
  back:

volumes:
  data:
