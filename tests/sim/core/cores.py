"""Load the Raft core of a release from the Git history, to run it beside the current one.

Members of two releases share a cluster during an upgrade. The released modules are imported under
another package name. They share only the errors and the configuration changes with the current
ones. Each message between the cores is encoded by one's codec, and decoded by the other's.
"""

from __future__ import annotations

import dataclasses
import functools
import importlib
import io
import re
import subprocess
import sys
import tarfile
from contextlib import suppress
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec
from pathlib import Path
from typing import Any

from holdfast.control.raft import errors
from holdfast.control.raft.core.effects import ApplyEntries, ReadConfirmed, ShellEffect, WriteLog
from holdfast.control.raft.core.limits import RaftLimits
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import HardState, RaftMessage
from holdfast.control.raft.shell.interfaces import Randomness
from holdfast.control.raft.storage import LogStorage
from holdfast.control.raft.wire import codec

RELEASE = "49499a5d"
"""The release from which a running cluster can be upgraded."""
ROOT = Path(__file__).parents[3]
_PACKAGE = "released_raft"
_OWN_IMPORT = re.compile(rb"holdfast\.control\.raft\b(?!\.changes\b)")


class _ReleaseImporter(MetaPathFinder, SourceLoader):
    """Imports the release's `control/raft` from an archive in memory."""

    def __init__(self) -> None:
        command = ["git", "-C", str(ROOT), "archive", f"{RELEASE}:control/raft"]
        data = subprocess.run(command, capture_output=True, check=True).stdout
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            self._sources = {
                f"{_PACKAGE}/{member.name}": _OWN_IMPORT.sub(_PACKAGE.encode(), file.read())
                for member in archive
                if (file := archive.extractfile(member))
            }

    def find_spec(self, fullname: str, path: object, target: object = None) -> ModuleSpec | None:
        if fullname.partition(".")[0] != _PACKAGE:
            return None
        return ModuleSpec(fullname, self, is_package=self.is_package(fullname))

    def get_filename(self, fullname: str) -> str:
        stem = fullname.replace(".", "/")
        return f"{stem}.py" if f"{stem}.py" in self._sources else f"{stem}/__init__.py"

    def get_data(self, path: str) -> bytes:
        return self._sources[path]


@functools.cache
def _install() -> None:
    sys.meta_path.insert(0, _ReleaseImporter())
    released_errors = importlib.import_module(f"{_PACKAGE}.errors")
    for name, error in vars(errors).items():
        if isinstance(error, type):
            setattr(released_errors, name, error)


@functools.cache
def released(module: str) -> Any:
    """Return a module of the release's `control/raft`."""
    _install()
    return importlib.import_module(f"{_PACKAGE}.{module}")


def released_node(
    member: int, storage: LogStorage, applied: int, limits: RaftLimits, randomness: Randomness
) -> Any:
    """Return the release's `RawNode`, in the one configuration that its control nodes use."""
    interfaces = released("shell.interfaces")
    tuning = interfaces.RaftTuning(**dataclasses.asdict(limits))
    if tuning.inflight_bytes < tuning.bytes_per_message:  # The release rejects that.
        tuning = dataclasses.replace(tuning, inflight_bytes=tuning.bytes_per_message)
    setup = interfaces.DriverConfig(member, randomness, tuning)
    return released("node").RawNode(
        released("shell.settings").build_config(setup, storage, applied)
    )


class ReleasedRaft:
    """The release's core behind the interface of `Raft`, whose arguments it takes."""

    def __init__(self, *arguments: Any) -> None:
        self._node = node = released_node(*arguments)
        self.state, self.log = node.raft.state, node.raft.log
        self.tick, self.campaign, self.forget_leader = node.tick, node.campaign, node.forget_leader
        self.propose, self.propose_change = node.propose, node.propose_conf_change
        self.read_index, self.transfer_leader = node.read_index, node.transfer_leader
        self.apply_floor, self.apply_change = node.apply_floor, node.apply_conf_change
        self.on_written, self.on_applied = node.raft.on_written, node.raft.on_applied
        self.on_unreachable, self.on_snapshot_ended = node.report_unreachable, node.report_snapshot
        self.has_effects = node.has_ready

    @property
    def current(self) -> Any:
        return self._node.raft.current

    @property
    def role(self) -> RaftRole:
        return RaftRole(self.current.name)

    @property
    def term(self) -> int:
        return self.state.term

    def receive(self, message: RaftMessage) -> None:
        with suppress(released("errors").StepPeerNotFoundError):
            self._node.step(*released("wire.codec").decode(codec.encode([message])))

    def take_effects(self) -> list[ShellEffect]:
        ready = self._node.ready()
        reads = [ReadConfirmed(*read) for read in ready.read_states]
        return [*map(_effect_of, ready.messages), *reads]


def _effect_of(message: Any) -> ShellEffect:
    """Translate a message of the release, which also requests writes and applies with messages."""
    if message.type == "storage_apply":
        return ApplyEntries(message.entries)
    if message.type != "storage_append":
        return _transmitted([message])[0]
    replies = [*message.responses]
    number = replies.pop().index if replies and replies[-1].type == "storage_append_resp" else 0
    state = HardState(message.term, message.vote, message.commit)
    hard_state = state if any(state) else None
    return WriteLog(number, hard_state, message.snapshot, message.entries, _transmitted(replies))


def _transmitted(messages: list[Any]) -> list[RaftMessage]:
    return codec.decode(released("wire.codec").encode(messages))


def is_released(node: object) -> bool:
    """Return whether a node runs the release's core."""
    return isinstance(node, ReleasedRaft)


def is_changing(node: Any) -> bool:
    """Return whether a node of either core leads, and may have an unapplied membership change."""
    return node.role is RaftRole.LEADER and node.current.change_index > node.log.applied
