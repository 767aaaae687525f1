"""The files that a promotion may mount: those that Git tracks, and those that the destination has.

Any other file on this machine, such as a developer's own secret, never reaches the destination.
"""

from __future__ import annotations

import contextlib
import os
import posixpath
import stat
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.applications.commands.projects import repositories
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compose.errors import invalid
from holdfast.applications.model import names
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceMount
    from holdfast.applications.compose.folders import FolderScan
    from holdfast.applications.compose.loader import BoundFile
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.model.descriptions import Description


class PromotedFiles(LocalFiles):
    """The `ProjectFiles` from which the destination of a promotion is described."""

    def __init__(
        self,
        project: ComposeProject,
        running: Description | None,
        environment: str,
        warn: Callable[[str], None],
    ) -> None:
        """`running` is the description in effect in the destination, which is `environment`."""
        super().__init__()
        self._directory, self._environment, self._warn = project.directory, environment, warn
        self._tracked = {*_tracked_files(project.directory)}
        self._deployed: Mapping[str, bytes] = dict(_declared_files(project, running))

    def read(self, path: str) -> bytes:
        """Return a tracked file, or else the destination's copy of it. Raises ApiError."""
        if os.path.realpath(path) in self._tracked:
            return super().read(path)
        shown = printable(posixpath.relpath(path, self._directory))
        if (contents := self._deployed.get(path)) is None:
            raise invalid("", f"Git does not track {shown}, {self._rejection}")
        with contextlib.suppress(ApiError):
            if super().read(path) != contents:
                self._warn(f"{self._environment} keeps its {shown}, because Git does not track it")
        return contents

    def snapshot(self, path: str) -> dict[str, BoundFile] | None:
        """Return the files at or below a path, or None unless Git tracks all of them."""
        found, root = super().snapshot(path), Path(path).resolve()
        return found if all(str(root / name) in self._tracked for name in found or ()) else None

    def scan(
        self,
        path: str,
        project: str,
        private: Collection[str] = (),
        skipped: Collection[str] = (),
        *,
        follows_links: bool = True,
    ) -> FolderScan:
        """Return what is at or below a path. Raises ValueError unless Git tracks all of it."""
        found = super().scan(path, project, private, skipped, follows_links=follows_links)
        root = Path(path).resolve()
        for entry in found.entries:
            if not (stat.S_ISDIR(entry.mode) or str(root / entry.path) in self._tracked):
                subject = f"has {printable(entry.path)}, which" if entry.path else "is a file that"
                raise ValueError(f"{subject} Git does not track, {self._rejection}")
        return found

    def stays(self, mount: ServiceMount) -> bool:
        """Return whether the destination keeps its copy of a folder, which Git may lack in part."""
        root = Path(self._directory, mount.folder).resolve()
        if mount.files and all(str(root / file.path) in self._tracked for file in mount.files):
            return False
        if root.exists():
            reason = "Git does not track all of it" if mount.files else "only a deploy replaces it"
            self._warn(f"{self._environment} keeps its {printable(mount.folder)}, because {reason}")
        return True

    @property
    def _rejection(self) -> str:
        name = self._environment
        return f"so no promotion reads it: commit it, or run `holdfast deploy --to {name}` once"


def _tracked_files(directory: str) -> Iterator[str]:
    """Yield the real paths of the files in a folder's repository, if it has one."""
    listing = repositories.ask(directory, "ls-files", "-z", "--recurse-submodules", ":/")
    root = os.path.realpath(directory)
    for name in filter(None, listing.split("\0")):
        yield posixpath.normpath(posixpath.join(root, name))


def _declared_files(
    project: ComposeProject, running: Description | None
) -> Iterator[tuple[str, bytes]]:
    """Yield the path and the deployed contents of the project's secrets and configs."""
    services = running.values.services if running else ()
    deployed = {key: contents for own in services for key, contents in own.files.items()}
    for section in ("secrets", "configs"):
        for name, declared in project.model.get(section, {}).items():
            key = f"{section}/{names.file_key(name)}"
            if "file" in declared and key in deployed:
                yield declared["file"], deployed[key]
