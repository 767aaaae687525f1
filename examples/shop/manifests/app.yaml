# The namespace, and the scripts of ../app, so that you need not build an image.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: app
data:
  api: |
    #!/bin/sh
    # The price list: the database's table of products, whose prices are in cents.
    if rows=$(/bin/wget -q -T 5 -O - "http://db:8080/?products"); then
      printf 'Content-Type: text/plain\r\n\r\n'
      echo "$rows" | awk '{ printf "%-8s $%.2f\n", $1, $2 / 100 }'
    else
      printf 'HTTP/1.0 503 Service Unavailable\r\n\r\nThe database is unavailable.\n'
    fi
  db: |
    #!/bin/sh
    # The database: a file for each table. GET /?TABLE reads it, and POST creates it unless it exists.
    table=/data/$QUERY_STRING
    case $QUERY_STRING in '' | *[!a-z]*) table= ;; esac
    if [ "$REQUEST_METHOD" = POST ] && [ -n "$table" ]; then
      head -c "$CONTENT_LENGTH" >"$table.$$" && mv -n "$table.$$" "$table"
      rm -f "$table.$$"
    fi
    if [ -f "$table" ]; then
      printf 'Content-Type: text/plain\r\n\r\n'
      cat "$table"
    else
      printf 'HTTP/1.0 404 Not Found\r\n\r\nThere is no such table.\n'
    fi
  migrate: |
    #!/bin/sh
    # The migration: creates the table of products. Running it again changes nothing.
    rows='tea 250
    coffee 320
    '
    for attempt in $(seq 30); do
      printf 'POST /?products HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' ${#rows} "$rows" |
        nc -w 5 db 8080 | grep '^tea' >/dev/null && exit 0
      echo "attempt $attempt failed"
      sleep 1
    done
    exit 1
  serve: |
    #!/bin/sh
    # Usage: serve TIER. Answers GET / on port 8080 with that tier's CGI script, and /healthz with "ok".
    set -e
    mkdir -p /tmp/www/cgi-bin
    echo ok >/tmp/www/healthz
    script=/tmp/www/cgi-bin/index.cgi
    cp "/app/$1" $script && chmod +x $script
    httpd -f -p 8080 -h /tmp/www &
    trap 'sleep 1; exit 0' TERM # Requests that are on their way still get an answer.
    wait
  web: |
    #!/bin/sh
    # The page: a title, and the API's price list. Without /bin, wget is busybox's, which crashes.
    if prices=$(/bin/wget -q -T 5 -O - "$API_URL"); then
      printf 'Content-Type: text/plain\r\n\r\n%s\n%s\n' "$TITLE" "$prices"
    else
      printf 'HTTP/1.0 502 Bad Gateway\r\n\r\nThe API is unavailable.\n'
    fi
