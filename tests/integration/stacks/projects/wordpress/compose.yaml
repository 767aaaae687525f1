services:
  web:
    build: .
    environment:
      MARIADB_PASSWORD: ${MARIADB_PASSWORD}
    volumes: [uploads:/var/lib/wordpress/wp-content/uploads]
    depends_on:
      db: {condition: service_healthy}
    x-holdfast:
      hosts: [wordpress.example.com]
  db:
    image: mariadb:10.11
    restart: unless-stopped
    environment:
      MARIADB_DATABASE: wordpress
      MARIADB_USER: wordpress
      MARIADB_PASSWORD: ${MARIADB_PASSWORD}
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
    volumes: [db:/var/lib/mysql]
    healthcheck:
      test: mariadb-admin ping --host=127.0.0.1
      interval: 5s

volumes:
  db:
  uploads:
