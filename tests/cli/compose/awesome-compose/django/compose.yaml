services:
  web: 
    build:
      context: app
      target: builder
    ports: 
      - '8000:8000'
