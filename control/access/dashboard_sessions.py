"""Store and verify the login codes and sessions of the web dashboard.

A browser cannot easily present a client certificate. `holdfast dashboard` therefore asks for a
login code, which the browser exchanges once for the token of a new session. A session stands for
the caller's certificate or token: it ends no later than that does, and is revoked with it. The
browser never keeps the credentials themselves, which may be valid for years.

Logins and sessions are internal rows, so every control node knows them. A row's name is the hash of
its secret, and a token in it is encrypted with that secret, so the store holds nothing to sign in
with. The hash covers the cluster's ID, which a restore changes, so a backup cannot bring back a
session that has ended.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any, NamedTuple

import orjson
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from holdfast.api.codec.encode import dump_json
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.control.store.commands import ABSENT, ANY, Commit, Key, StoreWrite
from holdfast.control.store.engine import Engine

LOGINS = "~dashboardlogins"
SESSIONS = "~dashboardsessions"
TOKEN_PREFIX = "holdfast-session."  # noqa: S105
LOGIN_S = 300
SESSION_S = 12 * 3600
"""How long a session lasts unless its login asks otherwise."""
ROWS_PER_USER_MAX = 20
"""The most logins, and the most sessions, of one user. A further one replaces the oldest."""
ROWS_MAX = 2000
"""The most logins, and the most sessions, of all users. A further one replaces a token's."""
SECRET_BYTES = 32
_NONCE = bytes(12)
"""Each key encrypts one message, so a constant nonce is safe."""


class CertifiedUser(NamedTuple):
    """The owner of a certificate, or of a session that stands for one."""

    identity: Identity
    issued_at_ms: int
    """When the certificate was issued, which decides whether it is revoked."""
    valid_until: float
    """In Unix seconds."""


