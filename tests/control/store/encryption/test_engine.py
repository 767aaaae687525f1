"""Tests for encryption at rest: the conformance suite, the bytes on disk and key rotation."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from secrets import randbelow, token_bytes
from typing import Any

import pytest

from holdfast.control.store.commands import Key
from holdfast.control.store.encryption import engine as module
from holdfast.control.store.encryption import rotation
from holdfast.control.store.encryption.cipher import KEYS, Cipher, key_number
from holdfast.control.store.encryption.engine import EncryptingEngine
from holdfast.control.store.encryption.rotation import DataKeyManager
from holdfast.control.store.raft_engine import RaftEngine
from tests.control.store.conformance import PODS, Conformance, RecordingListener, batch, put

ROOT_KEY = b"r" * 32
PASSWORD = b"correct horse battery staple"
"""A plaintext value that the tests search for on disk."""
SECRETS = "secrets"


@asynccontextmanager
async def open_engine(
    path: Path, listener: RecordingListener | None = None, *, has_key: bool = True
) -> AsyncIterator[EncryptingEngine]:
    """Yield a started engine, with or without a data key."""
    engine = EncryptingEngine(
        RaftEngine(path, randbelow, cluster_id="test"), Cipher(ROOT_KEY, token_bytes(16))
    )
    if listener:
        engine.listen(listener)
    await engine.start()
    try:
        if has_key:
            await DataKeyManager(engine, token_bytes).begin()
        yield engine
    finally:
        await engine.stop()


@pytest.fixture
def listener() -> RecordingListener:
    """Return the listener that records the engine's changes for the conformance suite."""
    return RecordingListener()


@pytest.fixture
async def engine(
    tmp_path: Path, listener: RecordingListener, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[EncryptingEngine]:
    """Yield an engine that encrypts everything the suite writes, from the first revision on."""
    monkeypatch.setattr(module, "SECRET", frozenset((PODS,)))
    monkeypatch.setattr(module, "_INTERCEPTED", frozenset((PODS,)))
    cipher = Cipher(ROOT_KEY, token_bytes(16))
    cipher.load_key("1", cipher.wrap_key(1, token_bytes(32)))
    engine = EncryptingEngine(RaftEngine(tmp_path / "data", randbelow, cluster_id="test"), cipher)
    engine.listen(listener)
    await engine.start()
    yield engine
    await engine.stop()


class TestEncryptingEngine(Conformance):
    """The conformance suite, run on `EncryptingEngine`."""


def read_data_files(path: Path) -> bytes:
    """Return the bytes of all files in the data directory."""
    return b"".join(file.read_bytes() for file in sorted(path.iterdir()))


def key_numbers_in_use(engine: EncryptingEngine) -> set[int]:
    """Return the numbers of the keys that encrypt the Secrets. 0 stands for plain text."""
    return {key_number(row.value) for row in engine.inner.rows(SECRETS)}


async def until(engine: EncryptingEngine, predicate: Callable[[], bool]) -> None:
    """Wait until `predicate()` is true, checking it after each change in the engine."""
    changed = asyncio.Event()
    engine.listen(lambda _: changed.set())
    while not predicate():
        changed.clear()
        await changed.wait()


async def test_secrets_are_not_on_disk_in_plain_text(tmp_path: Path) -> None:
    async with open_engine(tmp_path / "data") as engine:
        await engine.commit(batch(put("a", PASSWORD, resource=SECRETS), put("b", b"plain")))
        await engine.commit(batch(put("a", PASSWORD * 2, resource=SECRETS)))
        writes = [put(f"m{number}", PASSWORD, resource=SECRETS) for number in range(20)]
        await engine.commit(batch(*writes))
    assert PASSWORD not in read_data_files(tmp_path / "data")
    assert b"plain" in read_data_files(tmp_path / "data")
    listener = RecordingListener()
    async with open_engine(tmp_path / "data", listener) as engine:
        row = engine.row(Key(SECRETS, "default", "a"))
        assert row is not None and row.value == PASSWORD * 2
        changes = await engine.history(row.revision - 1, 1)
        assert changes[0].previous == PASSWORD
    assert sum(change.value == PASSWORD for change in listener.changes) == 20


async def test_the_plain_secrets_of_an_old_store_are_encrypted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rotation, "POLL_S", 0.01)
    async with open_engine(tmp_path / "data", has_key=False) as engine:
        await engine.commit(batch(*(put(str(n), PASSWORD, resource=SECRETS) for n in range(50))))
        assert key_numbers_in_use(engine) == {0}
        listener = RecordingListener()
        engine.listen(listener)
        manager_task = asyncio.create_task(DataKeyManager(engine, token_bytes).run(0))
        await until(engine, lambda: key_numbers_in_use(engine) == {1})
        secret_changes = [change for change in listener.changes if change.key.resource == SECRETS]
        assert {change.value for change in secret_changes} == {PASSWORD}
        manager_task.cancel()


async def test_rotation_reencrypts_secrets_and_removes_the_old_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rotation, "POLL_S", 0.01)
    async with open_engine(tmp_path / "data") as engine:
        key_manager = DataKeyManager(engine, token_bytes)
        await engine.commit(batch(*(put(str(n), PASSWORD, resource=SECRETS) for n in range(50))))
        assert key_numbers_in_use(engine) == {1}
        assert await key_manager.rotate() == 2
        await engine.commit(batch(put("new", PASSWORD, resource=SECRETS)))
        assert key_numbers_in_use(engine) == {1, 2}
        manager_task = asyncio.create_task(key_manager.run(0))
        await until(engine, lambda: key_numbers_in_use(engine) == {2})
        assert len(engine.rows(KEYS)) == 2  # Old revisions still need the old key.
        await engine.compact(engine.revision)
        await until(engine, lambda: len(engine.rows(KEYS)) == 1)
        manager_task.cancel()
    async with open_engine(tmp_path / "data") as engine:
        assert {row.value for row in engine.rows(SECRETS)} == {PASSWORD}


async def test_rotation_at_the_end_of_a_scan_keeps_the_key_that_is_in_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with open_engine(tmp_path / "data") as engine:
        key_manager = DataKeyManager(engine, token_bytes)
        await engine.commit(batch(put("a", PASSWORD, resource=SECRETS)))
        for _ in range(rotation.PASSES - 1):
            await key_manager._reencrypt(0)
        stale_rows = rotation._stale_rows

        async def scan_then_rotate(*arguments: Any) -> AsyncIterator[Any]:
            async for rows in stale_rows(*arguments):
                yield rows
            await key_manager.rotate()

        with monkeypatch.context() as patch:
            patch.setattr(rotation, "_stale_rows", scan_then_rotate)
            await key_manager._reencrypt(0)
        await engine.compact(engine.revision)
        await key_manager._delete_old_keys(0)
        assert (key_numbers_in_use(engine), len(engine.rows(KEYS))) == ({1}, 2)
        await key_manager._reencrypt(0)
        assert key_numbers_in_use(engine) == {2}
