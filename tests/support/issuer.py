"""A small OpenID Connect issuer on loopback TLS that signs tokens and publishes its public keys.

It also implements the authorization code flow with PKCE, and signs every visitor in at once.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import secrets
import ssl
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from random import Random
from typing import Any
from urllib.parse import parse_qsl, urlencode

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

from holdfast.api.tls import keys
from holdfast.control.access.ca import open_ca

CLIENT = "holdfast"
"""The OAuth client ID, which is the default audience of the tokens."""


@dataclass
class Issuer:
    """The state of a test issuer. `serving` runs its HTTPS server and sets `url` and `ca`."""

    url: str = ""
    ca: str = ""
    """The PEM certificate of the CA that signed the issuer's server certificate."""
    keys: dict[str, Any] = field(default_factory=dict)
    """The private signing keys, by key ID. The newest one signs the tokens."""
    asked: list[str] = field(default_factory=list)
    """The path of each request that the server has received."""
    visitor: dict[str, Any] = field(default_factory=dict)
    """The claims of the user who signs in."""
    client_secret: str = ""
    """The secret that the token endpoint requires, if any."""
    codes: dict[str, dict[str, str]] = field(default_factory=dict)
    """The parameters of each authorization request whose code has not been used."""

    def __post_init__(self) -> None:
        self.new_key("first")

    def new_key(self, name: str) -> None:
        """Replace all signing keys with one new key that has the ID `name`."""
        self.keys = {name: rsa.generate_private_key(65537, 2048)}

    def token(self, *, algorithm: str = "RS256", kid: str = "", **claims: Any) -> str:
        """Return a signed JWT. `claims` override the defaults, and `kid` overrides the key ID."""
        name, key = next(reversed(self.keys.items()))
        payload = {"iss": self.url, "aud": CLIENT, "sub": "1", "exp": time.time() + 600, **claims}
        return jwt.encode(payload, key, algorithm, headers={"kid": kid or name})

    def answer(self, path: str) -> Any:
        """Return the JSON document that is served at `path`, or None if there is none."""
        if path == "/.well-known/openid-configuration":
            return {
                "issuer": self.url,
                "jwks_uri": f"{self.url}/keys",
                "authorization_endpoint": f"{self.url}/authorize",
                "token_endpoint": f"{self.url}/token",
            }
        if path != "/keys":
            return None
        jwks = []
        for name, key in self.keys.items():
            public = jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key(), as_dict=True)
            jwks.append({**public, "kid": name, "use": "sig"})
        # The first key has a type that no client knows, which a verifier must skip.
        return {"keys": [{"kty": "unknown"}, *jwks]}

    def authorize(self, query: str) -> str:
        """Return the address to which an authorization request sends the browser back."""
        request, code = dict(parse_qsl(query)), secrets.token_hex(8)
        self.codes[code] = request
        return f"{request['redirect_uri']}?{urlencode({'code': code, 'state': request['state']})}"

    def exchange(self, body: str) -> dict[str, str]:
        """Return the token endpoint's response to a form."""
        form = dict(parse_qsl(body))
        request = self.codes.pop(form["code"], {})
        digest = hashlib.sha256(form["code_verifier"].encode()).digest()
        if (
            request.get("code_challenge") != base64.urlsafe_b64encode(digest).decode().rstrip("=")
            or request["redirect_uri"] != form["redirect_uri"]
            or form.get("client_secret", "") != self.client_secret
        ):
            return {"error": "invalid_grant"}
        return {"id_token": self.token(nonce=request["nonce"], **self.visitor)}


@contextlib.contextmanager
def serving(directory: Path) -> Iterator[Issuer]:
    """Yield an issuer whose server runs until the block exits. Its TLS files go in `directory`."""
    issuer = Issuer()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            issuer.asked.append(self.path)
            if self.path.startswith("/authorize?"):
                self.send_response(302)
                self.send_header("Location", issuer.authorize(self.path.partition("?")[2]))
                self.end_headers()
                return
            document = issuer.answer(self.path)
            self.send_response(404 if document is None else 200)
            self.end_headers()
            self.wfile.write(json.dumps(document).encode())

        def do_POST(self) -> None:
            reply = issuer.exchange(self.rfile.read(int(self.headers["Content-Length"])).decode())
            self.send_response(400 if "error" in reply else 200)
            self.end_headers()
            self.wfile.write(json.dumps(reply).encode())

        def log_message(self, *_: Any) -> None:
            pass

    ca = open_ca(directory, time.time, Random(1))
    key = keys.new()
    files = directory / "issuer.pem", directory / "issuer.key"
    files[0].write_bytes(ca.issue_server(key.public_key(), (), 3600))
    files[1].write_bytes(keys.to_pem(key))
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*files)
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        issuer.url = f"https://127.0.0.1:{server.server_port}"
        issuer.ca = ca.pem.decode()
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield issuer
        finally:
            server.shutdown()
            thread.join()
