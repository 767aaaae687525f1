"""Build the mock CSI driver and the real sidecars once, and keep them in the user's cache."""

from __future__ import annotations

import shutil
import zlib
from pathlib import Path

from tests.clients import go_builds

SOURCE = Path(__file__).parent / "mock"
"""The Go module of the mock CSI driver."""
SIDECARS = Path(__file__).parent / "sidecars"
"""The Go module that lists the CSI sidecars and local-path-provisioner as its tools."""
MISSING = shutil.which("go") is None
"""Whether Go is not installed, in which case nothing can be built."""


def program() -> Path:
    """Return the path of the mock driver."""
    return _cached_path("drivers", SOURCE) / "mock"


def build() -> None:
    """Build the mock driver unless it is cached."""
    if not program().exists():
        go_builds.go(SOURCE, "build", "-p", "1", "-o", str(program()), ".")


def sidecars() -> Path:
    """Return the directory with the sidecar binaries, building them the first time.

    They are compiled without optimisation, like the Kubernetes conformance suite that other tests
    build, so that the two share Go's build cache.
    """
    name = _cached_path("sidecars", SIDECARS).name
    return go_builds.build(name, *go_builds.QUICK, "tool", source=SIDECARS)


def _cached_path(name: str, source: Path) -> Path:
    version = zlib.crc32(b"".join(file.read_bytes() for file in sorted(source.iterdir())))
    return go_builds.cache_path(f"{name}-{version:08x}")
