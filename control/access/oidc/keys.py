"""Fetch and cache an OIDC issuer's signing keys (OpenID Connect Discovery 1.0).

Anyone can send a token with an unknown key ID, so fetches are rate-limited. The keys are refreshed
every hour, so that a withdrawn key stops working. While the issuer is unreachable, the cached keys
stay in use.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from functools import cache, partial
from typing import Any
from urllib.parse import urlencode

import h11
import jwt
import orjson
import structlog

from holdfast.control.access.oidc.claims import token_error
from holdfast.control.access.oidc.settings import OidcIssuer
from holdfast.system.http import client
from holdfast.system.process import concurrency

WELL_KNOWN = "/.well-known/openid-configuration"
FETCH_S = 5.0
"""The timeout of one HTTP request."""
REFETCH_MIN_S = 10.0
"""The minimum interval between two fetches."""
REFRESH_S = 3600.0
BYTES_MAX = 1 << 20
KEYS_MAX = 100

Fetch = Callable[[str], Awaitable[bytes]]

log = structlog.get_logger()


class IssuerKeySet:
    """The cached signing keys (JWKS) of one issuer."""

    def __init__(self, issuer: OidcIssuer, fetch: Fetch, clock: Callable[[], float]) -> None:
        """Create an empty cache.

        `fetch` returns the body at a URL, or raises OSError or ValueError. `clock` returns Unix
        seconds.
        """
        self._issuer = issuer
        self._fetch = fetch
        self._clock = clock
        self._keys: tuple[jwt.PyJWK, ...] = ()
        self._attempted_at = self._fetched_at = 0.0
        # One caller fetches at a time. Others wait for it only if they need an unknown key.
        self._fetch_lock = asyncio.Lock()

    async def find(self, kid: str | None) -> list[jwt.PyJWK]:
        """Return the candidate keys for a key ID. Raises ApiError (Unauthorized) if none match."""
        matching = self._matching_keys(kid)
        is_due = self._clock() >= self._fetched_at + REFRESH_S
        if not matching or (is_due and not self._fetch_lock.locked()):
            async with self._fetch_lock:
                if self._clock() >= self._attempted_at + REFETCH_MIN_S:
                    await self._refresh()
            matching = self._matching_keys(kid)
        if not matching:
            raise token_error(
                "its issuer has no such key" if self._keys else "the keys of its issuer are unknown"
            )
        return matching

    def _matching_keys(self, kid: str | None) -> list[jwt.PyJWK]:
        """Return the cached keys that match `kid`, or all of them if it is None."""
        return [key for key in self._keys if kid is None or key.key_id in (None, kid)]

    async def _refresh(self) -> None:
        url, now = self._issuer.url, self._clock()
        try:
            jwks_uri = (await discover(self._issuer, self._fetch, "jwks_uri"))["jwks_uri"]
            self._keys = _parse_jwks(_parse_json_object(await self._fetch(jwks_uri)))
        except (OSError, ValueError) as error:
            log.warning("failed to fetch the OIDC issuer's keys", issuer=url, why=str(error))
        else:
            self._fetched_at = now
        finally:
            self._attempted_at = self._clock()


async def discover(issuer: OidcIssuer, fetch: Fetch, *urls: str) -> dict[str, Any]:
    """Return the issuer's discovery document, in which the fields `urls` are https:// URLs.

    Raises OSError and ValueError.
    """
    document = _parse_json_object(await fetch(issuer.url.rstrip("/") + WELL_KNOWN))
    if document.get("issuer") != issuer.url:
        named = str(document.get("issuer"))[:200]
        raise ValueError(f"its discovery document names the issuer {named!r}")
    for field in urls:
        url = document.get(field)
        if not isinstance(url, str) or not url.startswith("https://"):
            raise ValueError(f"its {field} is not an https:// URL")
    return document


def _parse_json_object(data: bytes) -> dict[str, Any]:
    parsed = orjson.loads(data)
    if not isinstance(parsed, dict):
        raise ValueError("the response is not a JSON object")
    return parsed


def _parse_jwks(tree: dict[str, Any]) -> tuple[jwt.PyJWK, ...]:
    """Return the supported signing keys in a JWKS document."""
    jwks = tree.get("keys")
    if not isinstance(jwks, list) or len(jwks) > KEYS_MAX:
        raise ValueError(f"its keys are not a list of at most {KEYS_MAX} entries")
    keys = []
    for jwk in jwks:
        if isinstance(jwk, dict) and jwk.get("use", "sig") == "sig" and jwk.get("kty") != "oct":
            try:
                keys.append(jwt.PyJWK(jwk))
            except (jwt.PyJWTError, ValueError, TypeError):
                continue  # an unsupported key type; others may be usable
    return tuple(keys)


def https_fetcher(issuer: OidcIssuer) -> Fetch:
    """Return a fetch function that verifies the issuer's certificate and follows no redirects."""
    return partial(_request, _tls_context(issuer.ca))


async def post_form(issuer: OidcIssuer, url: str, form: Mapping[str, str]) -> bytes:
    """Post a form to the issuer, and return its answer or OAuth error. Raises as a fetch does."""
    return await _request(_tls_context(issuer.ca), url, urlencode(form).encode())


@cache
def _tls_context(ca: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=ca or None)
    # Verify as Go does, and as Python did before 3.13: a private CA may lack extensions such as key
    # usage, and the CA bundle may hold an intermediate CA instead of a root.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


async def _request(tls: ssl.SSLContext, url: str, form: bytes = b"") -> bytes:
    headers = client.default_headers(url)
    if form:
        headers.append(("Content-Type", "application/x-www-form-urlencoded"))
    exchange = client.post(url, headers, form, tls) if form else client.get(url, headers, tls)
    try:
        async with concurrency.timeout(FETCH_S), exchange as (head, connection):
            if head.status_code not in ((200, 400, 401) if form else (200,)):
                raise ValueError(f"{url} returned {head.status_code}")
            body = await connection.read_up_to(BYTES_MAX + 1)
    except (OSError, h11.ProtocolError) as error:
        raise OSError(f"{url}: {str(error) or 'no answer in time'}") from None
    if len(body) > BYTES_MAX:
        raise ValueError(f"{url} returned more than {BYTES_MAX} bytes")
    return body
