services:
  web:
    build:
      context: app
      target: builder
    ports: 
      - '80:80'
    volumes:
      - ./app:/var/www/html/
