"""Store and verify join tokens.

Each token is a row of the internal resource `~tokens`, which holds a salted hash of its secret.

A token admits only one of nodes, control nodes and the clusters of a federation, because each gets
different powers. A control node, for example, receives the CA's private key.

An administrator creates, lists and revokes tokens, and joining machines redeem them. A token also
becomes invalid when it expires or has no uses left. Each use is counted by a compare-and-swap on
the row, so a single-use token never admits two machines.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable
from dataclasses import asdict, dataclass, replace
from typing import Any

import orjson

from holdfast.api.codec.encode import dump_json
from holdfast.api.errors import ApiError, Reason
from holdfast.api.tls.tokens import JoinToken
from holdfast.control.access.ca import SecureRandom
from holdfast.control.store.commands import ABSENT, ANY, Commit, Key, StoreWrite, StoreWriteOutcome
from holdfast.control.store.engine import Engine

RESOURCE = "~tokens"
LIFETIME_S_DEFAULT = 86400
LIFETIME_S_MAX = 365 * 86400
TOKENS_MAX = 1000
DESCRIPTION_CHARACTERS_MAX = 256
UNLIMITED = -1

_ALPHABET = "abcdefghijklmnopqrstuvwxyz234567"
_REDEEM_TRIES_MAX = 50
_INVALID = "the join token is not valid: it was revoked, has expired, or belongs to another cluster"
_FOR_CONTROL = "this join token is for control nodes: nodes need one from `holdfast token create`"
_FOR_NODES = "this join token is for nodes: control nodes need one from `holdfast member add`"
_FOR_CLUSTERS = "this token is for `holdfast federation join`, not for adding a machine"
_FOR_MACHINES = "this token is for machines: clusters need one from `holdfast federation token`"


@dataclass(frozen=True, slots=True)
class TokenRow:
    """A stored join token. The field names are stored as JSON keys."""

    id: str
    salt: str
    """The salt in hexadecimal. `hash` is in hexadecimal too."""
    hash: str
    expires_at_s: int
    uses_left: int
    """The remaining uses, or UNLIMITED."""
    description: str
    control: bool = False
    """Whether the token admits control nodes instead of nodes."""
    federation: bool = False
    """Whether the token admits clusters to the federation instead of nodes."""
    may_coordinate: bool = False
    """Whether those clusters may take over as the coordinator."""
    node: str = ""
    """The only name under which a node may join, or "" for any."""

    def encode(self) -> bytes:
        fields = asdict(self)
        if not self.federation:  # Releases without federation reject keys that they do not know.
            del fields["federation"], fields["may_coordinate"]
        if not self.node:
            del fields["node"]
        return dump_json(fields)

    @staticmethod
    def decode(data: bytes) -> TokenRow:
        return TokenRow(**orjson.loads(data))

    def matches(self, secret: str) -> bool:
        """Return whether `secret` is correct, comparing in constant time."""
        return hmac.compare_digest(_hash_secret(self.salt, secret), self.hash)


_DUMMY = TokenRow("", "00" * 16, "00" * 32, 0, 0, "")
"""A dummy row that is checked for unknown IDs, so that timing does not reveal them."""


class JoinTokens:
    """The cluster's join tokens. Methods raise StoreError if the store is unavailable."""

    def __init__(
        self, engine: Engine, clock: Callable[[], float], rng: SecureRandom, ca_pem: bytes
    ) -> None:
        self._engine = engine
        self._clock = clock
        self._rng = rng
        self.ca_pem = ca_pem
        """New tokens carry the first of these certificates."""

    async def create(
        self, lifetime_s: int, description: str, uses: int, *, control: bool = False
    ) -> JoinToken:
        """Create a token. This is the only time that its secret is available.

        A `lifetime_s` of 0 means one day, and `uses` of 0 means unlimited. With `control`, the
        token is for control nodes. Raises ApiError for invalid arguments or too many tokens.
        """
        return await self._create(lifetime_s, description, uses, control=control)

    async def create_for_federation(
        self, lifetime_s: int, uses: int, *, may_coordinate: bool
    ) -> JoinToken:
        """Create a token with which clusters join the federation. See `create`."""
        description = "may coordinate" if may_coordinate else "may not coordinate"
        return await self._create(
            lifetime_s, description, uses, federation=True, may_coordinate=may_coordinate
        )

    async def create_for_node(self, lifetime_s: int, name: str) -> JoinToken:
        """Create a token that admits the node of this name once. See `create`."""
        return await self._create(min(lifetime_s, LIFETIME_S_MAX), f"for {name}", 1, node=name)

    async def _create(
        self, lifetime_s: int, description: str, uses: int, **purpose: Any
    ) -> JoinToken:
        lifetime_s = lifetime_s or LIFETIME_S_DEFAULT
        _require(0 < lifetime_s <= LIFETIME_S_MAX, "lifetime_s must be 1 second to 365 days")
        _require(uses >= 0, "uses must not be negative")
        is_short_enough = len(description) <= DESCRIPTION_CHARACTERS_MAX
        _require(
            is_short_enough,
            f"description must be no more than {DESCRIPTION_CHARACTERS_MAX} characters",
        )
        if len(await self.valid()) >= TOKENS_MAX:
            raise ApiError(
                Reason.TOO_MANY_REQUESTS, f"there are {TOKENS_MAX} join tokens: revoke some first"
            )
        token = JoinToken(self._random_base32(6), self._random_base32(32), self.ca_pem)
        salt = f"{self._rng.getrandbits(128):032x}"
        row = TokenRow(
            token.id,
            salt,
            _hash_secret(salt, token.secret),
            int(self._clock()) + lifetime_s,
            uses or UNLIMITED,
            description,
            **purpose,
        )
        outcome = await self._write(token.id, row.encode(), ABSENT)
        if outcome.rejection:
            return await self._create(lifetime_s, description, uses, **purpose)
        return token

    async def valid(self) -> list[TokenRow]:
        """Return the valid tokens in order of ID, and delete those that are expired or used up."""
        rows = [TokenRow.decode(row.value) for row in self._engine.rows(RESOURCE)]
        now = self._clock()
        for row in rows:
            if not _is_valid(row, now):
                await self._write(row.id, None, ANY)
        return [row for row in rows if _is_valid(row, now)]

    async def revoke(self, token_id: str) -> None:
        """Revoke a token, without affecting machines that used it. Raises ApiError (NotFound)."""
        outcome = await self._write(token_id, None, ANY)
        if outcome.rejection:
            raise ApiError(Reason.NOT_FOUND, f'there is no join token "{token_id}"')

    def check(
        self, token_id: str, secret: str, *, control: bool = False, federation: bool = False
    ) -> tuple[TokenRow, int]:
        """Return the token's row and revision, if it is valid for this kind of machine.

        `control` is true if a control node presents the token, and `federation` if a cluster does.
        Raises ApiError (Unauthorized). All invalid tokens get the same message, so that a caller
        cannot learn which tokens exist.
        """
        stored = self._engine.row(_key(token_id))
        row = TokenRow.decode(stored.value) if stored else _DUMMY
        if not row.matches(secret) or stored is None or not _is_valid(row, self._clock()):
            raise ApiError(Reason.UNAUTHORIZED, _INVALID)
        if row.federation != federation:
            raise ApiError(Reason.UNAUTHORIZED, _FOR_CLUSTERS if row.federation else _FOR_MACHINES)
        if row.control != control:
            raise ApiError(Reason.UNAUTHORIZED, _FOR_CONTROL if row.control else _FOR_NODES)
        return row, stored.revision

    async def redeem(
        self, token_id: str, secret: str, *, control: bool = False, federation: bool = False
    ) -> None:
        """Verify a token and count one use. Raises the same errors as `check`."""
        for _ in range(_REDEEM_TRIES_MAX):
            row, revision = self.check(token_id, secret, control=control, federation=federation)
            if row.uses_left == UNLIMITED:
                return
            used = replace(row, uses_left=row.uses_left - 1)
            outcome = await self._write(token_id, used.encode(), revision)
            if not outcome.rejection:
                return
        raise ApiError(Reason.TOO_MANY_REQUESTS, "too many machines are joining at once: try again")

    async def _write(self, token_id: str, value: bytes | None, expect: int) -> StoreWriteOutcome:
        request_id = self._rng.getrandbits(128).to_bytes(16, "big")
        commit = Commit(request_id, (StoreWrite(_key(token_id), value, expect),))
        return (await self._engine.commit(commit)).outcomes[0]

    def _random_base32(self, characters: int) -> str:
        """Return a random base32 string of the given length."""
        return "".join(_ALPHABET[self._rng.getrandbits(5)] for _ in range(characters))


def _is_valid(row: TokenRow, now: float) -> bool:
    return now < row.expires_at_s and row.uses_left != 0


def _key(token_id: str) -> Key:
    return Key(RESOURCE, "", token_id)


def _hash_secret(salt: str, secret: str) -> str:
    return hashlib.sha256(bytes.fromhex(salt) + secret.encode()).hexdigest()


def _require(condition: bool, message: str) -> None:
    if not condition:
        raise ApiError(Reason.BAD_REQUEST, message)
