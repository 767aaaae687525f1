"""A storage engine wrapper that encrypts sensitive resources at rest.

SECRET is the set of those resources, and KEYS is the internal resource that holds the data keys.
The wrapper is the inner engine's first listener, so it learns each data key before any value
encrypted with that key. Listeners and readers get plaintext. Other resources pass through
unchanged.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Sequence

from holdfast.control.sequences import LazySequence
from holdfast.control.store.commands import Change, Commit, CommitResult, Key, StoreRow
from holdfast.control.store.encryption.cipher import KEYS, SECRET, Cipher
from holdfast.control.store.engine import Engine, EngineStatus, Listener, Reset

_INTERCEPTED = SECRET | {KEYS}


class EncryptingEngine:
    """An `Engine` that encrypts what it stores in `inner`. Create it before `inner` starts."""

    def __init__(self, inner: Engine, cipher: Cipher) -> None:
        self.inner = inner
        self.cipher = cipher
        self._listeners: list[Listener] = []
        inner.listen(self._on_changes)

    async def start(self) -> None:
        """See Engine."""
        await self.inner.start()

    async def stop(self) -> None:
        """See Engine."""
        await self.inner.stop()

    def listen(self, listener: Listener) -> None:
        """See Engine."""
        self._listeners.append(listener)

    def on_reset(self, reset: Reset) -> None:
        """See Engine."""

        async def decrypt_and_reset(rows: Sequence[StoreRow]) -> Callable[[], None]:
            for row in rows:
                if row.key.resource == KEYS:
                    self.cipher.load_key(row.key.name, row.value)
            return await reset(LazySequence(rows, self._decrypt_row))

        self.inner.on_reset(decrypt_and_reset)

    async def commit(self, commit: Commit) -> CommitResult:
        """See Engine."""
        if any(write[0][0] in SECRET for write in commit.writes):  # [0][0] is `key.resource`
            encrypt = self.cipher.encrypt
            writes = [
                write._replace(value=encrypt(write.key, write.value))
                if write.value is not None and write.key.resource in SECRET
                else write
                for write in commit.writes
            ]
            commit = dataclasses.replace(commit, writes=writes)
        return await self.inner.commit(commit)

    async def barrier(self) -> int:
        """See Engine."""
        return await self.inner.barrier()

    def rows(self, resource: str) -> list[StoreRow]:
        """See Engine."""
        stored_rows = self.inner.rows(resource)
        return self._decrypt_rows(stored_rows) if resource in SECRET else stored_rows

    def row(self, key: Key) -> StoreRow | None:
        """See Engine."""
        stored_row = self.inner.row(key)
        return (
            self._decrypt_row(stored_row)
            if stored_row is not None and key.resource in SECRET
            else stored_row
        )

    async def page(
        self, resource: str, namespace: str, revision: int, after: Key | None, limit: int
    ) -> list[StoreRow]:
        """See Engine."""
        stored_page = await self.inner.page(resource, namespace, revision, after, limit)
        return self._decrypt_rows(stored_page) if resource in SECRET else stored_page

    async def history(self, after: int, limit: int) -> list[Change]:
        """See Engine."""
        return [*map(self._decrypt_change, await self.inner.history(after, limit))]

    async def compact(self, floor: int) -> None:
        """See Engine."""
        await self.inner.compact(floor)

    @property
    def revision(self) -> int:
        """See Engine."""
        return self.inner.revision

    @property
    def term(self) -> int:
        """See Engine."""
        return self.inner.term

    def status(self) -> EngineStatus:
        """See Engine."""
        return self.inner.status()

    def _on_changes(self, changes: Sequence[Change]) -> None:
        """Decrypt the inner engine's changes, and pass them to the listeners."""
        if any(change[1][0] in _INTERCEPTED for change in changes):  # [1][0] is `key.resource`
            changes = [*map(self._intercept, changes)]
        for listener in self._listeners:
            listener(changes)

    def _intercept(self, change: Change) -> Change:
        """Load the data key that a change carries, if any, and return the change decrypted."""
        if change.key.resource == KEYS:
            self.cipher.load_key(change.key.name, change.value)
        return self._decrypt_change(change)

    def _decrypt_change(self, change: Change) -> Change:
        """Return the change with its values decrypted."""
        key = change.key
        if key.resource not in SECRET:
            return change
        return change._replace(
            value=change.value and self.cipher.decrypt_reloadable(key, change.value),
            previous=change.previous and self.cipher.decrypt(key, change.previous),
        )

    def _decrypt_rows(self, rows: Iterable[StoreRow]) -> list[StoreRow]:
        """Return the rows with their values decrypted."""
        return [*map(self._decrypt_row, rows)]

    def _decrypt_row(self, row: StoreRow) -> StoreRow:
        """Return the row with its value decrypted."""
        if row.key.resource not in SECRET:
            return row
        return row._replace(value=self.cipher.decrypt_reloadable(row.key, row.value))
