services:
  cache:
    image: redis:${TAG}
    volumes: ["./conf:/conf", "state:/state"]
    build: {dockerfile_inline: "FROM scratch"}
volumes: {state: {name: shared_state}}
