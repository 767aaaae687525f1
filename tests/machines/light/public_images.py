"""Build stand-ins for public container images, for hosts with a Debian mirror but no registry.

The images contain the real programs, in Debian's version. Files, users and settings are where the
public images' documentation puts them. Each archive is built once and cached.
"""

from __future__ import annotations

import fcntl
import hashlib
import io
import re
import subprocess
import tarfile
import tempfile
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from bundle.debs import Apt, host_codename, host_sources
from holdfast.runtime.images.archive import ImageConfig, LayerEntry, build
from holdfast.runtime.images.install import BUSYBOX

CACHE = Path("/var/cache/holdfast/images")
_EXCLUDED_PATHS = re.compile(r"usr/share/(doc|man|locale|info|lintian|bug|perl5?)/|.*/bitcode/")
_EXCLUDED_PACKAGES = re.compile(
    r"locales|libc-l10n|libllvm|libz3|perl|libperl|dpkg|openssl|passwd|tar$"
)
"""The packages to leave out, which are needed only for JIT compilation or system setup."""

_USERS = b"""root:x:0:0::/root:/bin/sh
nginx:x:101:101::/nonexistent:/bin/false
postgres:x:999:999::/var/lib/postgresql:/bin/sh
"""
_GROUPS = b"root:x:0:\nnginx:x:101:\npostgres:x:999:\n"
_NGINX = b"""user nginx;
daemon off;
pid /run/nginx.pid;
error_log /var/log/nginx/error.log notice;
events {}
http {
    access_log /var/log/nginx/access.log;
    server {
        listen 80;
        root /usr/share/nginx/html;
    }
}
"""
# Like the public image, initialize only an empty directory, require a password and run as postgres.
_POSTGRES = b"""#!/bin/sh
set -eu
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA"
    chown -R postgres:postgres "$PGDATA" /run/postgresql
    chmod 700 "$PGDATA"
    exec gosu postgres /start
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    [ -n "${POSTGRES_PASSWORD-}" ] || { echo 'superuser password is not specified' >&2; exit 1; }
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --username=postgres --pwfile=/tmp/password
    rm /tmp/password
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -c 'listen_addresses=*'
"""


@dataclass(frozen=True, slots=True)
class Recipe:
    """The contents of an image in addition to busybox, and its command."""

    packages: tuple[str, ...] = ()
    command: tuple[str, ...] = ("sh",)
    environment: Mapping[str, str] = field(default_factory=dict)
    files: tuple[LayerEntry, ...] = ()
    entrypoint: tuple[str, ...] = ()
    user: str = ""


RECIPES = {
    "busybox:1.37": Recipe(),
    "nginx:1.28": Recipe(
        packages=("nginx",),
        command=("nginx",),
        files=(
            LayerEntry("etc/nginx/nginx.conf", _NGINX),
            LayerEntry("var/log/nginx/access.log", link="/dev/stdout"),
            LayerEntry("var/log/nginx/error.log", link="/dev/stderr"),
        ),
    ),
    "postgres:18": Recipe(
        packages=("postgresql", "gosu"),
        command=("/start",),
        environment={"PGDATA": "/var/lib/postgresql/18/docker"},
        files=(
            LayerEntry("start", _POSTGRES, 0o755),
            LayerEntry("run/postgresql", mode=0o755, directory=True),
        ),
    ),
}


def archive(name: str) -> Path:
    """Return the archive that stands in for an image such as "nginx:1.28"."""
    return build_archive(f"docker.io/library/{name}", RECIPES[name])


def build_archive(whole_name: str, recipe: Recipe) -> Path:
    """Return an image's archive, rebuilding it if the recipe or this module has changed.

    `whole_name` is the full image reference, such as "docker.io/library/nginx:1.28".
    """
    checksummed_files = tuple(
        replace(entry, data=b"%d" % zlib.crc32(entry.data)) for entry in recipe.files
    )
    source = Path(__file__).read_bytes() + repr(replace(recipe, files=checksummed_files)).encode()
    digest = hashlib.sha256(source).hexdigest()[:12]
    stem = re.sub("[/:]", "-", whole_name)
    path = CACHE / f"{stem}-{digest}.tar"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            for old in CACHE.glob(f"{stem}-*"):
                old.unlink()
            unfinished = CACHE / "unfinished"
            unfinished.write_bytes(_build_image(whole_name, recipe))
            unfinished.rename(path)
    return path


def _build_image(whole_name: str, recipe: Recipe) -> bytes:
    applets = subprocess.run([BUSYBOX, "--list"], capture_output=True, check=True, text=True)
    entries = {
        f"bin/{name}": LayerEntry(f"bin/{name}", link="busybox") for name in applets.stdout.split()
    }
    for entry in _package_files("busybox", *recipe.packages):
        entries[entry.path] = entry
        program = re.fullmatch(r"usr/lib/postgresql/\d+/bin/(.+)", entry.path)
        if program:
            path = f"usr/local/bin/{program[1]}"
            entries[path] = LayerEntry(path, link=f"/{entry.path}")
    if "usr/bin/busybox" in entries:  # Since Debian 13, packages have these files only in /usr.
        for path in ("bin/busybox", "lib", "lib64"):
            entries[path] = LayerEntry(path, link=f"/usr/{path}")
    for entry in (
        LayerEntry("etc/passwd", _USERS),
        LayerEntry("etc/group", _GROUPS),
        LayerEntry("tmp", mode=0o1777, directory=True),
        LayerEntry("run", mode=0o755, directory=True),
        LayerEntry("var/run", link="/run"),
        *recipe.files,
    ):
        entries[entry.path] = entry
    paths = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    environment = {"PATH": paths, **recipe.environment}
    config = ImageConfig(
        recipe.command, environment, user=recipe.user, entrypoint=recipe.entrypoint
    )
    return build(whole_name, [*entries.values()], config)


def _package_files(*names: str) -> Iterator[LayerEntry]:
    """Yield the files of Debian packages and their dependencies."""
    architecture = subprocess.run(
        ["dpkg", "--print-architecture"], capture_output=True, check=True, text=True
    ).stdout.strip()
    apt = Apt(CACHE / "apt", architecture, host_sources(host_codename()))
    chosen = [
        package for package in apt.choose(names) if not _EXCLUDED_PACKAGES.match(package.name)
    ]
    with tempfile.TemporaryDirectory() as directory:
        folder = Path(directory) / "packages"
        apt.fetch(chosen, folder)
        for package in chosen:
            command = ["dpkg-deb", "--fsys-tarfile", folder / package.file]
            files = subprocess.run(command, capture_output=True, check=True).stdout
            with tarfile.open(fileobj=io.BytesIO(files)) as tar:
                yield from _entries(tar)


def _entries(tar: tarfile.TarFile) -> Iterator[LayerEntry]:
    for member in tar:
        path = member.name.removeprefix("./").rstrip("/")
        if path in ("", ".") or _EXCLUDED_PATHS.match(path):
            continue
        if member.isdir() or member.issym():
            yield LayerEntry(path, mode=member.mode, link=member.linkname, directory=member.isdir())
        else:
            content = tar.extractfile(member)  # for a hard link, its target
            assert content is not None, path
            yield LayerEntry(path, content.read(), member.mode)
