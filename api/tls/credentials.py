"""The directory that holds a node's credentials for the control plane.

    ca.pem  tls.crt  tls.key  endpoints.json

The node agent writes it when it joins or renews its certificate, and netproxy on the same machine
reads it. The four files change atomically. Each is a symbolic link through `current`, which points
to a directory with a complete set, and only that one link is replaced. Directories have mode 0700
and files 0600. Reading needs only `ssl`, so that netproxy does not load the cryptography library.
"""

from __future__ import annotations

import shutil
import ssl
import zlib
from typing import TYPE_CHECKING

import orjson

from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

if TYPE_CHECKING:
    from pathlib import Path

CA = "ca.pem"
CERTIFICATE = "tls.crt"
KEY = "tls.key"
ENDPOINTS = "endpoints.json"

_CURRENT = "current"
_KEY_MISMATCH = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")
"""OpenSSL's reasons for a valid key that belongs to another certificate."""


def exist(directory: Path) -> bool:
    """Return whether the directory contains credentials, without validating them."""
    return (directory / CERTIFICATE).exists()


def are_complete(directory: Path) -> bool:
    """Return whether none of the files is missing or empty."""
    names = (CA, CERTIFICATE, KEY, ENDPOINTS)
    return not any(atomic_files.is_lost(directory / name) for name in names)


def load(directory: Path) -> Endpoint:
    """Read and validate the credentials.

    Raises ApiError: NotFound for a missing file, or BadRequest for a corrupt file or a key that
    does not match the certificate. The message names the file.
    """
    folder = _current_set(directory)
    endpoint = _read_set(folder, directory)
    _validate(folder, directory)
    return endpoint


def read(directory: Path) -> Endpoint:
    """Do the same as `load`, without the 3 ms that it takes to validate certificates and key."""
    return _read_set(_current_set(directory), directory)


def _current_set(directory: Path) -> Path:
    current_link = directory / _CURRENT
    return current_link.resolve() if current_link.exists() else directory


def _read_set(folder: Path, directory: Path) -> Endpoint:
    contents = {name: _read(folder / name) for name in (CA, CERTIFICATE, KEY, ENDPOINTS)}
    addresses = _addresses(contents[ENDPOINTS], directory / ENDPOINTS)
    cluster_id = str(orjson.loads(contents[ENDPOINTS]).get("clusterID", ""))
    return Endpoint(
        addresses, contents[CA], contents[CERTIFICATE], contents[KEY], cluster_id=cluster_id
    )


def save(directory: Path, endpoint: Endpoint) -> None:
    """Replace the credentials atomically and durably. Raises OSError."""
    from holdfast.api.tls import certificates

    assert endpoint.certificate_pem is not None, "credentials without a certificate"
    assert endpoint.key_pem is not None, "credentials without a key"
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    directory.chmod(0o700)
    serial = certificates.from_pem(endpoint.certificate_pem).x509.serial_number
    cluster = {"clusterID": endpoint.cluster_id} if endpoint.cluster_id else {}
    endpoints = orjson.dumps({"endpoints": list(endpoint.addresses), **cluster})
    # The name includes a checksum of the addresses: they can change while the certificate stays
    # the same, and the directory that `current` points to must never be modified.
    folder = directory / f"set-{serial:x}-{zlib.crc32(endpoints):08x}"
    if (directory / _CURRENT).resolve() == folder.resolve():
        return
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(mode=0o700)
    atomic_files.write(folder / CA, endpoint.ca_pem, Durability.OLD_OR_NEW)
    atomic_files.write(folder / CERTIFICATE, endpoint.certificate_pem, Durability.OLD_OR_NEW)
    atomic_files.write(folder / KEY, endpoint.key_pem, Durability.OLD_OR_NEW)
    atomic_files.write(folder / ENDPOINTS, endpoints, Durability.OLD_OR_NEW)
    atomic_files.sync(folder)  # before any link points to it
    _link(directory / _CURRENT, folder.name)
    for name in (CA, CERTIFICATE, KEY, ENDPOINTS):
        if not (directory / name).is_symlink():
            _link(directory / name, f"{_CURRENT}/{name}")
    atomic_files.sync(directory)
    for old in directory.glob("set-*"):
        if old != folder:
            shutil.rmtree(old, ignore_errors=True)


def proxies_socket(directory: Path) -> Path:
    """Return the path of the node agent's Unix socket.

    The network proxies on the same machine use it to report which changes they have applied.
    """
    return directory / "proxies.sock"


def write_private(path: Path, data: bytes) -> None:
    """Write a file atomically and durably, with mode 0600 from its creation."""
    atomic_files.write(path, data, Durability.NEW)


def _link(path: Path, target: str) -> None:
    with atomic_files.staging(path) as temporary:
        temporary.symlink_to(target)


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        raise ApiError(Reason.NOT_FOUND, f"{path} is missing: join the cluster again") from None
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {path}: {error.strerror}") from None


def _validate(folder: Path, directory: Path) -> None:
    """Raise ApiError unless TLS accepts the files in `folder`. Errors name them in `directory`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for name in (CA, CERTIFICATE):
        try:
            context.load_verify_locations(folder / name)
        except OSError:
            message = f"{directory / name} is not a certificate in PEM form"
            raise ApiError(Reason.BAD_REQUEST, message) from None
    try:
        # With a password, an encrypted key fails instead of prompting on the terminal.
        context.load_cert_chain(folder / CERTIFICATE, folder / KEY, password="")
    except OSError as error:
        problem = "is not a private key in PEM form"
        if getattr(error, "reason", None) in _KEY_MISMATCH:
            problem = f"is not the key of the certificate {directory / CERTIFICATE}"
        raise ApiError(Reason.BAD_REQUEST, f"{directory / KEY} {problem}") from None


def _addresses(text: bytes, path: Path) -> tuple[str, ...]:
    try:
        addresses = orjson.loads(text)["endpoints"]
    except (orjson.JSONDecodeError, TypeError, KeyError):
        addresses = None
    if (
        not isinstance(addresses, list)
        or not addresses
        or not all(isinstance(address, str) for address in addresses)
    ):
        raise ApiError(Reason.BAD_REQUEST, f'{path} does not hold {{"endpoints": ["host:port"]}}')
    return tuple(addresses)
