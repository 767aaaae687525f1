"""The shop's backend. It acknowledges a row once both PostgreSQL and Redis have it."""

import contextlib
import json
import os
import signal
import socket
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer

import psycopg2

CONNECT_S = 8


@contextlib.contextmanager
def postgres():
    connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=CONNECT_S)
    with contextlib.closing(connection), connection, connection.cursor() as sql:
        yield sql


def redis(command):
    """Return the words of a reply. Importing a client library would slow down every rollout."""
    with socket.create_connection((os.environ["REDIS_HOST"], 6379), CONNECT_S) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        reply = connection.makefile().read()
    assert reply.startswith((":", "*")) and reply.endswith("+OK\n"), reply
    return reply.split()


class ShopHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/hang":
            time.sleep(60)
        elif self.path == "/rows":
            with postgres() as sql:
                sql.execute("select id from rows")
                stored = {
                    "PostgreSQL": [row for (row,) in sql],
                    "Redis": [int(row) for row in redis("SMEMBERS rows")[2::2]],
                }
            self.answer(json.dumps(stored))
        else:
            self.answer(f"version {os.environ['VERSION']}, setting {self.headers['Setting']}")

    def do_POST(self):
        row = int(self.path.removeprefix("/rows/"))
        with postgres() as sql:
            sql.execute("insert into rows values (%s) on conflict do nothing", (row,))
        redis(f"SADD rows {row}")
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
