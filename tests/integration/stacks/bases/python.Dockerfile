FROM debian:12
RUN apt-get update && apt-get install -y --no-remove --no-install-recommends python3-venv \
    && python3 -m venv /opt/python && rm -r /var/lib/apt/lists/*
ENV PATH=/opt/python/bin:$PATH
