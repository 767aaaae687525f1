"""Build and cache the programs of the Go module in `programs/`, and pack them into images.

One module requires all add-ons, so the Kubernetes libraries are compiled only once. They are
compiled without optimisation, which is much faster.
"""

from __future__ import annotations

import zlib
from pathlib import Path

from holdfast.runtime.images.archive import LayerEntry
from tests.clients import go_builds
from tests.machines.light.public_images import Recipe, build_archive

MODULE = Path(__file__).with_name("programs")
_FLAGS = (
    *go_builds.QUICK,
    # Prometheus leaves out the service discovery of cloud providers.
    "-tags=remove_all_sd,enable_kubernetes_sd",
)
_NOBODY = "65534:65534"


def program(package: str) -> Path:
    """Return the path of a Go package's program, building it if necessary."""
    sources = [MODULE / "go.mod", *sorted(MODULE.rglob("*.go"))]
    version = zlib.crc32(b"".join(file.read_bytes() for file in sources))
    name = f"addons-{version:08x}/{package}/main"
    return go_builds.compiled(name, MODULE, package, "build", *_FLAGS)


def source(module: str) -> Path:
    """Return the folder of a Go module, at the version that go.mod requires."""
    return go_builds.module_folder(MODULE, module)


def architecture() -> str:
    """Return Go's name for this machine's architecture."""
    return go_builds.go(MODULE, "env", "GOARCH").strip()


def image(name: str, package: str, path: str, *links: LayerEntry) -> dict[str, Path]:
    """Return the archive of an image whose entrypoint at `path` is a Go program, by image name.

    `name` is the last component of the repository's name in the add-on's manifests.
    """
    entrypoint = LayerEntry(path.removeprefix("/"), program(package).read_bytes(), 0o755)
    recipe = Recipe(files=(entrypoint, *links), entrypoint=(path,), command=(), user=_NOBODY)
    return {name: archive(name, recipe)}


def archive(name: str, recipe: Recipe) -> Path:
    """Return the archive of an image, building it if necessary."""
    return build_archive(f"localhost/addons/{name}:test", recipe)
