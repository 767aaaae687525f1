"""Tell the folder from which a site is built from another one that has the same name.

A folder in a Git repository is known by the repository's first commit and its place in it, which
all clones share. A shallow clone knows only the place. Any other folder is known by its path.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from holdfast.applications.commands.projects import repositories

_GIT = "git"


class SiteFolder(NamedTuple):
    """A folder on this machine."""

    path: str
    place: str | None = None
    """Its path in its repository, if it has one."""
    first_commit: str = ""

    def is_recorded_as(self, recorded: str) -> bool:
        """Return whether `recorded`, from the `record` of some machine, stands for this folder."""
        kind, _, rest = recorded.partition(":")
        if kind != _GIT:
            return recorded == self.path
        commit, _, place = rest.partition(":")
        is_other = bool(commit and self.first_commit) and commit != self.first_commit
        return place == self.place and not is_other

    def record(self, earlier: str) -> str:
        """Return what a release from this folder records, which is no vaguer than `earlier`."""
        if earlier.startswith(_GIT) and self.is_recorded_as(earlier) and not self.first_commit:
            return earlier
        return self.path if self.place is None else f"{_GIT}:{self.first_commit}:{self.place}"


def inspect(folder: Path) -> SiteFolder:
    """Return what a folder is known by."""
    if not (
        shape := repositories.ask(folder, "rev-parse", "--is-shallow-repository", "--show-prefix")
    ):
        return SiteFolder(str(folder))
    is_shallow, place, *_ = shape.split("\n")
    first = repositories.ask(folder, "rev-list", "--first-parent", "--max-parents=0", "HEAD")
    return SiteFolder(str(folder), place, "" if is_shallow == "true" else first.strip())
