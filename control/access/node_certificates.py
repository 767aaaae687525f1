"""Records which certificates stand for each node, so that only those are renewed after they expire.

Expiry is what makes a stolen or superseded certificate worthless, so accepting an expired one needs
more than its signature. The record names the certificate that the node last used and the one that
it last received, because the reply may have been lost. Joining resets the record, which shuts
out the machine that had the name before. Only node pools, which use no name twice, ever delete
records and revocations.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import orjson

import holdfast.control.access.revocations as revocations
from holdfast.api.codec.encode import dump_json
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_node
from holdfast.control.store.commands import ABSENT, Commit, Key, StoreWrite
from holdfast.control.store.engine import DiskFullError, Engine

if TYPE_CHECKING:
    from holdfast.api.tls.certificates import Certificate
    from holdfast.control.cache import Cache
    from holdfast.control.store.formats import RowLookup

RESOURCE = "~nodecertificates"


class _Record(NamedTuple):
    serials: tuple[str, ...] = ()
    """Those of the certificates that stand for the node, in hexadecimal."""
    latest_ms: int = -1
    """The latest issue time of all certificates that were ever recorded."""
    revision: int = ABSENT

    def admits(self, certificate: Certificate) -> bool:
        # A later one was issued after the backup from which the cluster was restored.
        return _serial(certificate) in self.serials or certificate.issued_at_ms > self.latest_ms


class NodeCertificateLedger:
    """The records of all nodes. Writing raises StoreError, or ApiError if the caller must retry."""

    def __init__(self, engine: Engine, cache: Cache) -> None:
        self._engine = engine
        self._cache = cache

    def rejection(self, certificate: Certificate, now: float, *, is_connected: bool) -> str:
        """Return why a node's certificate no longer stands for a member, or "" if it does."""
        name = certificate.identity.node
        node, record = self._cache.get("nodes", "", name), self._read(name)
        if node is None or node.is_deleting:
            return "its Node was deleted"
        if certificate.not_after < node.message.metadata.creationTimestamp.seconds <= now:
            return "its Node was deleted and created again"
        is_recorded = _serial(certificate) in record.serials
        if not record.admits(certificate) or (is_connected and not is_recorded):
            return "its certificate was revoked or replaced"
        return ""

    async def record_join(self, issued: Certificate) -> None:
        """Let only this certificate stand for its node."""
        await self._write(issued.identity.node, (_serial(issued),), issued.issued_at_ms)

    async def record_renewal(self, used: Certificate, issued: Certificate) -> None:
        """Record that a node has exchanged one certificate for another."""
        name = used.identity.node
        record = self._read(name)
        if not record.admits(used):  # A replaced machine must not win its name back.
            await self._write(name, record.serials, issued.issued_at_ms)
            return
        try:
            await self._write(name, (_serial(used), _serial(issued)), issued.issued_at_ms)
        except DiskFullError:  # A full disk should not cost the cluster its nodes.
            if not record.admits(issued):
                raise

    async def record_revocation(self, name: str) -> None:
        """Drop a node's certificates, even those that a wrong clock has dated after this moment."""
        if self._read(name).serials:
            await self._write(name, (), 0)

    def _read(self, name: str) -> _Record:
        if (row := self._engine.row(Key(RESOURCE, "", name))) is None:
            return _Record()
        fields = orjson.loads(row.value)
        return _Record(tuple(fields["serials"]), fields["latest_ms"], row.revision)

    async def _write(self, name: str, serials: tuple[str, ...], issued_at_ms: int) -> None:
        before = self._read(name)
        value = dump_json({"serials": serials, "latest_ms": max(before.latest_ms, issued_at_ms)})
        write = StoreWrite(Key(RESOURCE, "", name), value, before.revision)
        if (await self._engine.commit(Commit(b"", (write,)))).outcomes[0].rejection:
            message = f'the certificates of node "{name}" have just changed: try again'
            raise ApiError(Reason.UNAVAILABLE, message)


def all_revoked_at(view: RowLookup, name: str) -> float | None:
    """Return the Unix time of a revocation that covers all recorded certificates of a node."""
    if (row := view.get(revocations.RESOURCE, "", for_node(name).name)) is None:
        return None
    revoked_at_ms, record = revocations.time_ms(row.data), view.get(RESOURCE, "", name)
    fields = orjson.loads(record.data) if record else {}
    has_later = fields.get("serials") and fields["latest_ms"] > revoked_at_ms
    return None if has_later else revoked_at_ms / 1000


def has_joined_since(view: RowLookup, name: str, revision: int) -> bool:
    """Return whether a node's certificate comes from a join after this revision of the store."""
    row = view.get(RESOURCE, "", name)
    return bool(row and row.revision > revision and len(orjson.loads(row.data)["serials"]) == 1)


def _serial(certificate: Certificate) -> str:
    return f"{certificate.x509.serial_number:x}"
