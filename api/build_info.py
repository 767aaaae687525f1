"""Identifies the build that is running, from its bundle, its clone or its package's metadata.

The package's build runs this file to get the version, so it needs only the standard library. A
clone asks Git at the first use, so a commit needs no reinstall. `git describe` and hatch-vcs would
give one commit different versions in shallow clones and in clones without tags.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from functools import cache
from pathlib import Path

from holdfast.api import release

SOURCE_ROOT = Path(__file__).resolve().parents[1]
"""The root of the clone or Git archive, if the program runs from one."""
_COMMIT_FILE = ".git-commit"
"""The file into which `git archive` writes the commit. An sdist or wheel does not have it."""
_NOT_INSTALLED = ("ansible", "bench", "docs", "examples", "tests")
"""Folders whose changes do not make a build dirty. Editing an inventory must not cause upgrades."""


@cache
def version() -> str:
    """Return this program's version, or "unknown" if it is not installed.

    This is the `source_version` that it runs from or was built from. A bundle adds a digest of its
    contents, as in "0.3.0+g1a2b3c4d-3f2a1b0c9d8e". In a clone the first call runs Git, so do not
    call this while a module is imported.
    """
    try:
        manifest = Path(sys.prefix, "manifest.json").read_bytes()
        return str(json.loads(manifest)["release"])
    except (OSError, ValueError, KeyError):
        pass  # installed from a package index or a clone
    if (SOURCE_ROOT / _COMMIT_FILE).exists():
        return source_version(SOURCE_ROOT)  # An editable install's metadata misses later commits.
    from importlib import metadata  # takes 1 MB

    try:
        return metadata.version("holdfast")
    except metadata.PackageNotFoundError:
        return "unknown"


def source_version(root: Path) -> str:
    """Return the version of a clone or Git archive, such as "0.3.0+g1a2b3c4d".

    It depends on neither tags nor history, so all copies of a commit agree. It ends in ".dirty" if
    tracked files have uncommitted changes, and in "+unknown" if the commit cannot be determined.
    """
    status = _git_status(root)
    if head := re.search(r"^# branch\.oid ([0-9a-f]{8})", status, re.MULTILINE):
        is_dirty = any(not line.startswith("#") for line in status.splitlines())
        return f"{release.BASE_VERSION}+g{head[1]}{'.dirty' if is_dirty else ''}"
    path = root / _COMMIT_FILE
    archived = re.match(r"[0-9a-f]{8}", path.read_text()) if path.exists() else None
    return (
        f"{release.BASE_VERSION}+g{archived[0]}" if archived else f"{release.BASE_VERSION}+unknown"
    )


def _git_status(root: Path) -> str:
    """Return the status of the clone at `root`, or "" if it is not a clone or Git is missing."""
    # With --git-dir, Git does not search the parent folders, and it reads another user's clone, as
    # under sudo. That user already controls the code that runs here. Without optional locks, Git
    # leaves no files of root's in the clone.
    command = ["git", "--git-dir=.git", "--no-optional-locks", "status", "--porcelain=v2"]
    command += ["--branch", "--untracked-files=no", *(f":!{name}" for name in _NOT_INSTALLED)]
    # In a Git hook, these variables describe the repository that runs the hook.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    # A program that is started with a narrow PATH must report the same version as the others.
    environment["PATH"] = os.pathsep.join([os.defpath, *os.get_exec_path()])
    try:
        result = subprocess.run(command, cwd=root, env=environment, capture_output=True)
    except OSError:
        return ""
    return result.stdout.decode(errors="replace")


def current() -> release.Release:
    """Return the release of this program."""
    return release.Release(version(), release.KNOWN)
