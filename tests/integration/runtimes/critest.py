"""Build critest, the CRI validation suite of cri-tools, and stand-ins for its images."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from holdfast.runtime.images.archive import ImageConfig, LayerEntry, build
from tests.clients.conformance import programs
from tests.machines.light import public_images
from tests.machines.light.public_images import Recipe

VERSION = "v1.34.0"
SKIPPED = {
    "public image with digest": "A stand-in cannot have the public image's digest.",
    "AppArmor": "It loads profiles into the host's kernel.",
}
"""Parts of the names of the tests that are not run, each with the reason."""
_USERS = {
    "user-uid": "1002",
    "user-username": "www-data",
    "user-uid-group": "1003:1003",
    "user-username-group": "www-data:www-data",
}
_PASSWD = b"root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n"
_PGREP = b"""#!/bin/sh
ps -o pid,ppid,stat,comm | awk -v name="$1" '$4 == name && $2 != 1 && $3 !~ /Z/ { print $1 }'
"""
"""Leaves out the sandbox image's own `sleep`, and zombies, which the host's init may reap late."""
_GROUP = b"root:x:0:\ndefault-user:x:1000:\ngroup-defined-in-image:x:50000:default-user\n"


def program() -> Path:
    """Return the path of critest, building it if necessary."""
    return programs.test_binary("sigs.k8s.io/cri-tools", VERSION, "cmd/critest")


def archives(directory: Path) -> dict[str, Path]:
    """Return the images for `registry.serving`. Those that never run are written to `directory`."""
    paths = {
        name: public_images.build_archive(f"critest/{name}:1", recipe)
        for name, recipe in _recipes().items()
    }
    for suffix in ("1", "2", "3", "latest", "tag", "tags", *_USERS):
        name, config = f"test-image-{suffix}", ImageConfig(["/none"], user=_USERS.get(suffix, ""))
        paths[name] = directory / f"{name}.tar"
        paths[name].write_bytes(build(f"critest/{name}:1", [LayerEntry(name, b"")], config))
    return paths | dict.fromkeys(("hostnet-nginx-amd64", "hostnet-nginx-arm64"), paths["hostnet"])


def _recipes() -> dict[str, Recipe]:
    nginx = public_images.RECIPES["nginx:1.28"]
    nnp = programs.tool("k8s.io/kubernetes/test/images/nonewprivs").read_bytes()
    users = LayerEntry("etc/passwd", _PASSWD + b"default-user:x:1000:1000::/:/bin/sh\n")
    tools = (
        LayerEntry("bin/ipcs", b"#!/bin/sh\nawk '{print $2}' /proc/sysvipc/shm\n", 0o755),
        LayerEntry("bin/pgrep", _PGREP, 0o755),
        # A test masks this file, which must not hide the other programs.
        LayerEntry("bin/ls", b'#!/bin/sh\nexec busybox ls "$@"\n', 0o755),
    )
    return {
        "busybox": Recipe(files=(LayerEntry("etc/passwd", _PASSWD), *tools)),
        "hostnet": _web_server(12003),
        "httpd": _web_server(80),
        "nginx": replace(nginx, files=(*nginx.files, LayerEntry("var/run", link="/run"))),
        "nonewprivs": Recipe(command=("/nnp",), files=(LayerEntry("nnp", nnp, 0o6755),)),
        "test-image-predefined-group": Recipe(
            user="1000", files=(users, LayerEntry("etc/group", _GROUP))
        ),
    }


def _web_server(port: int) -> Recipe:
    script = f"echo httpd; exec httpd -f -p {port} -h /www"
    return Recipe(command=("sh", "-c", script), files=(LayerEntry("www/index.html", b"up\n"),))
