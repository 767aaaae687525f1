# The guestbook of docs/tutorial.md: a CGI script, with busybox as its web server and psql as its
# database client.
FROM docker.io/library/postgres:18
COPY --from=docker.io/library/busybox:1.37 /bin/busybox /usr/local/bin/busybox
COPY index.cgi /www/cgi-bin/
ENV PGHOST=database PGUSER=postgres PGCONNECT_TIMEOUT=3
USER 999
EXPOSE 8080
STOPSIGNAL SIGTERM
ENTRYPOINT []
CMD ["sh", "-c", "trap 'exit 0' TERM; busybox httpd -f -p 8080 -h /www & wait"]
