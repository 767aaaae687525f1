"""The paths that an image declares with VOLUME, and at which its container mounts nothing.

Docker keeps such files across `compose up`, whereas a pod loses them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable

NAMED_MAX = 5
"""The most paths that are reported for one container."""


def unmounted(declared: Iterable[str], mount_paths: Iterable[str]) -> list[str]:
    """Return the first few declared paths that are neither mounted nor inside a mount."""
    mounts = tuple(path.rstrip("/") + "/" for path in mount_paths)
    paths = dict.fromkeys(declared)
    return [p for p in paths if not f"{posixpath.normpath(p)}/".startswith(mounts)][:NAMED_MAX]


def describe(container: str, path: str) -> str:
    """Return the sentence about one result of `unmounted`."""
    return f"the image of {container} has a VOLUME at {path}, whose files are lost with each pod"
