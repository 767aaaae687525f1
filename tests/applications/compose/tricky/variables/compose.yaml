services:
  app:
    image: app:${TAG:-latest}
    read_only: ${FLAG}
    ports: ["${PORT}:80", {target: "${PORT}"}]
    env_file: [app.env, {path: missing.env, required: false}, {path: raw.env, format: raw}]
    environment:
      OVERRIDDEN: compose
      BARE:
      SINGLE:
      DOUBLE: $DOUBLE
      VALUES: $COLON|$HASH|$SPACED|$CHAIN|$MISSING|${COMPOSE_PROJECT_NAME}
      DEFAULTS: ${EMPTY:-a}|${EMPTY-b}|${MISSING-c}|${EMPTY:+d}|${EMPTY+e}|${PLAIN:?f}|${EMPTY?g}
      NESTED: ${MISSING:-${ALSO:-${PORT}}} {x} ${MISSING:-{"a":1}}
      DOLLARS: $$PLAIN $$(PLAIN) $$$PORT 5$ $1 $(date)
