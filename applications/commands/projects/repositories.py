"""Ask Git about a folder. Without Git or a repository, every answer is empty."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

TIMEOUT_S = 30.0


def ask(folder: Path | str, *arguments: str) -> str:
    """Return the output of a Git command in a folder, or "" if it fails."""
    from holdfast.system.process import subprocesses

    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        return subprocesses.output_of("git", "-C", str(folder), *arguments, timeout_s=TIMEOUT_S)
    return ""


def files_at(path: str, *flags: str) -> list[str]:
    """Return what `git ls-files` lists at or below a path. By default, that is what Git tracks."""
    real = Path(path).resolve()
    folder, name = (real, ".") if real.is_dir() else (real.parent, real.name)
    return ask(folder, "--literal-pathspecs", "ls-files", "-z", *flags, "--", name).split("\0")[:-1]
