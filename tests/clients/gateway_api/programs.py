"""Build and cache the suite and the images that its manifests name, from the module in `suite/`."""

from __future__ import annotations

import re
from pathlib import Path

from holdfast.runtime.images.archive import LayerEntry
from tests.clients import go_builds
from tests.machines.light.public_images import Recipe, build_archive

VERSION = "v1.6.3"
MODULE = Path(__file__).with_name("suite")
CONFORMANCE = "sigs.k8s.io/gateway-api/conformance"


def suite() -> Path:
    """Return the test binary."""
    return _build("suite.test", ".", *go_builds.TEST_BINARY)


def images() -> list[Path]:
    """Return an archive for each image in the suite's manifests, under that image's name.

    The echo server is built from the suite's source. The only other image is the backend of the
    UDPRoute test. That is CoreDNS, configured to forward to public resolvers, so a DNS server that
    forwards nothing stands in for it.
    """
    echo = _build("echo-basic", f"{CONFORMANCE}/echo-basic", "build").read_bytes()
    dns = _build("whoami", "./whoami", "build").read_bytes()
    source = go_builds.module_folder(MODULE, CONFORMANCE)
    manifests = (
        path.read_text() for folder in ("base", "tests") for path in source.glob(f"{folder}/*.yaml")
    )
    names = {name for text in manifests for name in re.findall(r"image: (\S+)", text)}
    return [
        build_archive(name, _recipe(echo if "echo-basic" in name else dns))
        for name in sorted(names)
    ]


def _recipe(program: bytes) -> Recipe:
    return Recipe(entrypoint=("/main",), command=(), files=(LayerEntry("main", program, 0o755),))


def _build(name: str, package: str, *verb: str) -> Path:
    name = f"gateway-api-{VERSION}/{name}"
    return go_builds.compiled(name, MODULE, package, *verb, *go_builds.QUICK)
