"""Network namespaces that their containerd forgot: one that is killed before it has written down a
pod's sandbox leaves the pod's behind, mounted, with no process in it.

As with `shims`, a young one may belong to a pod that is just being started.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Container
from pathlib import Path


def unused(directory: Path, before: float) -> set[Path]:
    """Those of a containerd that no process is in.

    directory: where it mounts them. before: Unix seconds; a younger one may be that of a pod which
    is just being started.
    """
    old = {}
    for path in directory.glob("cni-*"):
        with contextlib.suppress(FileNotFoundError):  # its pod ended meanwhile
            if path.stat().st_mtime < before:
                old[path] = _identity(path)
    used = _used() if old else set()
    return {path for path, identity in old.items() if identity not in used}


def remove_forgotten(directory: Path, known: Container[Path | None], before: float) -> int:
    """Remove the unused ones that nobody will need again; returns how many.

    known: those of the sandboxes that containerd lists, which it removes itself.
    """
    stale = [path for path in unused(directory, before) if path not in known]
    for path in stale:
        # Nothing is mounted there when its maker ended between the two steps.
        subprocess.run(["umount", str(path)], capture_output=True, check=False)
        path.unlink(missing_ok=True)
    return len(stale)


def _used() -> set[tuple[int, int]]:
    found = set()
    for process in Path("/proc").glob("[0-9]*/ns/net"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it ended meanwhile
            found.add(_identity(process))
    return found


def _identity(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_dev, status.st_ino
