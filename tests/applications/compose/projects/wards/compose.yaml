# Only the clerk is on both networks, so the kiosk has no way to the ledger but its published port.
x-program: &program {target: release}
services:
  kiosk:
    build: {<<: *program, context: kiosk}
    networks: [lobby]
    ports: ["3000:3000"]
  clerk:
    build: {<<: *program, context: clerk}
    networks: [lobby, archive]
    environment: [LOGIN=only-for-tests]
    volumes: [/var/spool/forms]
  ledger:
    image: postgres:18
    networks: [archive]
    environment: [POSTGRES_PASSWORD=only-for-tests]
    ports: ["15432:5432"]
networks:
  lobby: {driver: bridge}
  archive:
