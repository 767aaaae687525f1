"""The strategies of ServiceCIDRs, which add Service ranges, and IPAddresses, which reserve IPs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from ipaddress import ip_network
from typing import Any

from holdfast.api.errors import invalid
from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules.addresses import IN_USE_FINALIZER, is_managed
from holdfast.control.registry.addresses.cidrs import DEFAULT_NAME
from holdfast.control.registry.addresses.ranges import is_host_address, is_within, prefix_max
from holdfast.control.registry.addresses.services import ip_pool
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite
from holdfast.system.network.ip_families import SPECIAL_IPV6, IpRange, family_of

_SPECIAL = (
    *map(ip_network, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4")),
    *SPECIAL_IPV6,
)
"""The special-purpose ranges: "this network", loopback, link-local and multicast."""
_RESERVED = "an IPAddress"
"""The owner that is recorded for an IP that an IPAddress reserves."""


class CoreServiceCidrStrategy(Strategy):
    """Creates a ServiceCIDR as Ready and with its finalizer, because it is usable immediately."""

    def before_create(self, new: Any, context: RequestContext) -> None:
        super().before_create(new, context)
        set_condition(new.status.conditions, "Ready", "True", context.now, "Ready")
        if IN_USE_FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(IN_USE_FINALIZER)

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        errors = FieldErrors()
        for index in range(0 if old is None else len(old.spec.cidrs), len(new.spec.cidrs)):
            network = ip_network(new.spec.cidrs[index])
            problem = self.rejection(new.metadata.name, network, context)
            errors.rule(f"spec.cidrs[{index}]", str(network), problem)
        if errors:
            raise invalid("ServiceCIDR", new.metadata.name, errors)

    def rejection(self, name: str, network: IpRange, context: RequestContext) -> str:
        """Return why the ServiceCIDR `name` may not have a range, or "" if it may."""
        configured = context.ranges.service_ranges
        if family_of(network) not in context.ranges.families:
            return f"{family_of(network)} is not configured on this cluster"
        if network.prefixlen > prefix_max(network):
            return f"is too small: /{prefix_max(network)} at least"
        if is_within(network, configured):
            return ""
        if name == DEFAULT_NAME:
            return f'"{DEFAULT_NAME}" must be within {" or ".join(map(str, configured))}'
        if overlap := _find_overlap(network, context):
            return f"overlaps {overlap}"
        return ""


def _find_overlap(network: IpRange, context: RequestContext) -> str:
    """Describe the pod range, special range or node address that `network` overlaps.

    Return "" if there is none.
    """
    for other in (*context.ranges.pod_ranges, *_SPECIAL):
        if network.overlaps(other):
            return f"{other}, which is not for Services"
    for node in context.view.list("nodes"):
        if any(
            is_host_address(network, node_address.address)
            for node_address in node.message.status.addresses
        ):
            return f'the address of node "{node.key.name}"'
    return ""


class IpAddressStrategy(Strategy):
    """Reserves the IP of a user-created IPAddress, so that no Service can be allocated it.

    The reservation uses the same store key as a ClusterIP allocation.
    """

    has_addresses = True

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        if old is not None or is_managed(new):
            return []
        pool, address = ip_pool(context.ranges), new.metadata.name
        if taken_by := pool.other_owner(context, address, _RESERVED):
            errors = FieldErrors()
            errors.invalid("metadata.name", address, f"is already allocated to {taken_by}")
            raise invalid("IPAddress", address, errors)
        return [pool.take(context, address, _RESERVED)]

    def release(self, old: Any, context: RequestContext) -> list[StoreWrite]:
        return [] if is_managed(old) else ip_pool(context.ranges).free(context, old.metadata.name)


STRATEGIES = {
    "ipaddresses.networking.k8s.io": IpAddressStrategy(),
    "servicecidrs.networking.k8s.io": CoreServiceCidrStrategy(),
}
