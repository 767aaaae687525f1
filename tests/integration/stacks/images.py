"""Build the stacks' images from the package registries, and cache them in a store of buildah.

A test's cluster has no way to a registry. So each Dockerfile is built here first, on stand-ins for
its public base image. The test's own store has this one beneath it, and `deploy` then finds every
layer in the cache except those whose files the test has changed.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import subprocess
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from holdfast.runtime.images.archive import LayerEntry
from tests.clients import conda
from tests.machines import images as machine_images
from tests.machines.light import public_images
from tests.machines.namespaces import ROOT

CACHE = Path("/var/cache/holdfast/stacks")
BUILD_S = 1800.0
_HERE = Path(__file__).parent
FOLDERS = {"wagtail": ROOT / "examples/wagtail"} | {
    folder.name: folder for folder in sorted((_HERE / "projects").iterdir())
}
"""The folder of each stack, with its Dockerfile and compose.yaml."""
_BASES = {"wagtail": "python:3.11-slim", "nextjs": "node:slim", "gitea": "gitea:1"}
"""The images between Debian and a stack. Their Dockerfiles are in `bases`."""
_CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"

_START_MARIADB = b"""#!/bin/sh
set -eu
mkdir -p /run/mysqld && chown mysql /run/mysqld /var/lib/mysql
if [ ! -d /var/lib/mysql/mysql ]; then
    mariadb-install-db --no-defaults --user=mysql --datadir=/var/lib/mysql --skip-test-db --force
fi
cat >/run/init.sql <<SQL
CREATE DATABASE IF NOT EXISTS $MARIADB_DATABASE;
GRANT ALL ON $MARIADB_DATABASE.* TO $MARIADB_USER IDENTIFIED BY '$MARIADB_PASSWORD';
SQL
exec mariadbd --no-defaults --user=mysql --skip-name-resolve --init-file=/run/init.sql
"""
_MARIADB = public_images.Recipe(
    packages=("mariadb-server",),
    command=("/start",),
    files=(
        LayerEntry("start", _START_MARIADB, 0o755),
        LayerEntry("etc/passwd", b"root:x:0:0::/root:/bin/sh\nmysql:x:999:999::/:/bin/false\n"),
        LayerEntry("var/lib/mysql", mode=0o755, directory=True),
    ),
)
_NGINX_CONF = b"""user nginx;
pid /run/nginx.pid;
error_log stderr;
events {}
http {
    include mime.types;
    access_log /dev/stdout;
    include conf.d/*.conf;
}
"""
_NGINX = public_images.Recipe(
    packages=("nginx",),
    command=("nginx", "-g", "daemon off;"),
    files=(LayerEntry("etc/nginx/nginx.conf", _NGINX_CONF),),
)


def proxy_archive(stack: str) -> Path | None:
    """Return the stand-in for the public image of a stack's own proxy, if it has one."""
    has_proxy = "image: nginx:1.22" in (FOLDERS[stack] / "compose.yaml").read_text()
    return (
        public_images.build_archive("docker.io/library/nginx:1.22", _NGINX) if has_proxy else None
    )


def database_archive(stack: str) -> Path | None:
    """Return the stand-in for the public image of a stack's database, if it has one."""
    text = (FOLDERS[stack] / "compose.yaml").read_text()
    if "image: mariadb:10.11" in text:
        return public_images.build_archive("docker.io/library/mariadb:10.11", _MARIADB)
    return public_images.archive("postgres:18") if "image: postgres:18" in text else None


def builder_environment(store: Path, *, shares_cache: bool = True) -> dict[str, str]:
    """Return the variables with which buildah writes to `store`, and may also read the cache."""
    store.mkdir(parents=True, exist_ok=True)
    beneath = f'"{CACHE}/graph"' if shares_cache and store != CACHE else ""
    (store / "storage.conf").write_text(
        f'[storage]\ndriver="overlay"\nrunroot="{store}/run"\ngraphroot="{store}/graph"\n'
        f"[storage.options]\nadditionalimagestores=[{beneath}]\n"
        '[storage.options.overlay]\nskip_mount_home="true"\n'
    )
    return {"CONTAINERS_STORAGE_CONF": str(store / "storage.conf"), "BUILDAH_ISOLATION": "chroot"}


def prepare(stack: str) -> None:
    """Build a stack's images, unless the cache has them. The first time takes minutes."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        inputs = [_HERE / "bases/debian.sh"]
        _once("debian:12", inputs, _build_debian)
        if base := _BASES.get(stack):
            program = base.partition(":")[0]
            inputs.append(dockerfile := _HERE / f"bases/{program}.Dockerfile")
            context = conda.prefix(program) if program in conda.PACKAGES else dockerfile.parent
            _once(base, inputs, lambda: _build(base, context, f"--file={dockerfile}"))
        inputs += sorted(path for path in FOLDERS[stack].rglob("*") if path.is_file())
        # The cache of one format is of no use to the other, and `deploy` builds in Docker's.
        build = partial(_build, f"{stack}:cached", FOLDERS[stack], "--format=docker")
        _once(f"{stack}:cached", [*inputs, Path(__file__)], build)


def _once(image: str, inputs: list[Path], build: Callable[[], None]) -> None:
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, inputs))).hexdigest()
    stamp = CACHE / f"{image}.built"
    if not stamp.exists() or stamp.read_text() != digest:
        build()
        _run("buildah", "rmi", "--prune")
        stamp.write_text(digest)


def _build_debian() -> None:
    with tempfile.TemporaryDirectory(dir=CACHE) as context:
        script = "sh", _HERE / "bases/debian.sh", f"{context}/root"
        _run("unshare", "--mount", *script, machine_images.mirror("bookworm"))
        Path(context, "Dockerfile").write_text(
            "FROM scratch\nCOPY root /\nENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n"
        )
        _build("debian:12", Path(context))


def _build(image: str, context: Path, *flags: str) -> None:
    """Build with the host's network and CAs, through which it reaches the registries."""
    with tempfile.TemporaryDirectory() as directory:
        # Settings in mounted files leave no trace in the image, or in the keys of the cache.
        Path(directory, "pip.conf").write_text(f"[global]\ncert = {_CA_BUNDLE}\n")
        Path(directory, "npmrc").write_text(f"cafile={_CA_BUNDLE}\n")
        mounts = (
            f"--volume={directory}/pip.conf:/etc/pip.conf:ro",
            f"--volume={directory}/npmrc:/root/.npmrc:ro",
            f"--volume={_CA_BUNDLE}:{_CA_BUNDLE}:ro",
        )
        common = "--layers", "--force-rm", "--pull-never", "--network=host"
        _run("buildah", "build", *common, f"--tag=localhost/{image}", *mounts, *flags, context)


def _run(*command: str | Path) -> None:
    log = CACHE / "build.log"
    with log.open("wb") as output:
        result = subprocess.run(
            ["nice", "-n", "10", *command],
            env=os.environ | builder_environment(CACHE),
            stdout=output,
            stderr=output,
            timeout=BUILD_S,
        )
    assert not result.returncode, f"{command} failed:\n{log.read_text(errors='replace')[-4000:]}"
