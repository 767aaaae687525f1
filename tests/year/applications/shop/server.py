"""The shop's backend. It acknowledges a row once both PostgreSQL and Redis have it."""

import contextlib
import json
import os
import signal
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer

import psycopg2
import redis

CONNECT_S = 8


@contextlib.contextmanager
def databases():
    connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=CONNECT_S)
    ledger = redis.Redis(os.environ["REDIS_HOST"], socket_timeout=CONNECT_S)
    with contextlib.closing(connection), connection, connection.cursor() as sql:
        yield sql, ledger
    ledger.connection_pool.disconnect()


class ShopHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/hang":
            time.sleep(60)
        elif self.path == "/rows":
            with databases() as (sql, ledger):
                sql.execute("select id from rows")
                stored = {
                    "PostgreSQL": [row for (row,) in sql],
                    "Redis": [int(row) for row in ledger.smembers("rows")],
                }
            self.answer(json.dumps(stored))
        else:
            self.answer(f"version {os.environ['VERSION']}, setting {self.headers['Setting']}")

    def do_POST(self):
        row = int(self.path.removeprefix("/rows/"))
        with databases() as (sql, ledger):
            sql.execute("insert into rows values (%s) on conflict do nothing", (row,))
            ledger.sadd("rows", row)
        self.answer("stored")

    def answer(self, text):
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


class ShopServer(ThreadingHTTPServer):
    request_queue_size = 128

    def server_bind(self):
        # The base class would also look its own name up, which needs DNS.
        TCPServer.server_bind(self)


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
ShopServer(("127.0.0.1", 8000), ShopHandler).serve_forever()
