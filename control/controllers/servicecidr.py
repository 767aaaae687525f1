"""The ServiceCIDR controller: manages the finalizer that protects a range in use.

A deleted ServiceCIDR remains while a Service has an address that no other ServiceCIDR contains. The
registry allocates addresses without this controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import stable_addresses
from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.rules.addresses import CIDRS, IN_USE_FINALIZER
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.addresses import cidrs
from holdfast.control.registry.addresses.ranges import is_host_address

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate


class ServiceCidrController:
    """Protects ServiceCIDRs that are in use. A key names a ServiceCIDR."""

    name = "service-cidr-controller"
    interval_s = 1.0  # a reconcile may read every Service

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            CIDRS: _unsettled_keys,
            "services": _unsettled_keys,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Finalize a deleted ServiceCIDR, or report the Service that blocks its deletion.

        A ServiceCIDR that is not being deleted gets its finalizer back if it has lost it.
        """
        entry = view.get(CIDRS, "", key.name)
        if entry is None or _is_settled(entry):
            return NOTHING
        if not entry.message.metadata.HasField("deletionTimestamp"):
            return updates.add_finalizer(entry, IN_USE_FINALIZER)
        blocking_service = _blocking_service(view, entry)
        if not blocking_service:
            return updates.remove_finalizer(entry, IN_USE_FINALIZER)

        def set_terminating(copy: Any) -> None:
            message = (
                f"the Service {blocking_service} has an address that no other ServiceCIDR holds"
            )
            set_condition(copy.status.conditions, "Ready", "False", now, "Terminating", message)

        return updates.update_object(entry, set_terminating, "status")


def _blocking_service(view: ClusterView, entry: CacheEntry) -> str:
    networks, others = cidrs.networks_of(entry), cidrs.active_networks(view.list(CIDRS))
    for service in view.list("services"):
        for address in stable_addresses.service_ips(service.message):
            if any(is_host_address(network, address) for network in networks) and not any(
                is_host_address(other, address) for other in others
            ):
                return f"{service.key.namespace}/{service.key.name}"
    return ""


def _is_settled(entry: CacheEntry) -> bool:
    """Return whether a ServiceCIDR needs no work: it has its finalizer and is not being deleted."""
    meta = entry.message.metadata
    return IN_USE_FINALIZER in meta.finalizers and not meta.HasField("deletionTimestamp")


def _unsettled_keys(view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the keys of the ServiceCIDRs that lack their finalizer or are being deleted."""
    return [updates.key_of(entry) for entry in view.list(CIDRS) if not _is_settled(entry)]


REGISTRATION = ControllerRegistration(
    create=lambda _: ServiceCidrController(), runs_in_plan=True, order=220
)
