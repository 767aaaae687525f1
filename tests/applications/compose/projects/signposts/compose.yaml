# Three servers behind Traefik's labels. Each has the same pages, which name it and their path.
x-server: &server
  image: localhost/holdfast-demo:1
  expose: [8000]
  stop_grace_period: 1s
  entrypoint:
    - sh
    - -c
    - |
      mkdir -p /tmp/pages/maps/old; cd /tmp/pages
      for page in here maps/old/here; do echo "$$0 /$$page" >$$page; done
      exec busybox httpd -f -p 8000
services:
  junction:
    image: traefik:v3
    volumes: ["/run/docker.sock:/var/run/docker.sock:ro"]
  town:
    <<: *server
    command: town
    labels:
      traefik.http.routers.town.rule: Host(`town.test`)
  maps:
    <<: *server
    command: maps
    labels:
      traefik.http.routers.maps.rule: Host(`town.test`) && PathPrefix(`/maps`)
      traefik.http.routers.maps.middlewares: shorten
      traefik.http.middlewares.shorten.stripprefix.prefixes: /maps
  archive:
    <<: *server
    command: archive
    labels:
      traefik.http.routers.archive.rule: Host(`town.test`) && PathPrefix(`/maps/old`) || Host(`old.test`) && Path(`/here`)
