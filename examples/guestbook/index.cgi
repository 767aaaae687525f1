#!/bin/sh
# GET / lists the entries, and POST / adds the request body as an entry.
query() {
    if [ "$REQUEST_METHOD" = POST ]; then
        entry=$(head -c "${CONTENT_LENGTH:-0}")
        # psql quotes the variable, so an entry cannot inject SQL.
        echo "insert into entries (text) values (:'entry')" |
            psql -q -v ON_ERROR_STOP=1 -v entry="$entry" || return
    fi
    psql -At -c 'select text from entries order by id'
}

if entries=$(query); then
    printf 'Content-Type: text/plain\r\n\r\nGuestbook\n%s\n' "$entries"
else
    printf 'Status: 503 Service Unavailable\r\n\r\nThe database is unavailable.\n'
fi
