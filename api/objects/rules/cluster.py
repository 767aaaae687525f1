"""Defaulting and validation of Nodes, Namespaces, Leases and Events.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import (
    external_ips,
    gateway_settings,
    host_ports,
    load_balancer_pool,
    taints,
)
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.labels import GATEWAY_SWITCH_ANNOTATION
from holdfast.api.objects.pods.resources import parse_quantity
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.coordination.v1 import coordination_pb2 as coordination
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

NAMESPACE_LABEL = "kubernetes.io/metadata.name"
NAMESPACE_FINALIZER = "kubernetes"


def default_node(node: core.Node) -> None:
    """Default allocatable to the capacity, and `podCIDRs` and `podCIDR` to each other."""
    status = node.status
    for name, capacity in status.capacity.items():
        if name not in status.allocatable:
            status.allocatable.get_or_create(name).CopyFrom(capacity)
    if node.spec.podCIDR and not node.spec.podCIDRs:
        node.spec.podCIDRs.append(node.spec.podCIDR)
    elif node.spec.podCIDRs and not node.spec.podCIDR:
        node.spec.podCIDR = node.spec.podCIDRs[0]


def validate_node(node: core.Node, errors: FieldErrors) -> None:
    """Validate a Node's taints, pod CIDRs and resource quantities."""
    validate_taints(node.spec.taints, errors)
    for index, network in enumerate(node.spec.podCIDRs):
        errors.rule(f"spec.podCIDRs[{index}]", network, names.cidr(network))
    if len({":" in network for network in node.spec.podCIDRs}) < len(node.spec.podCIDRs):
        detail = "may specify no more than one CIDR for each IP family"
        errors.invalid("spec.podCIDRs", list(node.spec.podCIDRs), detail)
    if node.spec.podCIDRs and node.spec.podCIDRs[0] != node.spec.podCIDR:
        detail = "first value must match `podCIDR`"
        errors.invalid("spec.podCIDRs[0]", node.spec.podCIDRs[0], detail)
    _quantities(node.status.capacity, "status.capacity", errors)
    _quantities(node.status.allocatable, "status.allocatable", errors)


def validate_node_update(old: core.Node, new: core.Node, errors: FieldErrors) -> None:
    """Reject changes to the pod CIDRs and `providerID` once they are set."""
    if old.spec.podCIDR == new.spec.podCIDR != "" and old.spec.podCIDRs != new.spec.podCIDRs:
        errors.invalid("spec.podCIDRs", list(new.spec.podCIDRs), "may not change once set")
    for field in ("podCIDR", "providerID"):
        before, after = getattr(old.spec, field), getattr(new.spec, field)
        if before and before != after:
            errors.invalid(f"spec.{field}", after, "may not change once set")


def validate_taints(items: Iterable[core.Taint], errors: FieldErrors) -> None:
    """Report the field errors of `spec.taints`."""
    seen: set[tuple[str, str]] = set()
    for index, taint in enumerate(items):
        path = f"spec.taints[{index}]"
        errors.name(f"{path}.key", taint.key, names.qualified(taint.key))
        errors.rule(f"{path}.value", taint.value, names.label_value(taint.value))
        errors.one_of(f"{path}.effect", taint.effect, taints.EFFECTS)
        if (taint.key, taint.effect) in seen:
            errors.duplicate(path, taints.format_taint(taint))
        seen.add((taint.key, taint.effect))


def _quantities(values: Mapping[str, meta.Quantity], path: str, errors: FieldErrors) -> None:
    for name, value in values.items():
        parse_quantity(value.string, f"{path}[{name}]", errors)


def default_namespace(namespace: core.Namespace) -> None:
    """Add the name label, the Active phase, and the finalizer that waits until it is empty."""
    meta_ = namespace.metadata
    if meta_.name and meta_.labels.get(NAMESPACE_LABEL) != meta_.name:
        meta_.labels[NAMESPACE_LABEL] = meta_.name
    if not namespace.status.phase:
        namespace.status.phase = "Active"
    active = namespace.status.phase == "Active" and not meta_.HasField("deletionTimestamp")
    if active and NAMESPACE_FINALIZER not in namespace.spec.finalizers:
        namespace.spec.finalizers.append(NAMESPACE_FINALIZER)


def validate_namespace(namespace: core.Namespace, errors: FieldErrors) -> None:
    """Validate the annotations that hold cluster settings, which only kube-system may have."""
    for annotation, parse in (
        (load_balancer_pool.ANNOTATION, load_balancer_pool.parse),
        (external_ips.ANNOTATION, external_ips.parse),
        (host_ports.HOST_PORTS_ANNOTATION, host_ports.parse),
        (GATEWAY_SWITCH_ANNOTATION, validate_switch),
        (gateway_settings.TRUSTED_PROXIES, gateway_settings.parse_trusted_proxies),
        (gateway_settings.PROXY_PROTOCOL, gateway_settings.parse_ranges),
        (gateway_settings.HSTS, gateway_settings.parse_hsts),
        (gateway_settings.HEADER_SIZE, gateway_settings.parse_header_bytes),
    ):
        text = namespace.metadata.annotations.get(annotation)
        if text is None:
            continue
        path = f"metadata.annotations[{annotation}]"
        if namespace.metadata.name != load_balancer_pool.NAMESPACE:
            detail = f"may only be set on the namespace {load_balancer_pool.NAMESPACE}"
            errors.forbidden(path, detail)
        try:
            parse(text)
        except ValueError as error:
            errors.invalid(path, text, str(error))


def validate_lease(lease: coordination.Lease, errors: FieldErrors) -> None:
    """Validate that a Lease's duration is positive and its transition count is not negative."""
    spec = lease.spec
    if spec.HasField("leaseDurationSeconds") and spec.leaseDurationSeconds <= 0:
        detail = "must be greater than 0"
        errors.invalid("spec.leaseDurationSeconds", spec.leaseDurationSeconds, detail)
    errors.not_negative("spec.leaseTransitions", spec.leaseTransitions)


def validate_event(event: core.Event, errors: FieldErrors) -> None:
    """Validate that an Event is in the namespace of the object that it is about.

    Events about cluster-scoped objects go in "default" or "kube-system".
    """
    involved_ns, event_ns = event.involvedObject.namespace, event.metadata.namespace
    if involved_ns != event_ns and not (not involved_ns and event_ns in ("default", "kube-system")):
        errors.invalid("involvedObject.namespace", involved_ns, "does not match event.namespace")


def validate_event_update(old: core.Event, new: core.Event, errors: FieldErrors) -> None:
    """Reject changes to the UID of the object that an Event is about."""
    if old.involvedObject.uid != new.involvedObject.uid:
        errors.invalid("involvedObject.uid", new.involvedObject.uid, IMMUTABLE)


def validate_switch(text: str) -> None:
    """Raise ValueError unless the text is a value of `GATEWAY_SWITCH_ANNOTATION`."""
    if text not in ("on", "off"):
        raise ValueError('must be "on" or "off"')
