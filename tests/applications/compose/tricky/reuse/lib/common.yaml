services:
  root:
    build: .
    env_file: common.env
  app:
    extends: root
    environment: {LEVEL: app, OTHER: x}
    volumes: ["./data:/data", "~/home:/home"]