class DashboardSessions:
    """The cluster's logins and sessions. Only the leader can write; others raise StoreError."""

    def __init__(
        self, engine: Engine, clock: Callable[[], float], random_bytes: Callable[[int], bytes]
    ) -> None:
        """`random_bytes` must be a secure source, such as `secrets.token_bytes`."""
        self._engine = engine
        self._clock = clock
        self._random_bytes = random_bytes

    async def create_login(
        self, user: str, credential: CertifiedUser | str, session_s: int = 0
    ) -> str:
        """Return a new login code for a certificate's owner or a bearer token. Raises ApiError."""
        code = self._new_secret()
        row: dict[str, Any] = {"user": user, "expires_at": self._clock() + LOGIN_S}
        session: dict[str, Any] = {
            "user": user,
            "expires_at": self._clock() + (session_s or SESSION_S),
        }
        if isinstance(credential, str):
            row["token"] = _seal(code, credential)
            # Another device shares the session that signs it in, and so ends with it.
            if not credential.startswith(TOKEN_PREFIX):
                row["session"] = session
        else:
            row["session"] = session | {
                "groups": credential.identity.groups,
                "issued_at_ms": credential.issued_at_ms,
                "expires_at": min(credential.valid_until, session["expires_at"]),
            }
        await self._commit(self._insertion(self._key(LOGINS, code), row))
        return code

    def check_login(self, code: str) -> dict[str, Any]:
        """Return a login's row. Raises ApiError (Unauthorized) unless it can be redeemed."""
        stored = self._engine.row(self._key(LOGINS, code))
        row: dict[str, Any] = orjson.loads(stored.value) if stored else {}
        if not row or self._clock() >= row["expires_at"]:
            raise _used_login_error()
        return row

    async def redeem_login(self, code: str) -> str:
        """Delete a login and return its bearer token. Raises ApiError."""
        row, key = self.check_login(code), self._key(LOGINS, code)
        stored = self._engine.row(key)
        assert stored is not None
        writes = [StoreWrite(key, None, stored.revision)]
        token = _unseal(code, row["token"]) if "token" in row else ""
        if session := row.get("session"):
            credential, token = token, TOKEN_PREFIX + self._new_secret()
            if credential:
                session["token"] = _seal(token, credential)
            writes += self._insertion(self.key_of(token), session)
        if not await self._commit(writes):
            raise _used_login_error()
        return token

    def key_of(self, token: str) -> Key:
        """Return the key of a session's row."""
        return self._key(SESSIONS, token)

    def find(self, token: str) -> CertifiedUser | str:
        """Return the certificate's owner or the bearer token that a session stands for.

        The caller must verify either. Raises ApiError (Unauthorized) if the session has ended.
        """
        stored = self._engine.row(self.key_of(token))
        row = orjson.loads(stored.value) if stored else None
        if row is None or self._clock() >= row["expires_at"]:
            message = "the dashboard session has ended: run `holdfast dashboard` for a new link"
            raise ApiError(Reason.UNAUTHORIZED, message)
        if "token" in row:
            return _unseal(token, row["token"])
        identity = Identity(row["user"], tuple(row["groups"]))
        return CertifiedUser(identity, row["issued_at_ms"], row["expires_at"])

    async def end(self, token: str) -> None:
        """End the session with this token, if there is one."""
        if self._engine.row(key := self.key_of(token)) is not None:
            await self._commit([StoreWrite(key, None, ANY)])

    def _insertion(self, key: Key, row: dict[str, Any]) -> list[StoreWrite]:
        """Return the writes that add a row, and delete the expired ones and the user's oldest."""
        now, outdated, own, of_tokens, live = self._clock(), [], [], [], 0
        for stored in sorted(self._engine.rows(key.resource), key=lambda item: item.revision):
            other = orjson.loads(stored.value)
            if now >= other["expires_at"]:
                outdated.append(stored.key)
                continue
            live += 1
            if other["user"] == row["user"]:
                own.append(stored.key)
            if "token" in other:
                of_tokens.append(stored.key)
        replaced = own[: max(0, len(own) + 1 - ROWS_PER_USER_MAX)]
        # A team can create any number of service accounts, which must not lock others out.
        if live - len(replaced) >= ROWS_MAX:
            replaced += [key for key in of_tokens if key not in replaced][:1]
        if live - len(replaced) >= ROWS_MAX:
            message = f"the dashboard has {ROWS_MAX} open logins or sessions: try again later"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message)
        deletions = [StoreWrite(old_key, None, ANY) for old_key in (*outdated, *replaced)]
        return [StoreWrite(key, dump_json(row), ABSENT), *deletions]

    async def _commit(self, writes: Sequence[StoreWrite]) -> bool:
        """Commit the first write, and then the others. Return False if the first is rejected."""
        for part in (writes[:1], writes[1:]):
            if part:
                result = await self._engine.commit(Commit(self._random_bytes(16), tuple(part)))
                if part[0] is writes[0] and result.outcomes[0].rejection:
                    return False
        return True

    @cached_property
    def _cluster_id(self) -> str:
        return self._engine.status().cluster_id

    def _key(self, resource: str, secret: str) -> Key:
        text = f"name:{self._cluster_id}:{secret}"
        return Key(resource, "", hashlib.sha256(text.encode(errors="replace")).hexdigest())

    def _new_secret(self) -> str:
        return base64.urlsafe_b64encode(self._random_bytes(SECRET_BYTES)).rstrip(b"=").decode()


def _seal(secret: str, token: str) -> str:
    return base64.b64encode(_cipher(secret).encrypt(_NONCE, token.encode(), None)).decode()


def _unseal(secret: str, sealed: str) -> str:
    return _cipher(secret).decrypt(_NONCE, base64.b64decode(sealed), None).decode()


def _cipher(secret: str) -> AESGCM:
    return AESGCM(hashlib.sha256(b"key:" + secret.encode()).digest())


def _used_login_error() -> ApiError:
    message = "this login link was used already or has expired: run `holdfast dashboard` again"
    return ApiError(Reason.UNAUTHORIZED, message)
