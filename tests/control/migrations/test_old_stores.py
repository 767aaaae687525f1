"""Tests for the refusal of old stores whose log is ahead of their saved state, and of snapshots.

`tests/released/` opens the stores that earlier releases wrote.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from secrets import randbelow

import pytest

from holdfast.api import release
from holdfast.control.raft.changes import ConfChange, ConfChangeType
from holdfast.control.raft.messages import EntryType, HardState, RaftEntry, encode_conf_change
from holdfast.control.store import formats, records
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.control.store.disk import FileDisk
from holdfast.control.store.engine import FatalStoreError
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.control.store.replicated import log_rows
from holdfast.control.store.replicated.loader import open_store
from holdfast.control.store.replicated.members import RaftMember
from tests.control.store.replicated.group import Group

OLD = release.OLDEST_FORMAT - 1


def format_commit(number: int) -> Commit:
    return Commit(b"", (StoreWrite(formats.KEY, b"%d" % number, ANY),))


RAISE = RaftEntry(type=EntryType.NORMAL, data=records.encode([format_commit(OLD + 1)]))
ADD = encode_conf_change(ConfChange(ConfChangeType.ADD_LEARNER_NODE, 2))
REMOVE = encode_conf_change(ConfChange(ConfChangeType.REMOVE_NODE, 2))


@pytest.fixture
async def group(tmp_path: Path) -> AsyncIterator[Group]:
    group = Group(tmp_path)
    yield group
    await group.stop()


async def append(path: Path, entry: RaftEntry, *, is_committed: bool) -> None:
    """Add an entry to the log of a stopped member, as if it was killed before it applied that."""
    store = await open_store(FileDisk(path), None, "")
    state, index = store.log.initial_state()[0], store.log.last_index() + 1
    linked = store.log.link([entry._replace(index=index, term=state.term)])
    await store.writer.transact(log_rows.insert, linked)
    if is_committed:
        await store.writer.transact(log_rows.save_hard_state, HardState(state.term, 0, index))
    await store.reader.close()
    await store.writer.close()


@pytest.mark.parametrize(
    ("voters", "entry", "is_committed", "opens"),
    [
        ((1, 2), RAISE, True, True),
        ((1, 2), RAISE, False, True),
        ((1,), ADD, False, False),
        ((1, 2), REMOVE, True, True),
        ((1, 2), REMOVE, False, False),
    ],
    ids=["raised", "perhaps raised", "perhaps joined", "left", "perhaps left"],
)
async def test_unapplied_entries_count(
    group: Group,
    tmp_path: Path,
    *,
    voters: tuple[int, ...],
    entry: RaftEntry,
    is_committed: bool,
    opens: bool,
) -> None:
    await group.found(*voters)
    await (await group.leader()).commit(format_commit(OLD))
    await group.wait_until_synced()
    await group.stop()
    await append(tmp_path / "1", entry, is_committed=is_committed)
    engine = RaftEngine(tmp_path / "1", randbelow)
    if opens:
        await engine.start()
        await engine.stop()
    else:
        with pytest.raises(FatalStoreError, match=f"has data format {OLD}, "):
            await engine.start()


async def test_a_new_member_refuses_the_snapshot_of_an_old_cluster(group: Group) -> None:
    await group.found(1)
    leader = await group.leader()
    await leader.commit(format_commit(OLD))
    newcomer = await group.start(2, ())
    await leader.add_member(RaftMember(2, "c2", "2", ()))
    with pytest.raises(FatalStoreError, match=f"the cluster has data format {OLD}, "):
        await newcomer.until_failed()
    assert newcomer.row(formats.KEY) is None
