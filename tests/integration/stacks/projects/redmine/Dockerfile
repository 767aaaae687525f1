FROM debian:12
RUN echo 'redmine redmine/instances/default/dbconfig-install boolean false' | debconf-set-selections \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-remove --no-install-recommends \
        redmine redmine-pgsql puma \
    && rm -r /var/lib/apt/lists/*
WORKDIR /usr/share/redmine
COPY database.yml /etc/redmine/default/
ENV RAILS_ENV=production RAILS_LOG_TO_STDOUT=1 REDMINE_LANG=en
RUN echo 'gem "puma"' >Gemfile.local && bundle install --local --quiet \
    && chown -R www-data /var/lib/redmine /var/cache/redmine /var/log/redmine
USER www-data
EXPOSE 3000
CMD ["bundle", "exec", "puma", "--port=3000"]
COPY release.txt public/
