"""The application that gunicorn runs. It prints a line for each request."""

import hashlib
import os
import signal


def application(environ, start_response):
    os.write(1, f"began {environ['PATH_INFO']}\n".encode())
    digest = hashlib.sha256(environ["wsgi.input"].read()).hexdigest()
    if environ["PATH_INFO"].startswith("/dies/"):
        os.kill(os.getpid(), signal.SIGKILL)
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [digest.encode()]
