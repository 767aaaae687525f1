"""The images of generated projects, with the settings of the public images that they stand for.

All but nginx share one layer, which has the program in the folder `program`.
"""

from __future__ import annotations

import functools
import hashlib
import json
import tarfile
from pathlib import Path
from typing import Any

from tests.clients import go_builds
from tests.machines.light import public_images
from tests.shapes import files
from tests.shapes.projects import DATABASE_VERSIONS, CodeVersion, ProjectShape
from tests.support.image_archives import SavedImage, TarEntry, saved, tar

_PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PROGRAMS = ("shop", "postgres", "pg_isready", "pg_dump", "certbot", "backup", "cp")
_DATA = "/var/lib/postgresql/data"
_NGINX = {
    "Cmd": ["nginx", "-g", "daemon off;"],
    "Env": [_PATH],
    "ExposedPorts": {"80/tcp": {}},
    "StopSignal": "SIGQUIT",
}


def ready_made() -> bytes:
    """Return an archive of the images that projects name."""
    certbot = {
        "Entrypoint": ["certbot"],
        "ExposedPorts": {"80/tcp": {}, "443/tcp": {}},
        "Volumes": {"/etc/letsencrypt": {}, "/var/lib/letsencrypt": {}},
    }
    return saved(
        [
            *map(_database, DATABASE_VERSIONS),
            _image("localhost/certbot:1", certbot),
            _image("localhost/volume-backup:1", {"Entrypoint": ["backup"]}),
            SavedImage("localhost/nginx:1.28", _NGINX, [_nginx_layer()]),
        ]
    )


def bases() -> list[bytes]:
    """Return an archive of each image that a Dockerfile starts from."""
    images = (_image("localhost/runtime:1", {}), *map(_database, DATABASE_VERSIONS))
    return [saved([image]) for image in images]


def from_ci(shape: ProjectShape, code: CodeVersion, name: str) -> bytes:
    """Return an archive of the code, the frontend or the team's nginx, as CI builds it."""
    settings: dict[str, Any] = {"Cmd": ["shop", "serve"], "Labels": {"name": name}}
    if name.startswith("gateway"):
        text = TarEntry("etc/nginx/nginx.conf", files.nginx_settings(shape).encode(), 0o644)
        return saved([SavedImage(name, settings | _NGINX, [_nginx_layer(), tar([text])])])
    if shape.port == "image" and name.startswith("shop"):
        settings["ExposedPorts"] = {"8000/tcp": {}}
    folders = map(TarEntry, ("app", "app/public", "app/public/assets"))
    texts = files.code_files(code).items()
    layer = tar([*folders, *(TarEntry(f"app/{p}", text.encode(), 0o644) for p, text in texts)])
    return saved([_image(name, settings, layer)])


def _database(version: int) -> SavedImage:
    settings = {
        "Cmd": ["postgres"],
        "Env": [_PATH, f"PG_MAJOR={version}", f"PGDATA={_DATA}"],
        "ExposedPorts": {"5432/tcp": {}},
        "Volumes": {_DATA: {}},
        "StopSignal": "SIGINT",
    }
    return _image(f"localhost/postgres:{version}", settings)


def _image(name: str, settings: dict[str, Any], *layers: bytes) -> SavedImage:
    return SavedImage(
        name, {"Env": [_PATH]} | settings, [_program_layer(), *layers], has_history=True
    )


@functools.cache
def _program_layer() -> bytes:
    source = Path(__file__).with_name("program")
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, sorted(source.iterdir())))).hexdigest()
    flags = "-ldflags=-s -w", "-buildvcs=false"
    program = go_builds.compiled(f"shapes-{digest[:12]}", source, ".", "build", *flags)
    return tar(
        [
            TarEntry("bin"),
            TarEntry("bin/program", program.read_bytes()),
            *(TarEntry(f"bin/{name}", link="program") for name in _PROGRAMS),
            TarEntry("tmp", mode=0o1777),
        ]
    )


def _nginx_layer() -> bytes:
    with tarfile.open(public_images.archive("nginx:1.28")) as archive:

        def read(path: str) -> bytes:
            member = archive.extractfile(path)
            assert member
            return member.read()

        def blob(descriptor: dict[str, str]) -> bytes:
            return read("blobs/" + descriptor["digest"].replace(":", "/"))

        (manifest,) = json.loads(read("index.json"))["manifests"]
        (layer,) = json.loads(blob(manifest))["layers"]
        return blob(layer)
