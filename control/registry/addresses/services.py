"""Allocates the cluster IPs and the node ports of a Service.

A Service keeps its primary IP for as long as it exists; only a change to type ExternalName releases
it. A change of its `ipFamilyPolicy` adds or releases the IP of the other family. As in Kubernetes'
Service storage, values that an update leaves empty are carried over. The stable address of a
headless Service comes from the same ranges, and stays for as long as the Service asks for one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, invalid
from holdfast.api.objects import stable_addresses
from holdfast.api.objects.dns_service import is_dns_service
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules.services import cluster_ip_path, needs_health_check
from holdfast.api.values import names
from holdfast.control.registry.addresses import cidrs, families
from holdfast.control.registry.addresses.pools import AllocationPool
from holdfast.control.registry.addresses.ranges import (
    AddressRanges,
    host_count,
    is_host_address,
    static_addresses,
)
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.store.commands import ATOMIC_WRITES_MAX, StoreWrite
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service

SERVICE_IPS = "~serviceips"
"""The internal resource whose store keys record the allocated cluster IPs."""
NODE_PORTS = "~nodeports"
"""The internal resource whose store keys record the allocated node ports."""
DNS_OWNER = "the cluster DNS"
"""The owner that is recorded for the cluster DNS address, whether or not "kube-dns" has it.

The address stays reserved while that Service is absent. Control nodes of earlier releases cannot
lead if they find another owner.
"""
HEADLESS = "None"
EXTERNAL_NAME = "ExternalName"
ALLOCATIONS_MAX = ATOMIC_WRITES_MAX - 1
"""How many addresses and node ports fit into one commit with their Service."""
_FAMILIES_MAX = 2
_WITH_NODE_PORTS = ("NodePort", "LoadBalancer")


def ip_pool(ranges: AddressRanges, network: ip_families.IpRange | None = None) -> AllocationPool:
    """Return the pool of the primary Service range or of `network`.

    Only the pool's `choose` method depends on the range. Any pool can look up, take and free any
    address.
    """
    network = network or ranges.services
    base = network.network_address + 1
    return AllocationPool(
        SERVICE_IPS,
        host_count(network),
        lambda number: str(base + number),
        static_addresses(network),
    )


def port_pool(ranges: AddressRanges) -> AllocationPool:
    """Return the pool of all node ports."""
    low, high = ranges.node_ports
    size = high - low + 1
    return AllocationPool(
        NODE_PORTS, size, lambda number: str(low + number), ranges.static_node_ports
    )


def allocate(new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
    """Fill in the cluster IPs and node ports of a new (`old` is None) or updated Service.

    Returns the writes that allocate and release them. Raises ApiError Invalid naming the field, or
    ServiceUnavailable if a range is full.
    """
    owner = _owner(new)
    writes = _allocate_ips(new, old, context, owner)
    writes += _allocate_stable_addresses(new, old, context)
    writes += _allocate_ports(new, old, context, owner)
    writes += _allocate_health_port(new, old, context, owner)
    # They share the Service's commit, and so will the writes that release them at its deletion.
    has_grown = old is None or _count_held(new) > _count_held(old)
    if max(len(writes), _count_held(new) * has_grown) > ALLOCATIONS_MAX:
        limit = f"at most {ALLOCATIONS_MAX} node ports and cluster IPs"
        raise _invalid(new, "spec.ports", f"a Service may have, and change at once, {limit}")
    return writes


def writes_max(new: Service | None, old: Service | None) -> int:
    """Return the most writes that `allocate` or `release` can return for a change of a Service."""
    wanted = 0 if new is None else _FAMILIES_MAX
    if new is not None and new.spec.type in _WITH_NODE_PORTS:
        wanted += len(new.spec.ports) + needs_health_check(new)
    return wanted + (0 if old is None else _count_held(old))


def _count_held(service: Service) -> int:
    """Return the number of a Service's allocated addresses and node ports."""
    addresses = {*service.spec.clusterIPs, *stable_addresses.allocated(service)} - {HEADLESS}
    return len(addresses) + len({*_node_ports(service), service.spec.healthCheckNodePort} - {0})


