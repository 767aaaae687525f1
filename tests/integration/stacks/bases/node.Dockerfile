# The context is an environment of conda-forge.
FROM debian:12
COPY bin /opt/node/bin
COPY lib /opt/node/lib
ENV PATH=/opt/node/bin:$PATH
