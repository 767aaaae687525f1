FROM debian:12
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-remove --no-install-recommends \
        php8.2-fpm php8.2-cli php8.2-pgsql php-laravel-framework \
    && rm -r /var/lib/apt/lists/*
# The port and the signal are those of Docker's image php:fpm.
COPY fpm.conf /etc/php/8.2/fpm/php-fpm.conf
EXPOSE 9000
STOPSIGNAL SIGQUIT
CMD ["php-fpm8.2", "--nodaemonize"]
WORKDIR /var/www
COPY --chown=www-data:www-data . .
USER www-data
RUN sh build.sh
