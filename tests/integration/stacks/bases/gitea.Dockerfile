# The context is an environment of conda-forge.
FROM debian:12
RUN apt-get update && apt-get install -y --no-remove --no-install-recommends git \
    && rm -r /var/lib/apt/lists/* && useradd --create-home git && install -d -o git /data
COPY bin/gitea /usr/local/bin/
