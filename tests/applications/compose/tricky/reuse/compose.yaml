include:
  - sub/compose.yaml
services:
  base:
    extends: {file: lib/common.yaml, service: app}
    environment: {LEVEL: base}
  worker:
    extends: base
    command: work
    volumes: !override ["./own:/own"]
    depends_on: [cache]
