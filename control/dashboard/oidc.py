"""Sign in through an OpenID Connect provider: the authorization code flow with PKCE (RFC 7636).

The page keeps the state, nonce and code verifier, so any control node can finish a login that
another one began. The control node exchanges the code, because the page may connect only to its own
origin, and because some providers require a client secret.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence
from typing import Any
from urllib.parse import urlencode

import jwt
import orjson

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.join_limiter import JoinRateLimiter
from holdfast.control.access.oidc import keys
from holdfast.control.access.oidc.settings import OidcIssuer
from holdfast.control.dashboard.fields import JsonFields

EXCHANGES_MAX = 8
"""The most codes that are being exchanged at once."""
_OPTIONAL_SCOPES = ("email", "profile", "groups")
_REDIRECT_URI = re.compile(
    r"(https://[^/?#@\s]+|http://(127\.0\.0\.1|localhost)(:[0-9]+)?)/dashboard/"
)


class OidcLogins:
    """Starts and finishes logins. Its methods raise ApiError."""

    def __init__(
        self, issuers: Sequence[OidcIssuer], client_secret: str, clock: Callable[[], float]
    ) -> None:
        self._issuers = {issuer.url: issuer for issuer in issuers}
        self._client_secret = client_secret
        self._clock = clock
        self._discovered: dict[str, tuple[float, dict[str, Any] | ApiError]] = {}
        """When to ask each issuer again, and its last answer."""
        self._discovery_lock = asyncio.Lock()
        self._failures = JoinRateLimiter()
        self._exchanges = 0

    def providers(self) -> list[dict[str, str]]:
        """Return the providers for the login page."""
        return [
            {"issuer": issuer.url, "clientId": issuer.audiences[0]}
            for issuer in self._issuers.values()
        ]

    async def authorization_url(self, fields: JsonFields) -> str:
        """Return the provider's page at which the user signs in."""
        issuer = self._issuer(fields)
        parameters = {
            "response_type": "code",
            "client_id": issuer.audiences[0],
            "redirect_uri": _redirect_uri(fields),
            "state": fields.required_text("state"),
            "nonce": fields.required_text("nonce"),
            "code_challenge": fields.required_text("codeChallenge"),
            "code_challenge_method": "S256",
        }
        document = await self._discover(issuer)
        supported = document.get("scopes_supported")
        supported = supported if isinstance(supported, list) else _OPTIONAL_SCOPES[:2]
        scopes = ["openid", *(scope for scope in _OPTIONAL_SCOPES if scope in supported)]
        endpoint = document["authorization_endpoint"]
        query = urlencode(parameters | {"scope": " ".join(scopes)})
        return f"{endpoint}{'&' if '?' in endpoint else '?'}{query}"

    async def exchange(self, fields: JsonFields, address: str) -> str:
        """Return the ID token for an authorization code. The caller must still verify the token."""
        issuer, nonce = self._issuer(fields), fields.required_text("nonce")
        form = {
            "grant_type": "authorization_code",
            "client_id": issuer.audiences[0],
            "redirect_uri": _redirect_uri(fields),
            "code": fields.required_text("code"),
            "code_verifier": fields.required_text("codeVerifier"),
        }
        if self._client_secret:
            form["client_secret"] = self._client_secret
        endpoint = (await self._discover(issuer))["token_endpoint"]
        wait_s = self._failures.wait_s(address, self._clock())
        if wait_s or self._exchanges >= EXCHANGES_MAX:
            message = f"too many sign-ins: try again in {wait_s or 1} s"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=wait_s or 1)
        self._exchanges += 1
        try:
            return _id_token(await keys.post_form(issuer, endpoint, form), nonce)
        except (OSError, ValueError) as error:
            self._failures.record_failure(address, self._clock())
            raise ApiError(Reason.UNAUTHORIZED, f"the sign-in failed: {error}") from None
        finally:
            self._exchanges -= 1

    def _issuer(self, fields: JsonFields) -> OidcIssuer:
        issuer = self._issuers.get(fields.required_text("issuer"))
        if issuer is None:
            raise ApiError(Reason.BAD_REQUEST, "issuer is not one that this cluster trusts")
        return issuer

    async def _discover(self, issuer: OidcIssuer) -> dict[str, Any]:
        """Return the issuer's discovery document. Failures are cached too, since anyone may ask."""
        async with self._discovery_lock:
            due_at, answer = self._discovered.get(issuer.url, (0.0, {}))
            if self._clock() >= due_at:
                answer = await _fetch_discovery(issuer)
                keep_s = keys.REFETCH_MIN_S if isinstance(answer, ApiError) else keys.REFRESH_S
                self._discovered[issuer.url] = (self._clock() + keep_s, answer)
        if isinstance(answer, ApiError):
            raise answer.with_traceback(None)
        return answer


async def _fetch_discovery(issuer: OidcIssuer) -> dict[str, Any] | ApiError:
    try:
        return await keys.discover(
            issuer, keys.https_fetcher(issuer), "authorization_endpoint", "token_endpoint"
        )
    except (OSError, ValueError) as error:
        return ApiError(Reason.UNAVAILABLE, f"cannot use the provider {issuer.url}: {error}")


def _redirect_uri(fields: JsonFields) -> str:
    uri = fields.required_text("redirectUri")
    if not _REDIRECT_URI.fullmatch(uri):
        raise ApiError(Reason.BAD_REQUEST, "redirectUri must be the dashboard's https:// address")
    return uri


def _id_token(body: bytes, nonce: str) -> str:
    """Return the ID token in a token endpoint's response. Raises ValueError."""
    tree = orjson.loads(body)
    if not isinstance(tree, dict) or not isinstance(token := tree.get("id_token"), str):
        reason = (
            tree.get("error_description") or tree.get("error") if isinstance(tree, dict) else ""
        )
        raise ValueError(str(reason or "the provider returned no ID token")[:200])
    try:
        claims = jwt.decode(token, options={"verify_signature": False})
    except jwt.PyJWTError:
        raise ValueError("the provider's ID token is malformed") from None
    if claims.get("nonce") != nonce:
        raise ValueError("the ID token belongs to another sign-in")
    return token
