"""Load the Raft core of a release from the Git history, to run it beside the current one.

Members of two releases share a cluster during an upgrade. The released modules are imported under
another package name. They share only the errors and the configuration changes with the current
ones. Each message between the cores is encoded by one's codec, and decoded by the other's.
"""

from __future__ import annotations

import functools
import importlib
import io
import re
import subprocess
import sys
import tarfile
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec
from pathlib import Path
from typing import Any

from holdfast.api.codec import protowire
from holdfast.control.raft import errors
from holdfast.control.raft.core.effects import ApplyEntries, ReadConfirmed, ShellEffect, WriteLog
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import RaftMessage
from holdfast.control.raft.wire import codec
from tests.released.commits import RELEASES

RELEASE = RELEASES[-1]
"""The release from which a running cluster can be upgraded."""
ROOT = Path(__file__).parents[3]
_PACKAGE = "released_raft"
_OWN_IMPORT = re.compile(rb"holdfast\.control\.raft\b(?!\.changes\b)")


def _with_current_imports(source: bytes) -> bytes:
    """Point a released module at the other released ones, and at what has moved since."""
    source = source.replace(b"holdfast.api.protowire", protowire.__name__.encode())
    return _OWN_IMPORT.sub(_PACKAGE.encode(), source)


class _ReleaseImporter(MetaPathFinder, SourceLoader):
    """Imports the release's `control/raft` from an archive in memory."""

    def __init__(self) -> None:
        command = ["git", "-C", str(ROOT), "archive", f"{RELEASE}:control/raft"]
        data = subprocess.run(command, capture_output=True, check=True).stdout
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            self._sources = {
                f"{_PACKAGE}/{member.name}": _with_current_imports(file.read())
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


class ReleasedRaft:
    """The release's `Raft`, which takes and returns the current types. It takes their arguments."""

    def __init__(self, *arguments: Any) -> None:
        self._raft = released("core.raft").Raft(*arguments)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._raft, name)

    @property
    def role(self) -> RaftRole:
        return RaftRole(self._raft.role)

    def receive(self, message: RaftMessage) -> None:
        self._raft.receive(*released("wire.codec").decode(codec.encode([message])))

    def take_effects(self) -> list[ShellEffect]:
        return [*map(_effect_of, self._raft.take_effects())]


def _effect_of(effect: Any) -> ShellEffect:
    """Translate an effect of the release."""
    effects = released("core.effects")
    if isinstance(effect, effects.ApplyEntries):
        return ApplyEntries(effect.entries)
    if isinstance(effect, effects.ReadConfirmed):
        return ReadConfirmed(effect.index, effect.context)
    if isinstance(effect, effects.WriteLog):
        replies = _transmitted(effect.replies)
        return WriteLog(effect.number, effect.hard_state, effect.snapshot, effect.entries, replies)
    return _transmitted([effect])[0]


def _transmitted(messages: list[Any]) -> list[RaftMessage]:
    return codec.decode(released("wire.codec").encode(messages))


def is_released(node: object) -> bool:
    """Return whether a node runs the release's core."""
    return isinstance(node, ReleasedRaft)


def is_changing(node: Any) -> bool:
    """Return whether a node of either core leads, and may have an unapplied membership change."""
    return node.role is RaftRole.LEADER and node.current.change_index > node.log.applied
