"""The strategy of Services, whose addresses are allocated from the cluster's ranges.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import partial
from ipaddress import ip_address
from typing import Any

from holdfast.api.core.v1.core_pb2 import Service
from holdfast.api.errors import Cause, invalid
from holdfast.api.objects import external_ips, host_ports, load_balancer_pool, template_namespaces
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules import services as rules
from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.api.objects.rules.endpoints import validate_ip
from holdfast.control.registry.addresses import cidrs, services
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.port_owners import first_owned, grantees, node_addresses, ports_of
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite
from holdfast.system.network import ip_families

LOAD_BALANCER = "LoadBalancer"


class ServiceStrategy(Strategy):
    """Allocates a Service's addresses, cleans up after a type change, and validates its status."""

    has_addresses = True

    def before_update(self, new: Any, old: Any) -> None:
        """Clear the fields and status that the Service's new type cannot have.

        A field that the update itself changes is kept, so that validation rejects it.
        """
        super().before_update(new, old)
        services.carry_cluster_ips(new.spec, old.spec)
        if new.spec.type == services.EXTERNAL_NAME:
            _drop_carried(new, old, "ipFamilies", "ipFamilyPolicy")
        if not external_ips.is_externally_accessible(new):
            _drop_carried(new, old, "externalTrafficPolicy")
        if not rules.needs_health_check(new):
            _drop_carried(new, old, "healthCheckNodePort")
        if new.spec.type == LOAD_BALANCER:
            return
        new.status.ClearField("loadBalancer")
        for index, condition in enumerate(new.status.conditions):
            if condition.type == load_balancer_pool.FROM_POOL:
                del new.status.conditions[index]
                break
        if old.spec.type == LOAD_BALANCER:
            _drop_carried(new, old, "allocateLoadBalancerNodePorts", "loadBalancerClass")

    def default_status(self, new: Any) -> None:
        rules.default_status(new)

    def validate_status(self, new: Any, _old: Any, _context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        rules.validate_status(new, errors)
        return errors

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        # This check is not in `admit`, which is skipped for a Service that is being deleted.
        # Such a Service's traffic is still forwarded.
        _check_external_ips(new, old, context)
        _check_external_ports(new, old, context)
        _check_granted_ports(new, old, context)
        _check_host_ports(new, old, context)
        return services.allocate(new, old, context)

    def release(self, old: Any, context: RequestContext) -> list[StoreWrite]:
        return services.release(old, context)


def _check_external_ips(new: Any, old: Any, context: RequestContext) -> None:
    """Raise ApiError Invalid if the write adds an external IP that is not allowed.

    A Service keeps the addresses that it has, even if the allowed ranges change.
    """
    if not new.spec.externalIPs:
        return
    existing = set() if old is None else set(old.spec.externalIPs)
    entry = context.view.get("namespaces", "", load_balancer_pool.NAMESPACE)
    allowed = entry.message.metadata.annotations.get(external_ips.ANNOTATION, "") if entry else ""
    cluster_networks = [*context.ranges.pod_ranges, *context.ranges.service_ranges]
    for cidr in context.view.list(CIDRS):
        cluster_networks += cidrs.networks_of(cidr)
    errors = FieldErrors()
    for index, text in enumerate(new.spec.externalIPs):
        if text in existing:
            continue
        path = f"spec.externalIPs[{index}]"
        validate_ip(text, path, errors)
        if not errors and (
            detail := external_ips.rejection_reason(ip_address(text), allowed, cluster_networks)
        ):
            errors.forbidden(path, detail)
        if errors:
            raise invalid("Service", new.metadata.name, errors)


def _check_external_ports(new: Service, old: Service | None, context: RequestContext) -> None:
    """Raise ApiError Invalid if the write takes a port of an external IP from another namespace."""
    view, namespace = context.view, new.metadata.namespace
    if not new.spec.externalIPs or template_namespaces.target_namespace(view, namespace):
        return
    for index, text in enumerate(new.spec.externalIPs):
        added = _ports(new) - (_ports(old) if old and text in old.spec.externalIPs else set())
        for other in view.by_index("services", external_ips.INDEX, ip_families.canonical(text)):
            if other.key.namespace == namespace or template_namespaces.is_template(
                view, *other.key
            ):
                continue
            if taken := added & _ports(other.message):
                errors = FieldErrors()
                detail = f"a Service of another namespace uses port {min(taken)[0]} of {text}"
                errors.forbidden(f"spec.externalIPs[{index}]", detail)
                raise invalid("Service", new.metadata.name, errors)


def _check_granted_ports(new: Service, old: Service | None, context: RequestContext) -> None:
    """Raise ApiError Invalid if an external IP takes another namespace's port of a node."""
    view, namespace = context.view, new.metadata.namespace
    if not new.spec.externalIPs or template_namespaces.target_namespace(view, namespace):
        return
    added = ports_of(new)
    if old is not None and {*new.spec.externalIPs} <= {*old.spec.externalIPs}:
        added -= ports_of(old)
    obstacle = first_owned(added, grantees(view, but=namespace))
    addresses = map(ip_families.canonical, new.spec.externalIPs)
    if obstacle and not node_addresses(view).isdisjoint(addresses):
        errors = FieldErrors()
        errors.forbidden("spec.externalIPs", f"on the address of a node, {obstacle}")
        raise invalid("Service", new.metadata.name, errors)


def _ports(service: Service) -> set[tuple[int, str]]:
    return {(port.port, port.protocol) for port in service.spec.ports}


def _check_host_ports(new: Any, old: Any, context: RequestContext) -> None:
    """Raise ApiError Invalid if the write makes a Service take a host port that it may not have.

    Netproxy would forward a new port at once, before a controller could withdraw the addresses.
    """
    if old is None or not host_ports.uses_host_ports(old):
        return
    existing = _ports(old)
    added = [port for port in new.spec.ports if (port.port, port.protocol) not in existing]
    if not added:
        return
    entry = context.view.get("namespaces", "", load_balancer_pool.NAMESPACE)
    settings = entry.message if entry else None
    holders = partial(context.view.by_index, "services", host_ports.INDEX)
    if obstacle := host_ports.obstacle_to_adding(old, added, settings, holders):
        errors = FieldErrors()
        errors.forbidden("spec.ports", f"the Service has the nodes' addresses, and {obstacle}")
        raise invalid("Service", new.metadata.name, errors)


def _drop_carried(new: Any, old: Any, *fields: str) -> None:
    """Clear each field that the update leaves unchanged. Changed ones go on to validation."""
    for field in fields:
        if getattr(new.spec, field) == getattr(old.spec, field):
            new.spec.ClearField(field)


STRATEGIES = {"services": ServiceStrategy()}
