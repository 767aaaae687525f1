x-code: &code
  build: .
  env_file: .env
  restart: unless-stopped
  volumes: [uploads:/var/www/storage/app]
  depends_on: [db]

services:
  web:
    image: nginx:1.22
    expose: [80]
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - public:/var/www/public:ro
      - uploads:/var/www/storage/app:ro
    depends_on: [app]
    x-holdfast:
      hosts: [laravel.example.com]
  app:
    <<: *code
    volumes: [public:/var/www/public, uploads:/var/www/storage/app]
    x-holdfast:
      release: php artisan migrate --force
  worker:
    <<: *code
    command: php artisan queue:work --sleep=1 --max-jobs=100
    stop_signal: SIGTERM
  scheduler:
    <<: *code
    command: php artisan schedule:work
  db:
    image: postgres:18
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD}
    expose: [5432]
    volumes: [db:/var/lib/postgresql]

volumes: {db: {}, public: {}, uploads: {}}
