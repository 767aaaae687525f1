"""Decide which files of a read-only bind mount stay closed to other users.

PostgreSQL, MongoDB and ssh refuse a key that others may read. Git records no such mode, and a umask
closes every file, so only a key that is no part of the commit keeps its mode (I23).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
import stat
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects.pods.volume_options import VolumeOptions
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceMount
    from holdfast.applications.compose.folders import FolderEntry
    from holdfast.applications.compose.loader import ProjectFiles

KEY_BYTES_MAX = 32 << 10
"""A larger file is not taken for a key."""
REMEDY = "mount it under `secrets`, with `uid` and `mode`"
"""The way to write a key that means the same on every machine."""
_NAME = re.compile(r"(.*[._-])?key(file)?|\.?(pgpass|netrc|erlang\.cookie)", re.IGNORECASE)


def find(files: ProjectFiles, source: str, entries: Iterable[FolderEntry]) -> list[FolderEntry]:
    """Return the keys at or below `source` that others may not read."""
    return [
        each
        for each in entries
        if stat.S_ISREG(each.mode) and not each.mode & stat.S_IROTH
        if each.size_bytes <= KEY_BYTES_MAX and _is_key(files, _path_of(source, each.path))
    ]


def check(
    files: ProjectFiles,
    source: str,
    entries: Sequence[FolderEntry],
    keys: Sequence[FolderEntry],
    earlier: ServiceMount,
) -> None:
    """Raise ValueError, with the rest of a sentence, if another machine would give another mode."""
    for each in keys:
        if files.is_tracked(_path_of(source, each.path)):
            raise ValueError(
                f"{describe(each)}, which Git does not record, so another clone would deploy"
                f" another mode. To keep it private, {REMEDY}. Otherwise run `chmod a+r` on it"
            )
    opened = closed_paths(earlier) - {each.path for each in keys}
    for each in entries:
        if each.path in opened:
            raise ValueError(
                f"{describe(each)} here, but is private in the running release. Run `chmod 600` on"
                f" it, or {REMEDY}"
            )


def closed_paths(mount: ServiceMount) -> set[str]:
    """Return the paths of the keys that a mount of the project's files keeps private."""
    files = mount.files if mount.folder else ()
    return {each.path for each in files if each.HasField("mode") and not each.mode & stat.S_IROTH}


def describe(key: FolderEntry) -> str:
    """Return the words about a key that follow the source of its mount."""
    place = f"has the key {printable(key.path)} with" if key.path else "is a key with"
    return f"{place} the mode {stat.S_IMODE(key.mode):04o}"


def options_for(key: FolderEntry) -> str:
    """Return the `options` that name a key's owner, or "" to leave it to the service's user."""
    return str(VolumeOptions(*key.owner)) if any(key.owner) else ""


def _is_key(files: ProjectFiles, path: str) -> bool:
    is_named = _NAME.fullmatch(posixpath.basename(path))
    return bool(is_named) or b"PRIVATE KEY-----" in files.read(path)


def _path_of(source: str, path: str) -> str:
    return posixpath.normpath(posixpath.join(source, path))
