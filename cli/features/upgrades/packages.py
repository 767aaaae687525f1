"""Moves a package from its file or URL to the control nodes, and from those to a machine.

The functions raise ApiError.
"""

from __future__ import annotations

import hashlib
import urllib.parse
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.upgrades.upgrades import CHUNK_BYTES, PACKAGE_BYTES_MAX, SERVICE
from holdfast.api.rpc.v1 import upgrades_pb2 as wire
from holdfast.system.network import downloads
from holdfast.system.packages import package_files
from holdfast.system.packages.package_files import ReleaseError, ReleaseManifest

SILENCE_S = 30.0
"""How long a web server may send nothing."""


class VerifiedPackage(NamedTuple):
    """A package file that has the checksum that the user gave."""

    path: Path
    sha256: str
    manifest: ReleaseManifest


def obtain(source: str, checksums: Collection[str], scratch: Path) -> VerifiedPackage:
    """Check a file, or a URL after its download to `scratch`. It must have one of the checksums."""
    path, shown = Path(source), source
    if "://" in source:
        path, shown = scratch, _download_url(source, scratch)
    try:
        if path.stat().st_size > PACKAGE_BYTES_MAX or not path.is_file():
            raise ReleaseError(f"{shown} is not a file of at most 1 GiB")
        if (sha256 := _checksum(path)) not in checksums:
            raise ReleaseError(f"{shown} does not match --sha256: its checksum is {sha256}")
        return VerifiedPackage(path, sha256, package_files.read(path, shown))
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {shown}: {error.strerror}") from None
    except ReleaseError as error:
        raise ApiError(Reason.BAD_REQUEST, str(error)) from None


def _download_url(url: str, target: Path) -> str:
    """Download a URL, and return it without the query, which may hold a secret."""
    shown = "the URL"
    try:
        parts = urllib.parse.urlsplit(url)
        if parts.scheme not in ("http", "https") or parts.username is not None:
            raise ValueError("it must start with https:// or http://, and have no user name")
        shown = parts._replace(query="", fragment="").geturl()
        with target.open("wb") as file:
            downloads.download(url, file, PACKAGE_BYTES_MAX + 1, silence_s=SILENCE_S)
    except (downloads.DownloadError, OSError, ValueError) as error:
        cause = getattr(error, "strerror", None) or error
        raise ApiError(Reason.BAD_REQUEST, f"cannot download {shown}: {cause}") from None
    return shown


async def upload(client: Client, package: VerifiedPackage) -> None:
    """Store a package on the one control node that the client knows, unless it has it already."""
    method, read = f"/{SERVICE}/UploadPackage", wire.UploadPackageReply.FromString
    chunk = wire.PackageChunk(sha256=package.sha256, size_bytes=package.path.stat().st_size)
    with package.path.open("rb") as file:
        while (offset := (await client.unary(method, chunk, read)).offset) < chunk.size_bytes:
            file.seek(offset)
            chunk.offset, chunk.data = offset, file.read(CHUNK_BYTES)
            if not chunk.data:
                raise ApiError(Reason.CONFLICT, f"{package.path} has changed during the upload")


async def fetch(control_nodes: Iterable[Endpoint], sha256: str, target: Path) -> None:
    """Save a package from the first control node that delivers it intact. Also raises OSError."""
    method, cause, reason = f"/{SERVICE}/DownloadPackage", "there is none", Reason.NOT_FOUND
    for endpoint in control_nodes:
        try:
            async with Client.connect(endpoint) as client:
                with target.open("wb") as file:
                    while file.tell() <= PACKAGE_BYTES_MAX:
                        request = wire.DownloadPackageRequest(sha256=sha256, offset=file.tell())
                        chunk = await client.unary(method, request, wire.PackageChunk.FromString)
                        if not file.write(chunk.data) or file.tell() >= chunk.size_bytes:
                            break
        except ApiError as error:
            cause = error.message
            if error.reason is not Reason.NOT_FOUND:
                reason = error.reason  # Another try may help.
            continue
        if _checksum(target) == sha256:
            return
        cause = "its copy has another checksum"
    message = (
        f"no control node delivered the package ({cause}): run `holdfast upgrade` with it again"
    )
    raise ApiError(reason, message)


def _checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
