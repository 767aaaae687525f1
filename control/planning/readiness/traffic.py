"""Whether Services, Ingresses, Gateways and routes are reachable.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.objects import intorstring, readiness
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.features.gateway.controllers.ingress import frontends, queries
from holdfast.control.features.gateway.health import entrances, ingresses
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import Diagnosis
from holdfast.control.planning.diagnosis.services import SLICES
from holdfast.control.planning.readiness import generic
from holdfast.control.planning.readiness.context import (
    READY,
    ObjectReadiness,
    ReadinessContext,
    in_progress,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

_NOT_SERVED = (
    IngressReason.HOST_REFUSED,
    IngressReason.FAILED_CLOSED,
    IngressReason.INVALID_PATH,
    IngressReason.PATH_CONFLICT,
    IngressReason.BACKEND_NOT_FOUND,
    IngressReason.UNSUPPORTED_BACKEND,
)
"""The problems with which some requests for an Ingress fail."""


def evaluate_service(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a Service. With a selector, it needs a ready endpoint that the proxies know."""
    spec: core.ServiceSpec = entry.message.spec
    if spec.type == "ExternalName" or not spec.selector:
        return READY
    namespace, selector = entry.key.namespace, dict(spec.selector)
    slices = context.caller.cluster.by_index(SLICES, SERVICE, f"{namespace}/{entry.key.name}")
    serving = [item.revision for item in slices if _serves(context, entry.message, item.message)]
    if serving and min(serving) <= context.proxies_revision:
        return READY
    if serving:
        return in_progress("the nodes' proxies have not programmed its endpoints yet")
    selected = list(context.selected_workloads(namespace, selector))
    if selected and all(map(_wants_no_pods, selected)):
        return READY
    pairs = ",".join(f"{key}={value}" for key, value in sorted(selector.items()))
    return in_progress(f"it has no endpoints: no ready pod with {pairs} serves its ports")


def _serves(context: ReadinessContext, service: core.Service, endpoint_slice: Any) -> bool:
    """Return whether a slice has a ready endpoint for the Service's present selector and ports."""
    targets = {port.name: port.targetPort for port in service.spec.ports}
    if targets and not endpoint_slice.ports:
        return False
    for port in endpoint_slice.ports:
        target = targets.get(port.name)
        if target is None or not (intorstring.is_text(target) or target.intVal == port.port):
            return False
    selector = dict(service.spec.selector).items()
    for endpoint in endpoint_slice.endpoints:
        if not endpoint.conditions.ready:
            continue
        pod = context.caller.cluster.get(
            "pods", service.metadata.namespace, endpoint.targetRef.name
        )
        if pod is not None and readiness.pod_active(pod.message) and selector <= pod.labels.items():
            return True
    return False


def _wants_no_pods(entry: CacheEntry) -> bool:
    resource, workload = entry.key.resource, entry.message
    if resource == workloads.CRON_JOBS:
        return True
    if resource == workloads.JOBS:
        return readiness.is_true(workload.status.conditions, "Complete")
    if resource == workloads.DAEMON_SETS:
        is_observed = workload.status.observedGeneration >= workload.metadata.generation
        return bool(is_observed and not workload.status.desiredNumberScheduled)
    return not workload.spec.replicas


def evaluate_ingress(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate an Ingress. One of another controller is ready once it has an address."""
    diagnosis = Diagnosis()
    if not queries.is_served(context.caller.cluster, entry.message):
        if entry.message.status.loadBalancer.ingress:
            return READY
        ingresses.check_class(context.caller, entry, diagnosis)
        return in_progress(f"it has no address, and {diagnosis.problems[0]}")
    ingresses.add_problems(context.caller, entry, diagnosis, reasons=_NOT_SERVED)
    if diagnosis.problems:
        return context.failed_after_grace("; ".join(diagnosis.problems))
    # A certificate may be on its way from an issuer.
    reasons = (IngressReason.INVALID_CERTIFICATE,)
    ingresses.add_problems(context.caller, entry, diagnosis, reasons=reasons)
    entrance = entrances.GatewayEntrance()
    entrances.check_entrance(
        context.caller, entrance, frontends.PORTS, diagnosis, needs_address=False
    )
    if diagnosis.problems:
        return in_progress("; ".join(diagnosis.problems))
    return _unreachable(context, entrance) or _programmed(context, entry)


def evaluate_gateway(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a Gateway or a ListenerSet."""
    content = content_of(entry.message)
    if result := _unmet(context, entry, content.get("status"), ("Accepted", "Programmed")):
        return result
    class_name = content.get("spec", {}).get("gatewayClassName", "")
    gateway_class = context.caller.cluster.get(gateway.GATEWAY_CLASSES, "", class_name)
    spec = {} if gateway_class is None else content_of(gateway_class.message).get("spec", {})
    if spec.get("controllerName") != gateway.CONTROLLER_NAME:
        return READY
    entrance = entrances.GatewayEntrance(entry.key)
    return _unreachable(context, entrance) or _programmed(context, entry)


def evaluate_route(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a route, which each of its parents must have accepted."""
    content = content_of(entry.message)
    parents = content.get("status", {}).get("parents") or []
    for parent in parents:
        if result := _unmet(context, entry, parent, ("Accepted", "ResolvedRefs")):
            return result
    if len(parents) < len(content.get("spec", {}).get("parentRefs") or []):
        return in_progress("not all of its parents have accepted it yet")
    is_ours = any(parent.get("controllerName") == gateway.CONTROLLER_NAME for parent in parents)
    return _programmed(context, entry) if is_ours else READY


def _unmet(
    context: ReadinessContext, entry: CacheEntry, status: Any, types: tuple[str, ...]
) -> ObjectReadiness | None:
    """Return the state for the first of these conditions that is not True, or None."""
    conditions, generation = generic.conditions_of(status), entry.message.metadata.generation
    for name in types:
        condition = conditions.get(name)
        if condition is None or condition.get("observedGeneration", generation) != generation:
            return in_progress("its controller has not seen the change yet")
        if condition.get("status") == "True":
            continue
        reason = generic.describe(condition)
        may_heal = name == "Programmed" or condition.get("status") != "False"
        return in_progress(reason) if may_heal else context.failed_after_grace(reason)
    return None


def _unreachable(
    context: ReadinessContext, entrance: entrances.GatewayEntrance
) -> ObjectReadiness | None:
    """Return a state while the proxies do not forward to the gateways yet, or else None."""
    slices = context.caller.cluster.by_index(SLICES, SERVICE, "/".join(entrance.service))
    if all(item.revision <= context.proxies_revision for item in slices):
        return None
    return in_progress("the nodes' proxies do not forward to the gateway yet")


def _programmed(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    if entry.revision <= context.gateways_revision:
        return READY
    return in_progress("no gateway has programmed it yet")
