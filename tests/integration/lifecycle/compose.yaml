# The same applications as web.yaml and database.yaml, as a Compose project.
name: shop
services:
  web:
    image: localhost/holdfast-demo:1
    restart: always
    environment: {VERSION: "${VERSION:?}"}
    depends_on:
      db: {condition: service_healthy}
    deploy:
      replicas: 3
      update_config: {monitor: 3s}
    x-holdfast: {hosts: [web.example], port: 8080, issuer: cluster-ca}
  db:
    image: postgres:18
    restart: always
    environment: {PGDATA: /data}
    entrypoint: [sh, -ec]
    command:
    - |
      if [ ! -f /data/PG_VERSION ]; then
        chown postgres:postgres /data
        gosu postgres initdb --auth=trust --data-checksums --wal-segsize=1
        echo 'host all all all trust' >>/data/pg_hba.conf
        echo 'create table rows (id bigint primary key)' | gosu postgres postgres --single
        sync -f /data
      fi
      exec gosu postgres postgres -k /tmp -h '*' -B 16MB
    ports: ["30032:5432"]
    volumes: [data:/data]
    healthcheck: {test: pg_isready --host=127.0.0.1 --username=postgres, interval: 5s, timeout: 20s}
volumes:
  data:
