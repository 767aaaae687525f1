"""Build Go clients such as kubectl and Helm from their modules, and cache them per user."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

NO_OPTIMIZATION = "-gcflags=all=-N -l -dwarf=false"
"""Makes a build much faster, and matters little to a program that mostly waits."""


def cache_path(name: str) -> Path:
    """Return the path at which a program is cached. It exists once the program is built.

    `name` includes the program's version.
    """
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return cache / "holdfast" / name


def build(name: str, *command: str, source: Path | None = None) -> Path:
    """Build a program unless it is cached, and return its folder.

    `command` has the arguments of `go install`, and `source` is the module to run it in.
    """
    cached = cache_path(name)
    if not cached.exists():
        cached.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cached.parent) as folder:
            output = Path(folder) / "bin"
            variables = {**os.environ, "CGO_ENABLED": "0", "GOBIN": str(output)}
            argv = ["nice", "go", "install", "-trimpath", *command]
            subprocess.run(argv, cwd=source or folder, env=variables, check=True)
            output.rename(cached)
    return cached
