"""The keys of the routing table's items that more than one component refers to.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

    from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, ClientValidation, RoutingItem

STANDBY_KEY = "standby"
"""The key of an item without a value, which keeps a gateway without frontends from retiring.

The table has it while any Service has `SERVICE_LABEL`, because the node agent would then start the
gateway again at once.
"""
SETTINGS_KEY = "settings"
"""The key of the GatewaySettings, which the table has unless all of them are the defaults."""


def validation_id(validation: ClientValidation) -> str:
    """Return decimal digits that identify a way to verify clients."""
    data = validation.SerializeToString(deterministic=True)
    return str(int.from_bytes(hashlib.blake2b(data, digest_size=16).digest()))


def backend_key(reference: BackendReference) -> str:
    """Return the key of the ServiceBackend that a reference names."""
    key = f"backend/{reference.namespace}/{reference.service}/{reference.port}/{reference.protocol}"
    if reference.HasField("tls"):
        tls = reference.tls.SerializeToString(deterministic=True)
        key += "/" + hashlib.blake2b(tls, digest_size=16).hexdigest()
    elif reference.server_name:
        key += f"/{reference.server_name}"
    return key


def backend_service(key: str) -> tuple[str, str]:
    """Return the namespace and the Service in a backend's key."""
    _, namespace, service, *_ = key.split("/")
    return namespace, service


def backend_references(item: RoutingItem) -> Iterator[BackendReference]:
    """Yield the valid references in a route or TLS host, including repeated ones."""
    weighted = list(item.tls_host.backends)
    for rule in item.route.rules:
        weighted += rule.backends
        yield from (mirror.backend for mirror in rule.mirrors if mirror.HasField("backend"))
        if rule.external_authentication.HasField("backend"):
            yield rule.external_authentication.backend
    yield from (backend.reference for backend in weighted if backend.HasField("reference"))
