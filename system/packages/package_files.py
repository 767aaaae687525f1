"""Read the manifest of Holdfast's Debian package, without dpkg and without unpacking it.

`bin/package` writes the manifest into the release's directory, and repeats it in one field of the
package's control file. Older releases read the packages of newer ones, so fields are only added,
and the control archive stays compressed with gzip. deb(5) describes the container.
"""

from __future__ import annotations

import dataclasses
import io
import json
import os
import re
import tarfile
import zlib
from pathlib import Path
from typing import BinaryIO

MANIFEST = "manifest.json"
CONTROL_FIELD = "Holdfast-Manifest"
RELEASE_DIRECTORY = "usr/lib/holdfast"
"""Where the release is among the package's files."""
RELEASE_NAME = re.compile(r"[0-9]+\.[0-9]+\.[0-9A-Za-z.+-]{1,100}")
INSTALLER = 1
"""The version of the interface between the playbooks and this release's commands."""
CONTROL_BYTES_MAX = 16 << 20
_AR_MAGIC, _AR_HEADER_BYTES = b"!<arch>\n", 60


class ReleaseError(Exception):
    """A package or a release cannot be used. The message is one sentence for the user."""


@dataclasses.dataclass(frozen=True, slots=True)
class ReleaseManifest:
    """The description of a packaged release."""

    release: str
    """The version and a digest of the contents. It is the same for all architectures."""
    version: str
    format: int
    """The newest data format that the release supports."""
    architecture: str
    """The architecture as Debian names it."""
    packages: tuple[str, ...]
    """The system packages that it needs, as the entries of a Depends field."""
    size_bytes: int
    """The disk space that the unpacked release takes."""
    installer: int = 0
    """The release's `INSTALLER`, or 0 if the playbooks cannot install it with its commands."""

    def text(self) -> str:
        """Return the manifest as one line of JSON."""
        return json.dumps(dataclasses.asdict(self))


def own_architecture() -> str:
    """Return this machine's architecture as Debian names it."""
    machine = os.uname().machine
    return {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)


def parse_manifest(data: bytes) -> ReleaseManifest:
    """Parse a manifest, ignoring unknown fields. Raises ValueError."""
    match json.loads(data):
        case {
            "release": str(release),
            "version": str(version),
            "format": int(data_format),
            "architecture": str(architecture),
            "packages": list(packages),
            "size_bytes": int(size_bytes),
            **others,
        } if RELEASE_NAME.fullmatch(release) and isinstance(
            installer := others.get("installer", 0), int
        ):
            needed = tuple(map(str, packages))
            return ReleaseManifest(
                release, version, data_format, architecture, needed, size_bytes, installer
            )
    raise ValueError("a field of the manifest is missing or invalid")


def read(package: Path, shown_as: str = "") -> ReleaseManifest:
    """Return the manifest of a package for any architecture. Raises ReleaseError.

    `shown_as` names the package in messages, if the file is only a copy of what the user named.
    """
    name = shown_as or package
    try:
        with package.open("rb") as file:
            if file.read(len(_AR_MAGIC)) != _AR_MAGIC:
                raise ReleaseError(f"{name} is not a Debian package")
            control = _control_file(file)
        field = re.search(rf"^{CONTROL_FIELD}: (.*)$".encode(), control, re.MULTILINE)
        if field is None:
            raise ReleaseError(f"{name} is not a package of Holdfast")
        return parse_manifest(field[1])
    except OSError as error:
        raise ReleaseError(f"cannot read {name}: {error.strerror or error}") from None
    except (ValueError, KeyError, RecursionError, tarfile.TarError, zlib.error):
        raise ReleaseError(f"{name} is incomplete or damaged: download it again") from None


def _control_file(file: BinaryIO) -> bytes:
    """Check that the archive is complete. Return its control file, or b"" unless it is gzipped."""
    compressed, file_bytes = b"", os.fstat(file.fileno()).st_size
    for member in (b"debian-binary", b"control.tar", b"data.tar"):
        header = file.read(_AR_HEADER_BYTES)
        start, size = file.tell(), int(header[48:58])
        if not header.startswith(member) or not 0 <= size <= file_bytes - start:
            raise ValueError("a member of the archive is missing or truncated")
        if header.startswith(b"control.tar.gz"):
            compressed = file.read(min(size, CONTROL_BYTES_MAX))
        file.seek(start + size + size % 2)
    if not compressed:
        return b""
    archive = zlib.decompressobj(16 + zlib.MAX_WBITS).decompress(compressed, CONTROL_BYTES_MAX)
    with tarfile.open(fileobj=io.BytesIO(archive), mode="r:") as tar:
        control = tar.extractfile("./control")
        return control.read(CONTROL_BYTES_MAX) if control else b""