def release(old: Any, context: RequestContext) -> list[StoreWrite]:
    """Return the writes that release the cluster IPs and node ports of a deleted Service."""
    writes = _free_ips(old, (), context) + _free_stable_addresses(old, (), context)
    health = [old.spec.healthCheckNodePort] if old.spec.healthCheckNodePort else []
    return writes + _free_ports(dict.fromkeys([*_node_ports(old), *health]), context)


def carry_cluster_ips(spec: Any, old: Any) -> None:
    """Keep the cluster IPs that an update leaves empty. This must precede defaulting.

    `spec` and `old` are the new and the old ServiceSpec.
    """
    if EXTERNAL_NAME in (spec.type, old.type) or not old.clusterIP:
        return
    spec.clusterIP = spec.clusterIP or old.clusterIP
    if not spec.clusterIPs and spec.clusterIP == old.clusterIP:
        spec.clusterIPs[:] = old.clusterIPs


def _owner(service: Service) -> str:
    return f"services {service.metadata.namespace}/{service.metadata.name}"


def _free_ips(old: Any, kept_ips: Iterable[str], context: RequestContext) -> list[StoreWrite]:
    """Return writes that release a Service's IPs, except `kept_ips` and the DNS address."""
    pool, skipped = ip_pool(context.ranges), (*kept_ips, HEADLESS, context.ranges.dns_ip)
    addresses = [] if old is None else old.spec.clusterIPs
    return [write for ip in addresses if ip not in skipped for write in pool.free(context, ip)]


def _allocate_ips(new: Any, old: Any, context: RequestContext, owner: str) -> list[StoreWrite]:
    spec = new.spec
    if spec.type == EXTERNAL_NAME:
        if spec.clusterIP and (old is None or spec.clusterIP != old.spec.clusterIP):
            raise _invalid(new, "spec.clusterIP", "may not be set when type is ExternalName")
        spec.ClearField("clusterIP")
        spec.ClearField("clusterIPs")
        return _free_ips(old, (), context)
    old_spec = None if old is None or old.spec.type == EXTERNAL_NAME else old.spec
    spec.clusterIP = _canonical(spec.clusterIP)
    spec.clusterIPs[:] = [_canonical(address) for address in spec.clusterIPs]
    if old_spec is not None and old_spec.clusterIP not in ("", spec.clusterIP):
        raise _invalid(new, "spec.clusterIP", "field is immutable: a service keeps its address")
    errors = FieldErrors()
    families.resolve(spec, old_spec, context.ranges.families, errors)
    if errors:
        raise invalid("Service", new.metadata.name, errors)
    if spec.clusterIP == HEADLESS:
        return []
    writes = []
    for index, family in enumerate(spec.ipFamilies):
        if index == len(spec.clusterIPs):
            spec.clusterIPs.append(address := _choose_ip(context, family))
            writes.append(ip_pool(context.ranges).take(context, address, owner))
        elif old_spec is None or spec.clusterIPs[index] not in old_spec.clusterIPs:
            writes += _take_named_ip(new, index, context, owner)
    spec.clusterIP = spec.clusterIPs[0]
    return writes + _free_ips(old, spec.clusterIPs, context)


def _allocate_stable_addresses(
    new: Service, old: Service | None, context: RequestContext
) -> list[StoreWrite]:
    """Keep, allocate or release the stable addresses, and overwrite the annotation that has them.

    A Service without an address gets the one in that annotation if it is free, as in a restore.
    """
    spec, annotations = new.spec, new.metadata.annotations
    preferred = stable_addresses.allocated(new)
    annotations.pop(stable_addresses.ALLOCATED_ANNOTATION, None)
    if not (stable_addresses.is_requested(new) and spec.clusterIP == HEADLESS and spec.selector):
        return _free_stable_addresses(old, (), context)
    held = {ip_families.family_of(address): address for address in _held_addresses(old, context)}
    addresses, writes = [], []
    for family in spec.ipFamilies:
        address = held.get(family)
        if address is None:
            free = (text for text in map(_canonical, preferred) if _is_free(text, family, context))
            address = next(free, "") or _choose_ip(context, family)
            writes.append(ip_pool(context.ranges).take(context, address, _owner(new)))
        addresses.append(address)
    annotations[stable_addresses.ALLOCATED_ANNOTATION] = ",".join(addresses)
    return writes + _free_stable_addresses(old, addresses, context)


