services:
  sparkjava:
    build: sparkjava
    ports:
      - 8080:8080
