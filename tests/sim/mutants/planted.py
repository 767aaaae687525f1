"""The bugs that `bin/sim --mutants` plants, and the checkers that must find them.

Each bug is a few text replacements in a copy of the source. The text to replace must occur exactly
once, so that a bug that can no longer be planted is noticed immediately.

In the descriptions, the "image" is the store's saved state in SQLite, and a "compare" is the
precondition of a write, such as the revision that it expects.
"""

from __future__ import annotations

from typing import NamedTuple

SEEDS = 200
"""The number of seeds within which each bug must be found. The unchanged code passes them all."""


class Edit(NamedTuple):
    """One text replacement. `file` is relative to the root of the repository."""

    file: str
    old: str
    new: str


class Mutant(NamedTuple):
    """One planted bug."""

    number: int
    problem: str
    """A description of the bug."""
    checker: str
    """The checkers that may find the bug, one letter each. One of them must find it.

    `tests.sim.violations.Checker` defines the letters.
    """
    tier: str
    """The simulation to run: "core", "whole" or "nodes"."""
    edits: tuple[Edit, ...]


FOLLOWER = "control/raft/core/follower.py"
LEADER = "control/raft/core/leader.py"
LOG = "control/raft/log/log.py"
ENGINE = "control/store/raft_engine.py"
NO_CHECKSUM = Edit(
    "control/store/replicated/loader.py",
    "    if state.position.checksum != meta.checksum:\n",
    "    if state.position.checksum < 0:\n",
)
"""An edit that disables the checksum check on loading, which would otherwise catch a bug first."""