def _held_addresses(service: Service | None, context: RequestContext) -> list[str]:
    """Return the stable addresses that are recorded for a stored Service.

    The annotation alone proves nothing, because an earlier release stored any text in it.
    """
    if service is None:
        return []
    pool, listed = ip_pool(context.ranges), stable_addresses.allocated(service)
    return [address for address in listed if pool.owner(context, address) == _owner(service)]


def _free_stable_addresses(
    old: Service | None, kept: Container[str], context: RequestContext
) -> list[StoreWrite]:
    released = (address for address in _held_addresses(old, context) if address not in kept)
    return [
        write for address in released for write in ip_pool(context.ranges).free(context, address)
    ]


def _is_free(text: str, family: str, context: RequestContext) -> bool:
    """Return whether a text is an address of this family that any Service may get."""
    if names.unmapped_ip(text) or text in (context.ranges.dns_ip, context.ranges.first_service_ip):
        return False
    pool, networks = ip_pool(context.ranges), cidrs.allocatable_ranges(context, family)
    is_taken = pool.owner(context, text) or pool.key(text) in context.reserved
    return not is_taken and any(is_host_address(network, text) for network in networks)


def _canonical(text: str) -> str:
    """Return an address in canonical form. Invalid text is left for validation to report."""
    problem = names.unmapped_ip(text)
    return text if problem else ip_families.canonical(text)


def _choose_ip(context: RequestContext, family: str) -> str:
    allocatable = cidrs.allocatable_ranges(context, family)
    pools = (ip_pool(context.ranges, network) for network in allocatable)
    return _choose(pools, context, "service range", _format_ranges(allocatable))


def _format_ranges(allocatable: Iterable[ip_families.IpRange]) -> str:
    return " and ".join(map(str, allocatable))


def _take_named_ip(new: Any, index: int, context: RequestContext, owner: str) -> list[StoreWrite]:
    """Return the writes that allocate a cluster IP that the Service explicitly requests."""
    address, pool = new.spec.clusterIPs[index], ip_pool(context.ranges)
    if address == context.ranges.dns_ip and is_dns_service(new):
        return [] if pool.owner(context, address) else [pool.take(context, address, DNS_OWNER)]
    allocatable = cidrs.allocatable_ranges(context, ip_families.family_of(address))
    in_range = any(is_host_address(network, address) for network in allocatable)
    # The "kubernetes" Service must be recreatable, whatever has happened to the ServiceCIDRs.
    if not in_range and address != context.ranges.first_service_ip:
        message = (
            f'"{address}" is not in the valid range, the service range '
            f"{_format_ranges(allocatable)}"
        )
        raise _invalid(new, cluster_ip_path(index), message)
    if taken_by := pool.other_owner(context, address, owner):
        raise _invalid(new, cluster_ip_path(index), f"{address} is already allocated to {taken_by}")
    return [pool.take(context, address, owner)]


def _allocate_ports(new: Any, old: Any, context: RequestContext, owner: str) -> list[StoreWrite]:
    old_ports = dict.fromkeys(_node_ports(old))
    if new.spec.type not in _WITH_NODE_PORTS:
        _drop_carried_ports(new, old)
        return _free_ports(old_ports, context)
    automatic = _gets_node_ports(new)
    if automatic and old is not None and _gets_node_ports(old):
        _carry_ports(new, old)
    pool = port_pool(context.ranges)
    new_ports = dict.fromkeys(_node_ports(new))
    requested = [number for number in new_ports if number not in old_ports]
    writes = [_take_requested_port(new, old, number, context, owner) for number in requested]
    for port in new.spec.ports:
        if old is None and automatic and not port.nodePort:
            port.nodePort = _shared_port(port, new)
        if not port.nodePort and automatic:
            chosen = _choose_port(context)
            port.nodePort = int(chosen)
            new_ports[port.nodePort] = None
            writes.append(pool.take(context, chosen, owner))
    return writes + _free_ports((port for port in old_ports if port not in new_ports), context)


