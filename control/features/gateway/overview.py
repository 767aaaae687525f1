"""Finds the faults of Services and routes that are their own, and not those of their pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.objects import intorstring, load_balancer_pool, readiness
from holdfast.api.objects.references import selects
from holdfast.api.objects.service_proxy import PROXY_NAME_LABEL
from holdfast.api.rpc.v1.resources_pb2 import WaitTarget
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.features.gateway.controllers.gateway_api.objects import ROUTES
from holdfast.control.features.gateway.controllers.ingress import queries
from holdfast.control.features.gateway.health import gateway_api, ingresses, issuance
from holdfast.control.planning.diagnosis import services
from holdfast.control.planning.diagnosis.context import Diagnosis
from holdfast.control.planning.readiness import table
from holdfast.control.planning.readiness.context import (
    ObjectReadiness,
    ReadinessContext,
    ReadinessState,
    in_progress,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

ROUTING = (INGRESSES, *ROUTES, gateway.GATEWAYS)
REQUESTS_FAIL = "Requests fail"
BAD_CERTIFICATE = "Invalid certificate"
ISSUANCE_S = 120.0
"""How long a new Ingress or Gateway may wait for its certificates."""
SAMPLE_MAX = 3
"""The most pods of a Service whose ports are compared with its own."""


def service_fault(
    context: ReadinessContext, entry: CacheEntry, unready: Iterable[CacheEntry]
) -> str:
    """Return what is wrong with a Service itself, or "".

    `unready` are the unready pods of its namespace, which its EndpointSlices may not list yet.
    """
    service, caller, namespace = entry.message, context.caller, entry.key.namespace
    if not context.has_lasted(service.metadata.creationTimestamp.seconds):
        return ""
    pool = readiness.condition(service.status.conditions, load_balancer_pool.FROM_POOL)
    if pool and pool.status == "False" and pool.reason != load_balancer_pool.NO_POOL:
        return f"it has no external address: {pool.message}"
    if (
        not service.spec.selector
        or service.spec.type == "ExternalName"
        or PROXY_NAME_LABEL in service.metadata.labels
        or not caller.may("list", "pods", namespace)
    ):
        return ""
    slices = caller.cluster.by_index(services.SLICES, SERVICE, f"{namespace}/{entry.key.name}")
    endpoints = (endpoint for item in slices for endpoint in item.message.endpoints)
    names = [endpoint.targetRef.name for endpoint in islice(endpoints, SAMPLE_MAX)]
    if names:
        pods = (caller.cluster.get("pods", namespace, name) for name in names)
        return _port_fault(entry, [pod.message for pod in pods if pod is not None])
    selector = dict(service.spec.selector)
    if any(context.selected_workloads(namespace, selector)) or any(
        selects(selector, pod.message.metadata.labels) for pod in unready
    ):
        return ""
    return services.describe_empty_selector(entry)


def _port_fault(entry: CacheEntry, pods: list[core.Pod]) -> str:
    """Report a named target port that is missing, or a Service with no declared target port.

    Pods often listen on further ports than they declare, so one matching port clears the numbers.
    """
    diagnosis, ports = Diagnosis(), entry.message.spec.ports
    for port in ports if pods else ():
        count = len(diagnosis.problems)
        services.check_target_port(entry, port, pods, diagnosis)
        if len(diagnosis.problems) > count and intorstring.is_text(port.targetPort):
            return diagnosis.problems[-1]
    return diagnosis.problems[0] if ports and len(diagnosis.problems) == len(ports) else ""


def route_state(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate an Ingress, a route or a Gateway. A new one has time for its backends to appear."""
    resource, namespace, name = entry.key
    result = table.evaluate(context, WaitTarget(resource=resource, namespace=namespace, name=name))
    meta = entry.message.metadata
    is_settled = context.has_lasted(meta.creationTimestamp.seconds)
    if result.state is ReadinessState.FAILED and (
        not is_settled or meta.HasField("deletionTimestamp")
    ):
        return in_progress(result.reason)
    return result


def certificate_fault(context: ReadinessContext, entry: CacheEntry) -> str:
    """Return why clients reject a certificate of an Ingress or a Gateway, or ""."""
    caller, message, diagnosis = context.caller, entry.message, Diagnosis()
    is_due = context.has_lasted(message.metadata.creationTimestamp.seconds, ISSUANCE_S)
    if entry.key.resource == gateway.GATEWAYS:
        gateway_api.check_certificates(caller, entry, diagnosis)
        if is_due:
            gateway_api.check_certificate_references(entry, diagnosis)
    elif entry.key.resource == INGRESSES and queries.is_served(caller.cluster, message):
        ingresses.check_certificates(caller, entry, diagnosis)
        if is_due and message.spec.tls:
            reasons = [IngressReason.INVALID_CERTIFICATE]
            ingresses.add_problems(caller, entry, diagnosis, reasons=reasons)
    if diagnosis.problems:
        issuance.check_issuance(caller, entry, diagnosis)
    return "; ".join(diagnosis.problems)
