"""Build and cache the suite, from the module in `suite/`, and stand-ins for its images."""

from __future__ import annotations

import os
import subprocess
import tempfile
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
    path = go_builds.cache_path(f"mcs-api-{VERSION}/suite.test")
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent) as folder:
            output = Path(folder) / path.name
            flags = ("-vet=off", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w")
            variables = {**os.environ, "CGO_ENABLED": "0", "GOGC": "800"}
            command = ["go", "test", "-c", *flags, "-o", str(output), "."]
            subprocess.run(command, cwd=MODULE, env=variables, check=True)
            output.rename(path)
    return path


def images() -> list[Path]:
    """Return an archive for each image of the suite, under that image's name."""
    return [build_archive(name, recipe) for name, recipe in _RECIPES.items()]