MUTANTS = (
    Mutant(
        1, "a vote is sent before it is durable", "L", "core",
        (
            Edit(
                "control/raft/core/role.py",
                "        return (SendAfterWrite(reply),)\n",
                "        return (reply,)\n",
            ),
        ),
    ),
    Mutant(
        2, "an append is acknowledged before it is synced", "A", "core",
        (
            Edit(
                FOLLOWER,
                " index=index)\n        return SendAfterWrite(reply)\n",
                " index=index)\n        return reply\n",
            ),
        ),
    ),
    Mutant(
        3, "an entry from an older term is committed by counting replicas", "AS", "core",
        (
            Edit(
                LEADER,
                " index > log.committed and index >= self.term_start:\n",
                " index > log.committed:\n",
            ),
        ),
    ),
    Mutant(
        4, "a read index is returned without confirmation from a quorum", "R", "core",
        (
            Edit(
                LEADER,
                "agreed(state.conf, lambda voter: replicas[voter].read_round)\n",
                "reads.latest\n",
            ),
        ),
    ),
    Mutant(
        6, "a learner's acknowledgement counts toward the quorum", "LA", "core",
        (
            Edit(
                LEADER,
                "        index = agreed(self.state.conf, ",
                "        conf = self.state.conf\n"
                "        index = agreed(conf._replace(voters=conf.voters + conf.learners), ",
            ),
        ),
    ),
    Mutant(
        7,
        "a member that already has a configuration ignores the one in a snapshot",
        "L",
        "core",
        (
            Edit(
                FOLLOWER,
                "        state.restore_conf(snapshot.conf_state)\n",
                "        if not state.members:\n"
                "            state.restore_conf(snapshot.conf_state)\n",
            ),
        ),
    ),
    Mutant(
        8, "an append does not truncate the stale log tail", "S", "core",
        (
            Edit(
                "control/raft/storage.py",
                "            self._keep(range(start, first))\n",
                "",
            ),
        ),
    ),
    Mutant(
        9, "a delayed append truncates the log below the commit index", "S", "core",
        (
            Edit(
                LOG,
                "            if self.term(entry.index) != entry.term:\n",
                "            if entry.index:\n",
            ),
        ),
    ),
    Mutant(
        10, "a write counts for entries that were replaced while it ran", "S", "core",
        (
            Edit(
                "control/raft/log/buffer.py",
                "        for write in self.writes:\n",
                "        for write in () if index else self.writes:\n",
            ),
        ),
    ),
    Mutant(
        15, "a decision from an old term takes effect", "F", "core",
        (
            Edit(
                "control/store/state.py",
                "        if commit.term not in (0, term):",
                "        if commit.term < 0:",
            ),
        ),
    ),
    Mutant(
        5, "a read is served before the cache has reached its index", "R", "whole",
        (
            Edit(
                ENGINE,
                "                await driver.wait_applied(await driver.read_index())\n",
                "                await driver.read_index()\n",
            ),
        ),
    ),
    Mutant(
        11, "the image's position and rows are written in separate transactions", "S", "whole",
        (
            Edit(
                "control/store/replicated/writer.py",
                "        try:\n"
                "            await store.writer.transact(log_rows.save, transaction)\n",
                "        try:\n"
                "            if unsaved:\n"
                "                from holdfast.control.store import image\n"
                "                await store.writer.transact(image.save_meta, unsaved.meta)\n"
                "            await store.writer.transact(log_rows.save, transaction)\n",
            ),
            NO_CHECKSUM,
        ),
    ),
    Mutant(
        12, "the durable commit index is below the image's applied index", "P", "whole",
        (
            Edit(
                "control/store/replicated/writer.py",
                "        return state._replace(commit=max(state.commit, applied))\n",
                "        return state._replace(commit=self._hard_state.commit)\n",
            ),
        ),
    ),
    Mutant(
        13, "a compare is evaluated when proposed instead of when applied", "R", "whole",
        (
            Edit(
                ENGINE,
                "        components = self._require_leader()\n"
                "        return join(await add_all(components.proposals.add, split(commit)))\n",
                "        components = self._require_leader()\n"
                "        rows = [self.row(one.key) for one in commit.writes]\n"
                "        writes = [\n"
                "            one._replace(expect=-1) if row and row.revision == one.expect"
                " else one\n"
                "            for one, row in zip(commit.writes, rows, strict=True)\n"
                "        ]\n"
                "        fields = commit.compares, commit.atomic, commit.term\n"
                "        commit = Commit(commit.id, writes, *fields)\n"
                "        return join(await add_all(components.proposals.add, split(commit)))\n",
            ),
        ),
    ),
    Mutant(
        14, "the table of commit ids is left out of the snapshot", "O", "whole",
        (
            Edit(
                "control/store/replicated/snapshot_sender.py",
                "        for read_chunk in (_changes, _retries):\n",
                "        for read_chunk in (_changes,):\n",
            ),
        ),
    ),
    Mutant(
        16, "rows of the old image are written after a snapshot replaced it", "S", "whole",
        (
            Edit(
                "control/store/replicated/snapshot_receiver.py",
                "        store.write_behind = WriteBehind(staged.meta, staged.state)\n",
                "",
            ),
            NO_CHECKSUM,
        ),
    ),
    Mutant(
        17, "a resumed watch starts one revision too late", "W", "whole",
        (
            Edit(
                "control/cache/ring.py",
                "            if record.revision <= after:\n",
                "            if record.revision <= after + 1:\n",
            ),
        ),
    ),
    Mutant(
        18, "a bookmark overtakes pending events", "W", "whole",
        (
            Edit(
                "control/cache/watcher.py",
                "            if not woken and not self._closed and self.bookmark_due():\n"
                "                return EventBatch((bookmark(self._cursor),), self._cursor)\n",
                "            if not self._closed and self.bookmark_due():\n"
                "                newest = self._hub.ring.revision\n"
                "                return EventBatch((bookmark(newest),), newest)\n",
            ),
        ),
    ),
    Mutant(
        19, "a watch that is ahead of its member starts at the current revision", "W", "whole",
        (
            Edit(
                "control/cache/hub.py",
                "after or self.ring.revision, initial",
                "min(after, self.ring.revision) or self.ring.revision, initial",
            ),
        ),
    ),
    Mutant(
        20, "the log is compacted past a snapshot that is being sent", "P", "whole",
        (
            Edit(
                "control/store/replicated/writer.py",
                "        wanted = max(min(usual, needs.peers), applied - retention.entries_max)\n",
                "        wanted = applied\n",
            ),
        ),
    ),
    Mutant(
        21, "a lost node's StatefulSet pods are replaced before its lease expires", "I", "nodes",
        (Edit("api/objects/storage/fencing.py", "_AFTER_S = 29.0\n", "_AFTER_S = 17.0\n"),),
    ),
    Mutant(
        22, "a returning node restarts its pods without asking the control plane", "I", "nodes",
        (
            Edit(
                "node/fencing/lease.py",
                "        if sent_at >= self.until_s:\n",
                "        if sent_at < 0:\n",
            ),
        ),
    ),
    Mutant(
        23, "nodes fence pods that did not opt in", "D", "nodes",
        (
            Edit(
                "api/objects/storage/fencing.py",
                'annotations.get(ANNOTATION) == "true"\n',
                'annotations.get(ANNOTATION) != "false"\n',
            ),
        ),
    ),
    Mutant(
        24, "a pod is deleted before its replacement is ready", "H", "nodes",
        (
            Edit(
                "control/controllers/replicaset.py",
                "replica_set.spec.replicas - staying.available\n",
                "replica_set.spec.replicas - staying.active\n",
            ),
        ),
    ),
)  # fmt: skip
