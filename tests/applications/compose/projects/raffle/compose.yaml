# Hands out lots. The program is built into its image, and also mounted for editing.
services:
  booth:
    build: {target: release}
    stop_signal: SIGINT
    ports: [{target: 8000, published: 8400}]
    volumes: [".:/code:ro"]
    links: ["drum:lots"]
  drum:
    image: redis:7
