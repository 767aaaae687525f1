"""The files and options with which HAProxy verifies the certificates of clients and backends.

A file is named after its content, and HAProxy reads it only at a start or reload.

Each ClientValidation of a port has its own socket that terminates TLS, with its own crt-list. A
number identifies such a terminator. That of a port's other hosts is the port itself. Separate
sockets are needed because the hosts of one share TLS sessions, so that one host's verification
would count for another.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.routing.keys import validation_id
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import BackendTls, ClientValidation, RoutingItem

FOLDER = "trust"
_PORTS = 100_000


class TrustFile(NamedTuple):
    """A CA bundle, a revocation list, or the gateway's own client certificate."""

    keyword: str
    """The option of a bind or server line that takes it."""
    path: str
    content: bytes

    @property
    def option(self) -> str:
        """Return the words for a bind or server line."""
        return f" {self.keyword} {self.path}"


SYSTEM_CAS = TrustFile("ca-file", "@system-ca", b"")


def item_files(item: RoutingItem) -> list[TrustFile]:
    """Return the files that an item needs."""
    if item.tls_host.HasField("client_validation"):
        return _validation_files(item.tls_host.client_validation)
    reference = item.backend.reference
    return _backend_files(reference.tls) if reference.HasField("tls") else []


def terminator(port: int, validation: str) -> int:
    """Return the terminator for a validation's ID, or for "". tls.lua computes it too."""
    return int(validation or 0) * _PORTS + port


def port_of(number: int) -> int:
    """Return the port of a terminator."""
    return number % _PORTS


def bind_options(validation: ClientValidation) -> str:
    """Return the options of a terminator. A resumed session would skip the verification."""
    is_optional = validation.mode == validation.INSECURE_FALLBACK
    mode = "optional ca-ignore-err all crt-ignore-err all" if is_optional else "required"
    files = "".join(file.option for file in _validation_files(validation))
    return f" name v{validation_id(validation)} no-tls-tickets verify {mode}{files}"


def has_other_names(tls: BackendTls) -> bool:
    """Return whether a backend may prove a name other than the server name."""
    return bool(tls.uris) or any(name != tls.hostname for name in tls.dns_names)


def name_option(server_name: str) -> str:
    """Return the option with which a server is sent a name in the handshake. Raises ValueError."""
    if names.subdomain(server_name):
        raise ValueError(f"{server_name!r} is not a server name")
    return f" sni str({server_name})"


def server_options(tls: BackendTls) -> str:
    """Return the options of a backend's servers. Raises ValueError."""
    # backend_names.py needs the chain, which a resumed session lacks.
    mode = "none no-ssl-reuse" if has_other_names(tls) else "required"
    files = "".join(file.option for file in _backend_files(tls))
    return f" ssl{name_option(tls.hostname)} verify {mode}{files}"


def _file(keyword: str, content: bytes) -> TrustFile:
    return TrustFile(keyword, f"{FOLDER}/{hashlib.sha256(content).hexdigest()}.{keyword}", content)


def _validation_files(validation: ClientValidation) -> list[TrustFile]:
    files = [_file("ca-file", validation.ca_pem)]
    return [*files, _file("crl-file", validation.crl_pem)] if validation.crl_pem else files


def _backend_files(tls: BackendTls) -> list[TrustFile]:
    files = [SYSTEM_CAS if tls.system_cas else _file("ca-file", tls.ca_pem)]
    if tls.HasField("client_certificate"):
        pair = tls.client_certificate
        files.append(_file("crt", pair.chain_pem + b"\n" + pair.key_pem))
    return files
