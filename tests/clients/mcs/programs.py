"""Build and cache the suite, from the module in `suite/`, and stand-ins for its images."""

from __future__ import annotations

from pathlib import Path

from holdfast.runtime.images.archive import LayerEntry
from tests.clients import go_builds
from tests.machines.light.public_images import Recipe, build_archive

VERSION = "v0.5.2"
MODULE = Path(__file__).with_name("suite")
_RECIPES = {
    "docker.io/alpine/socat:1.7.4.4": Recipe(packages=("socat",)),
    # Debian's busybox prefers its own nc and nslookup to those on the path, so dash is the shell.
    "docker.io/nicolaka/netshoot:v0.15": Recipe(
        packages=("dash", "netcat-openbsd", "bind9-dnsutils"),
        files=(LayerEntry("usr/local/bin/nc", b'#!/bin/sh\nexec nc.openbsd "$@"\n', 0o755),),
    ),
}


def suite() -> Path:
    """Return the test binary."""
    name = f"mcs-api-{VERSION}/suite.test"
    return go_builds.compiled(name, MODULE, ".", *go_builds.TEST_BINARY, *go_builds.QUICK)


def images() -> list[Path]:
    """Return an archive for each image of the suite, under that image's name."""
    return [build_archive(name, recipe) for name, recipe in _RECIPES.items()]
