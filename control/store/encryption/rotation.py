"""Create, rotate and retire the data keys for encryption at rest. This runs on the leader.

In a cluster without a key, `begin` must run before any secret is written. All writers use a new key
as soon as it is in the store. Values that are in plaintext or use an older key are then rewritten
in chunks, which gives each a new revision, as in Kubernetes. An old key is deleted once no retained
revision needs it.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from typing import NamedTuple

import structlog

from holdfast.control.store.backup.export import read_chunks
from holdfast.control.store.commands import ABSENT, Commit, Key, StoreRow, StoreWrite
from holdfast.control.store.encryption.cipher import KEY_BYTES, KEYS, SECRET, key_number
from holdfast.control.store.encryption.engine import EncryptingEngine
from holdfast.control.store.engine import Engine, StoreError
from holdfast.system.process import concurrency

POLL_S = 10.0
"""The pause between two rounds of `run`. A rotation ends it early."""
PASSES = 2
"""The number of scans that must find nothing to re-encrypt before old keys are deleted."""
PAUSE_S = 0.05
"""The pause between chunks, which limits re-encryption to a fraction of the write capacity."""

log = structlog.get_logger()


class _Progress(NamedTuple):
    """The progress of re-encryption with one data key."""

    key: int
    """The number of the data key."""
    passes: int = 0
    """The number of consecutive scans that found every value encrypted with this key."""
    revision: int = 0
    """The revision that the latest of those scans read."""


class DataKeyManager:
    """Manages the data keys on the leader. `random_bytes` must be cryptographically secure."""

    def __init__(self, engine: EncryptingEngine, random_bytes: Callable[[int], bytes]) -> None:
        self._engine = engine
        self._random_bytes = random_bytes
        self._rotated = asyncio.Event()  # set by `rotate` to wake `run`
        self._progress = _Progress(0)

    @property
    def stored(self) -> Engine:
        """The inner engine, which returns values as they are stored."""
        return self._engine.inner

    @property
    def is_reencrypted(self) -> bool:
        """Whether this leader has found every current value encrypted with the newest key."""
        return self._progress.key == self._engine.cipher.newest and self._progress.passes > 0

    async def follow_root(self, term: int) -> None:
        """Start a new data key if an earlier CA's key can unwrap the newest. Raises StoreError."""
        cipher = self._engine.cipher
        row = self.stored.row(Key(KEYS, "", str(cipher.newest)))
        if row is None or not cipher.is_wrapped_by_current_root(row.key.name, row.value):
            await self.rotate(term)

    async def begin(self) -> None:
        """Create the first key, if there is none. Raises StoreError."""
        if not self._engine.cipher.newest:
            await self.rotate()

    async def rotate(self, term: int = 0) -> int:
        """Create a new data key for all later writes, and return its number. Raises StoreError.

        A `term` other than 0 fences the commit: it fails unless that leader's term still lasts.
        """
        engine = self._engine
        number = engine.cipher.newest + 1
        value = engine.cipher.wrap_key(number, self._random_bytes(KEY_BYTES))
        write = StoreWrite(Key(KEYS, "", str(number)), value, ABSENT)
        result = await engine.commit(Commit(b"", (write,), term=term))
        if result.outcomes[0].rejection is None:
            log.warning("encryption key created", number=number)
        self._rotated.set()
        return engine.cipher.newest

    async def run(self, term: int) -> None:
        """Re-encrypt data and delete unused keys until cancelled.

        The commits of both steps are fenced by `term`. If there is no key yet, `begin` creates one.
        """
        while True:
            self._rotated.clear()
            try:
                await self.begin()
                await self._reencrypt(term)
                await self._delete_old_keys(term)
            except StoreError as error:
                log.info("encryption postponed", why=str(error))  # retried in the next round
            try:
                async with concurrency.timeout(POLL_S):
                    await self._rotated.wait()
            except TimeoutError:
                pass

    async def _reencrypt(self, term: int) -> None:
        """Rewrite the values that are not encrypted with the newest key.

        A write that was in flight during the rotation may still use an older key, so two passes
        must find nothing.
        """
        cipher = self._engine.cipher
        key = cipher.newest  # a rotation during the scan must not inherit this key's passes
        if self._progress.key != key:
            self._progress = _Progress(key)
        if self._progress.passes == PASSES:
            return
        scan_revision, count = self._engine.revision, 0
        async for rows in _stale_rows(self._engine, scan_revision):
            writes = [
                StoreWrite(row.key, cipher.decrypt(row.key, row.value), row.revision)
                for row in rows
            ]  # If a value has changed meanwhile, its write is rejected. The next pass checks it.
            await self._engine.commit(Commit(b"", writes, term=term))
            count += len(rows)
            await asyncio.sleep(PAUSE_S)
        if count:
            log.warning("objects re-encrypted", objects=count, key=cipher.newest)
            self._progress = _Progress(key)
            self._rotated.set()  # Check the result at once: a rotation of the CA waits for it.
        else:
            self._progress = _Progress(key, self._progress.passes + 1, scan_revision)

    async def _delete_old_keys(self, term: int) -> None:
        """Delete the keys that no current object or retained revision needs."""
        engine = self._engine
        progress = self._progress
        old_keys = [row for row in engine.inner.rows(KEYS) if int(row.key.name) < progress.key]
        if not old_keys or progress.passes < PASSES or engine.status().floor < progress.revision:
            return
        writes = [StoreWrite(row.key, None, row.revision) for row in old_keys]
        await engine.commit(Commit(b"", writes, term=term))
        log.warning("old encryption keys deleted", count=len(old_keys))


async def _stale_rows(engine: EncryptingEngine, revision: int) -> AsyncIterator[list[StoreRow]]:
    """Yield the stored sensitive rows at `revision` that do not use the newest key."""

    def largest_bytes(resource: str) -> int:
        return max((len(row.value) for row in engine.inner.rows(resource)), default=0)

    async with aclosing(
        read_chunks(engine.inner, revision, sorted(SECRET), largest_bytes)
    ) as chunks:
        async for _, rows in chunks:
            if stale := [row for row in rows if key_number(row.value) != engine.cipher.newest]:
                yield stale