def _allocate_health_port(
    new: Any, old: Any, context: RequestContext, owner: str
) -> list[StoreWrite]:
    """Allocate, keep or release the health check node port, depending on whether it is needed."""
    old_port = old.spec.healthCheckNodePort if old is not None else 0
    if not needs_health_check(new):
        return _free_ports([old_port], context) if old_port else []
    spec = new.spec
    if old_port:
        spec.healthCheckNodePort = spec.healthCheckNodePort or old_port
        return []
    if spec.healthCheckNodePort:
        field = "spec.healthCheckNodePort"
        number = spec.healthCheckNodePort
        if number in (*_node_ports(new), *_node_ports(old)):
            raise _invalid(new, field, f"port {number} is already allocated to {owner}")
        return [_take_port(new, number, field, context, owner)]
    chosen = _choose_port(context)
    spec.healthCheckNodePort = int(chosen)
    return [port_pool(context.ranges).take(context, chosen, owner)]


def _choose_port(context: RequestContext) -> str:
    low, high = context.ranges.node_ports
    pool = port_pool(context.ranges)
    return _choose([pool], context, "range of node ports", f"{low}-{high}")


def _gets_node_ports(service: Any) -> bool:
    """Return whether node ports are allocated automatically. A load balancer can opt out."""
    spec = service.spec
    if spec.type == "LoadBalancer" and spec.HasField("allocateLoadBalancerNodePorts"):
        return bool(spec.allocateLoadBalancerNodePorts)
    return spec.type in _WITH_NODE_PORTS


def _take_requested_port(
    new: Any, old: Any, number: int, context: RequestContext, owner: str
) -> StoreWrite:
    """Return the write that allocates a node port that the Service explicitly requests."""
    index = next(i for i, port in enumerate(new.spec.ports) if port.nodePort == number)
    field = f"spec.ports[{index}].nodePort"
    if old is not None and number == old.spec.healthCheckNodePort:
        raise _invalid(new, field, f"port {number} is already allocated to {owner}")
    return _take_port(new, number, field, context, owner)


def _take_port(
    new: Any, number: int, field: str, context: RequestContext, owner: str
) -> StoreWrite:
    low, high = context.ranges.node_ports
    if not low <= number <= high:
        raise _invalid(
            new, field, f"{number}: provided port is not in the valid range, {low}-{high}"
        )
    pool = port_pool(context.ranges)
    taken_by = pool.other_owner(context, str(number), owner)
    if taken_by:
        raise _invalid(new, field, f"{number}: provided port is already allocated to {taken_by}")
    return pool.take(context, str(number), owner)


def _node_ports(service: Any) -> Iterable[int]:
    """Return the node ports that are set in a Service's `spec.ports`."""
    if service is None:
        return []
    return [port.nodePort for port in service.spec.ports if port.nodePort]


def _shared_port(port: Any, service: Any) -> int:
    """Return the node port of the same port number with another protocol (as for DNS), or 0."""
    others = (other.nodePort for other in service.spec.ports if other.port == port.port)
    return next(filter(None, others), 0)


def _carry_ports(new: Any, old: Any) -> None:
    """Fill in each node port that an update leaves empty from the old port with the same name."""
    requested = dict.fromkeys(_node_ports(new))
    old_ports = {port.name: port.nodePort for port in old.spec.ports}
    for port in new.spec.ports:
        old_port = old_ports.get(port.name, 0)
        if not port.nodePort and old_port and old_port not in requested:
            port.nodePort = old_port


def _drop_carried_ports(new: Any, old: Any) -> None:
    """Clear the node ports left over from `old` in a Service whose new type has no node ports."""
    old_ports = dict.fromkeys(_node_ports(old))
    for port in new.spec.ports:
        if port.nodePort in old_ports:
            port.ClearField("nodePort")


def _free_ports(ports: Iterable[int], context: RequestContext) -> list[StoreWrite]:
    pool = port_pool(context.ranges)
    return [write for port in ports for write in pool.free(context, str(port))]


def _choose(
    pools: Iterable[AllocationPool], context: RequestContext, description: str, bounds: str
) -> str:
    for pool in pools:
        if chosen := pool.choose(context):
            return chosen
    raise ApiError(Reason.UNAVAILABLE, f"the {description} {bounds} is full")


def _invalid(service: Any, field: str, message: str) -> ApiError:
    cause = Cause(CauseReason.INVALID, field, message)
    return invalid("Service", service.metadata.name, [cause])
