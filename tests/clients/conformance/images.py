"""Build the images that the conformance tests use, because no registry is reachable.

Kubernetes' own programs and files come from its Go module, and the rest from Debian packages. Each
image is built once, and the test registry serves it for any tag.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from holdfast.runtime.images.archive import LayerEntry
from tests.clients.conformance import programs
from tests.machines.light import public_images
from tests.machines.light.public_images import Recipe

_PRINTENV = b"""#!/bin/bash
[ $# != 0 ] || exec env
for name; do [ -v "$name" ] && printf '%s\\n' "${!name}"; done
"""
"""Stands in for printenv, which Debian's busybox lacks."""
_IMAGES = "k8s.io/kubernetes/test/images"
_PAUSE = b"#!/bin/sh\ntrap 'exit 0' TERM INT\nwhile :; do sleep 2147483 & wait; done\n"
_AGNHOST_USERS = b"root:x:0:0::/root:/bin/sh\nuser-defined-in-image:x:1000:1000::/:/bin/sh\n"
_AGNHOST_GROUPS = b"""root:x:0:
user-defined-in-image:x:1000:
group-defined-in-image:x:50000:user-defined-in-image
"""


def archives() -> dict[str, Path]:
    """Return the image archives, by the last component of the image name."""
    built = {
        name: public_images.build_archive(f"suite/{name}:1", recipe)
        for name, recipe in _recipes().items()
    }
    # The test that uses this image only needs a shell, to read /proc/net/nf_conntrack.
    return built | {"distroless-iptables": built["busybox"]}


def _recipes() -> dict[str, Recipe]:
    agnhost = _program("agnhost", f"{_IMAGES}/agnhost")
    nnp = _program("usr/local/bin/nnp", f"{_IMAGES}/nonewprivs")
    return {
        "agnhost": Recipe(
            packages=(
                "bash",
                "bind9-dnsutils",
                "curl",
                "iproute2",
                "libc-bin",
                "netcat-openbsd",
                "util-linux",  # Busybox's nsenter may start its own applets, not the node's.
                "wget",  # The wget of Debian's busybox crashes when it is given a timeout.
            ),
            entrypoint=("/agnhost",),
            command=("pause",),
            files=(
                agnhost,
                LayerEntry("agnhost-2", link="agnhost"),
                LayerEntry("bin/nc", link="nc.openbsd"),
                LayerEntry("etc/group", _AGNHOST_GROUPS),
                LayerEntry("etc/passwd", _AGNHOST_USERS),
                LayerEntry("etc/wgetrc", b"tries = 1\n"),  # The public image's wget never retries.
                LayerEntry("uploads", mode=0o755, directory=True),
                LayerEntry("usr/bin/printenv", _PRINTENV, 0o755),
                *_files("agnhost/porter", "localhost.*"),
            ),
        ),
        # Debian's busybox shell, unlike the public image's, drops variables with names like a-b, so
        # `sh` is bash. /bin/sh stays busybox, because one test compares its messages.
        "busybox": Recipe(packages=("bash",), files=(LayerEntry("usr/bin/sh", link="/bin/bash"),)),
        "etcd": Recipe(
            packages=("etcd-server",),
            files=(LayerEntry("usr/local/bin/etcd", link="/usr/bin/etcd"),),
        ),
        # The storage tests use it for GNU dd.
        "glibc-dns-testing": Recipe(packages=("bind9-dnsutils", "coreutils", "libc-bin")),
        "kitten": _web_server_recipe(agnhost, "kitten"),
        "nautilus": _web_server_recipe(agnhost, "nautilus"),
        "nginx": public_images.RECIPES["nginx:1.28"],
        "nonewprivs": Recipe(command=("nnp",), files=(replace(nnp, mode=0o6755),)),
        "nonroot": Recipe(user="1234"),
        "pause": Recipe(
            entrypoint=("/pause",),
            command=(),
            user="65535:65535",
            files=(LayerEntry("pause", _PAUSE, 0o755),),
        ),
        "regression-issue-74839": Recipe(
            entrypoint=("/regression-issue-74839",),
            command=(),
            files=(_program("regression-issue-74839", f"{_IMAGES}/regression-issue-74839"),),
        ),
        "sample-apiserver": Recipe(
            entrypoint=("/sample-apiserver",),
            command=(),
            files=(_program("sample-apiserver", "k8s.io/sample-apiserver"),),
        ),
    }


def _web_server_recipe(agnhost: LayerEntry, name: str) -> Recipe:
    """Return the recipe of a web server image with the pages of Kubernetes' image `name`."""
    # The image volume test checks the public image's base distribution.
    release = LayerEntry("etc/os-release", b'NAME="Stand-in for Alpine Linux"\n')
    files = (agnhost, release, *_files(f"{name}/html", "*"))
    return Recipe(entrypoint=("/agnhost",), command=("test-webserver",), files=files)


def _program(path: str, package: str) -> LayerEntry:
    return LayerEntry(path, programs.tool(package).read_bytes(), 0o755)


def _files(folder: str, pattern: str) -> list[LayerEntry]:
    """Return files of the Kubernetes module, placed at the root of an image."""
    paths = sorted((programs.source() / "test/images" / folder).glob(pattern))
    return [LayerEntry(path.name, path.read_bytes()) for path in paths]
