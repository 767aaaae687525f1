services:
  web: {image: web, depends_on: {seed: {condition: service_started, required: false}}}
  debug: {image: debug, profiles: [debug, all], network_mode: "service:web"}
  seed: {image: seed, profiles: [seed], volumes: ["seeds:/seeds"]}
volumes: {seeds: }
