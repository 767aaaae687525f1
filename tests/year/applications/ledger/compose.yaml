name: ledger
services:
  redis:
    image: localhost/year:1
    restart: unless-stopped
    command: >-
      redis-server --dir /data --appendonly yes --appendfsync always --protected-mode no
      --maxclients ${CLIENTS:-100}
    deploy: {resources: {reservations: {cpus: "0.05"}}}
    ports: ["6379"]
    volumes: [ledger:/data]
volumes:
  ledger:
