"""Load the Raft core of a release from the Git history, to run it beside the current one.

Members of two releases share a cluster during an upgrade. The released modules are imported under
another package name. They use the current data types, errors and storage interface, so that
messages pass between the two cores as they are.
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
from importlib.abc import MetaPathFinder, SourceLoader
from importlib.machinery import ModuleSpec
from pathlib import Path
from typing import Any

from holdfast.control.raft.core.leader import Leader
from holdfast.control.raft.messages import ConfState
from holdfast.control.raft.node import RaftConfig, RawNode

RELEASE = "ae7da7db"
"""The last release whose core has another design."""
ROOT = Path(__file__).parents[3]
_PACKAGE = "released_raft"
_OWN_IMPORT = re.compile(
    rb"holdfast\.control\.raft\b(?!\.(changes|errors|messages|ready|storage)\b)"
)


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
def _released_module() -> Any:
    sys.meta_path.insert(0, _ReleaseImporter())
    return importlib.import_module(f"{_PACKAGE}.node")


def released_node(config: RaftConfig) -> RawNode:
    """Return the release's `RawNode`, which has the interface of the current one."""
    module = _released_module()
    settings = {field.name: getattr(config, field.name) for field in dataclasses.fields(config)}
    settings["read_only_option"] = module.ReadOnlyOption(config.read_only_option)
    return module.RawNode(module.RaftConfig(**settings))


def is_released(node: object) -> bool:
    """Return whether a node runs the release's core."""
    return not isinstance(node, RawNode)


def conf_of(node: Any) -> ConfState:
    """Return the configuration that a node of either core uses."""
    return node.raft.tracker.conf_state() if is_released(node) else node.raft.state.conf


def is_changing(node: Any) -> bool:
    """Return whether a node of either core leads, and may have an unapplied membership change."""
    raft = node.raft
    if is_released(node):
        return raft.pending_conf_index > raft.log.applied
    return isinstance(raft.current, Leader) and raft.current.change_index > raft.log.applied
