"""The IPAddress controller: publishes an IPAddress object for each cluster IP of every Service.

The objects only mirror the allocations. The registry allocates addresses without them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects import dns_service, stable_addresses
from holdfast.api.objects.rules.addresses import ADDRESSES, ALLOCATOR, MANAGED_BY, is_managed
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.addresses.services import DNS_OWNER, SERVICE_IPS
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate

_FAMILY_LABEL = "ipaddress.kubernetes.io/ip-family"


class IpAddressController:
    """Creates and deletes IPAddress objects. The name in a key is an IP address."""

    name = "ipaddress-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            "services": _service_changed,
            ADDRESSES: own_key,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Create a missing IPAddress, or delete an outdated one that this controller created."""
        entry, wanted = view.get(ADDRESSES, "", key.name), _desired_object(view, key.name)
        if entry is None:
            create = Intent(IntentVerb.CREATE, ADDRESSES, "", key.name, wanted)
            return NOTHING if wanted is None else Decision([WriteAction(create)])
        existing = entry.message
        if not is_managed(existing) or (wanted is not None and wanted.spec == existing.spec):
            return NOTHING
        return Decision([WriteAction(Intent.deletion_of(entry))])


def _desired_object(view: ClusterView, address: str) -> networking.IPAddress | None:
    """Return the IPAddress for an address, or None if no Service has been allocated it.

    The registry records each allocation as an internal row under `SERVICE_IPS`, whose value is the
    owner in the form "resource namespace/name".
    """
    allocation = view.get(SERVICE_IPS, "", address)
    recorded = allocation.data.decode() if allocation else ""
    if recorded == DNS_OWNER:
        service = view.get("services", *dns_service.KEY)
        if service is not None and service.message.spec.clusterIP == address:
            recorded = f"services {dns_service.NAMESPACE}/{dns_service.NAME}"
    resource, _, owner = recorded.partition(" ")
    if resource != "services":
        return None
    ip_address = networking.IPAddress()
    ip_address.metadata.name = address
    ip_address.metadata.labels.update(
        {MANAGED_BY: ALLOCATOR, _FAMILY_LABEL: ip_families.family_of(address)}
    )
    parent = ip_address.spec.parentRef
    parent.resource = resource
    parent.namespace, parent.name = owner.split("/")
    return ip_address


def _service_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    services = (entry.message for entry in (update.old, update.new) if entry)
    addresses = (ip for service in services for ip in stable_addresses.service_ips(service))
    return [ReconcileKey("", address) for address in addresses if address]


REGISTRATION = ControllerRegistration(
    create=lambda _: IpAddressController(), runs_in_plan=False, order=210
)
