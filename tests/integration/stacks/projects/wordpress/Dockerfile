FROM debian:12
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-remove --no-install-recommends \
        apache2 libapache2-mod-php wordpress wordpress-theme-twentytwentythree \
    && rm -r /var/lib/apt/lists/* \
    && install -d -o www-data /var/lib/wordpress/wp-content/uploads
COPY site.conf /etc/apache2/sites-available/000-default.conf
COPY config-default.php /etc/wordpress/
EXPOSE 80
# As in Docker's image of PHP, this signal lets Apache finish its requests.
STOPSIGNAL SIGWINCH
CMD ["sh", "-c", ". /etc/apache2/envvars && mkdir -p $APACHE_RUN_DIR && exec apache2 -DFOREGROUND"]
COPY release.txt /usr/share/wordpress/
