"""Certificate revocation, stored as one timestamp per identity.

All certificates of an identity that were issued up to its timestamp are rejected, and later ones
are valid. The timestamps are rows of the internal resource `~revocations`. They are watched through
the cache and checked on every call, so a revocation also applies immediately to established
connections. Listeners are notified, so that they can end long-running streams.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import orjson

from holdfast.api.codec.encode import dump_json
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.store.engine import Engine

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheUpdate

RESOURCE = "~revocations"

Listener = Callable[[str], None]
"""A callback that gets the name of an identity whose certificates were revoked. Must not raise."""


class Revocations:
    """The in-memory copy of the revocation timestamps."""

    def __init__(self, engine: Engine, cache: Cache) -> None:
        self._engine = engine
        self._revoked_at_ms: dict[str, int] = {}
        self._listeners: list[Listener] = []
        for entry in cache.list(RESOURCE):
            self._record(entry.key.name, entry.data)
        cache.subscribe(RESOURCE, self._on_updates)

    def listen(self, listener: Listener) -> None:
        """Add a listener for future revocations."""
        self._listeners.append(listener)

    def is_revoked(self, name: str, issued_at_ms: int) -> bool:
        """Return whether this identity's certificate, issued at `issued_at_ms`, is revoked."""
        return issued_at_ms <= self._revoked_at_ms.get(name, -1)

    async def revoke(self, name: str, until: float, request_id: bytes) -> None:
        """Revoke this identity's certificates issued up to the Unix time `until`.

        Raises StoreError.
        """
        revoked_at_ms = max(int(until * 1000), self._revoked_at_ms.get(name, 0))
        value = dump_json({"revoked_at_ms": revoked_at_ms})
        write = StoreWrite(Key(RESOURCE, "", name), value, ANY)
        await self._engine.commit(Commit(request_id, (write,)))

    def _on_updates(self, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            if update.new is not None:
                name = update.new.key.name
                self._record(name, update.new.data)
                for listener in self._listeners:
                    listener(name)
            else:
                self._revoked_at_ms.pop(update.entry.key.name, None)

    def _record(self, name: str, data: bytes) -> None:
        self._revoked_at_ms[name] = max(time_ms(data), self._revoked_at_ms.get(name, -1))


def time_ms(data: bytes) -> int:
    """Return the timestamp in a row."""
    return int(orjson.loads(data)["revoked_at_ms"])
