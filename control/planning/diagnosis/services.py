"""The health rule of Services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.objects import (
    dns_service,
    intorstring,
    load_balancer_pool,
    machine_ports,
    readiness,
)
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.machine_ports import PortReason
from holdfast.api.objects.references import SIMILAR_MIN, format_labels, selects, similarity
from holdfast.api.objects.service_proxy import PROXY_NAME_LABEL
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.registry.addresses.services import DNS_OWNER, SERVICE_IPS
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.discovery.v1 import discovery_pb2 as discovery
    from holdfast.control.cache import CacheEntry

SLICES = "endpointslices.discovery.k8s.io"
COMPARED_MAX = 200
"""The most pods or workloads whose labels and ports are compared with a Service's."""
SAMPLE_MAX = 3
"""The most pods whose ports are compared with a Service's in a brief examination."""


def selected_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry | None]:
    """Yield the active pods that a Service selects, and None for every other pod.

    The Nones let the caller pause a long search.
    """
    selector = dict(entry.message.spec.selector)
    if selector:
        for pod in context.list("pods", entry.key.namespace):
            is_selected = selects(selector, pod.labels)
            yield pod if is_selected and readiness.pod_active(pod.message) else None


def diagnose(context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]) -> Diagnosis:
    """Check a Service's selector, ports, endpoints and external address.

    `pods` are those that `selected_pods` yields.
    """
    spec: core.ServiceSpec = entry.message.spec
    if spec.type == "ExternalName":
        return Diagnosis(summary=f"it is a DNS alias for {spec.externalName}")
    if not spec.selector and _has_dns_address(context, entry.message):
        return Diagnosis(summary="netproxy answers DNS on its address, so it needs no endpoints")
    progress = _progress(context, entry) if spec.selector and not context.is_survey else ""
    if PROXY_NAME_LABEL in entry.message.metadata.labels:
        summary = f"its label {PROXY_NAME_LABEL} leaves it to another proxy"
        return Diagnosis(summary=summary, progress=progress)
    if context.is_brief:
        pods = _sample_pods(context, entry)
    diagnosis = diagnose_configuration(context, entry, pods)
    diagnosis.progress = progress
    # Pods often listen on further ports than they declare, so one matching port clears the numbers.
    faults = ["NoExternalAddress", "TargetPortNotFound"]
    if len(diagnosis.problems) == len(spec.ports):
        faults.append("TargetPortNotDeclared")
    if spec.selector and not pods and not _has_workload(context, entry):
        faults.append("SelectorMatchesNothing")
    if not context.is_brief:
        _check_endpoints(context, entry, pods, diagnosis)
    _external_address(context, entry.message, diagnosis)
    state = context.lasting_after(entry.message.metadata.creationTimestamp.seconds)
    diagnosis.update(*faults, state=state, label="Unreachable", blocks=False)
    if progress:
        diagnosis.update(
            "SelectorMatchesNothing", "TargetPortNotFound", blocks=True, detail=progress
        )
    generic.add_warnings(context, entry, diagnosis)
    return diagnosis


def _check_endpoints(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry], diagnosis: Diagnosis
) -> None:
    spec: core.ServiceSpec = entry.message.spec
    endpoints = ready_endpoints(context, entry)
    ready = sum(readiness.pod_ready(pod.message) for pod in pods)
    diagnosis.summary = f"it has {format_count(endpoints, 'ready endpoint')}"
    if not context.may("list", SLICES, entry.key.namespace):
        diagnosis.summary = (
            "its endpoints were not checked, because you may not list EndpointSlices"
        )
    elif not spec.selector and not endpoints:
        diagnosis.note(
            "NoEndpoints",
            "it has no selector, and no EndpointSlice gives it a ready endpoint",
            "give it a selector, or create an EndpointSlice with the label "
            f"kubernetes.io/service-name={entry.key.name}",
        )
    if pods and not ready:
        outcome = f"it still uses {format_count(endpoints, 'endpoint')}"
        outcome = outcome if endpoints else "it has no endpoints and connections to it fail"
        diagnosis.note(
            "NoReadyPods", f"no pod that it selects is ready (0 of {len(pods)}); {outcome}"
        )
    elif ready < len(pods):
        diagnosis.note(
            "SomePodsNotReady",
            f"only {ready} of the {len(pods)} pods that it selects can take traffic",
        )


def _slices(context: DiagnosisContext, entry: CacheEntry) -> Sequence[CacheEntry]:
    return context.cluster.by_index(SLICES, SERVICE, f"{entry.key.namespace}/{entry.key.name}")


def _has_workload(context: DiagnosisContext, entry: CacheEntry[core.Service]) -> bool:
    return any(context.selected_workloads(entry.key.namespace, dict(entry.message.spec.selector)))


def _sample_pods(context: DiagnosisContext, entry: CacheEntry[core.Service]) -> list[CacheEntry]:
    """Return a few of a Service's pods. Only one without endpoints or a workload needs a search."""
    namespace, selector = entry.key.namespace, dict(entry.message.spec.selector)
    if not selector or not context.may("list", "pods", namespace):
        return []
    endpoints = (item for part in _slices(context, entry) for item in part.message.endpoints)
    listed = (context.cluster.get("pods", namespace, item.targetRef.name) for item in endpoints)
    pods = [*islice(filter(None, listed), SAMPLE_MAX)]
    if pods or _has_workload(context, entry):
        return pods
    unlisted = (pod for pod in context.suspects_in(namespace) if selects(selector, pod.labels))
    return [*islice(unlisted, SAMPLE_MAX)]


def _progress(context: DiagnosisContext, entry: CacheEntry[core.Service]) -> str:
    """Return what a Service with a selector lacks for a ready endpoint that the proxies know."""
    for item in sorted(_slices(context, entry), key=lambda item: item.revision):
        if _serves(context, entry.message, item.message):
            is_known = item.revision <= context.proxies_revision
            return "" if is_known else "the nodes' proxies have not programmed its endpoints yet"
    selector = dict(entry.message.spec.selector)
    selected = list(context.selected_workloads(entry.key.namespace, selector))
    if selected and all(map(_wants_no_pods, selected)):
        return ""
    return f"it has no endpoints: no ready pod with {format_labels(selector)} serves its ports"


def _serves(
    context: DiagnosisContext, service: core.Service, endpoint_slice: discovery.EndpointSlice
) -> bool:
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
        pod = context.cluster.get("pods", service.metadata.namespace, endpoint.targetRef.name)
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


def diagnose_configuration(
    context: DiagnosisContext, entry: CacheEntry[core.Service], pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Return the problems of a Service that do not depend on whether its pods are ready."""
    diagnosis, spec = Diagnosis(), entry.message.spec
    if spec.type == "ExternalName" or not spec.selector:
        return diagnosis
    if pods:
        for port in spec.ports:
            check_target_port(entry, port, [pod.message for pod in pods[:COMPARED_MAX]], diagnosis)
    elif context.may("list", "pods", entry.key.namespace):
        _no_pods(context, entry, diagnosis)
    return diagnosis


def _has_dns_address(context: DiagnosisContext, service: core.Service) -> bool:
    if not dns_service.is_dns_service(service):
        return False
    allocation = context.cluster.get(SERVICE_IPS, "", service.spec.clusterIP)
    return allocation is not None and allocation.data.decode() == DNS_OWNER


def ready_endpoints(context: DiagnosisContext, entry: CacheEntry[core.Service]) -> int:
    """Return the number of a Service's ready endpoints in the slices that the caller may read."""
    slices = context.by_index(SLICES, SERVICE, f"{entry.key.namespace}/{entry.key.name}")
    by_family = Counter(
        endpoint_slice.message.addressType
        for endpoint_slice in slices
        for endpoint in endpoint_slice.message.endpoints
        if endpoint.conditions.ready or not endpoint.conditions.HasField("ready")
    )
    return max(by_family.values(), default=0)  # A dual-stack pod is in a slice of each family.


def describe_empty_selector(entry: CacheEntry[core.Service]) -> str:
    """Return the sentence for a Service whose selector matches no pod."""
    selector = format_labels(dict(entry.message.spec.selector))
    return f"it has no endpoints: its selector {selector} matches no pod in {entry.key.namespace}"


def _no_pods(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Look for the workload that should have created the pods, or for a mistake in the selector."""
    selector, namespace = dict(entry.message.spec.selector), entry.key.namespace
    diagnosis.note("SelectorMatchesNothing", describe_empty_selector(entry))
    if context.is_brief and (not context.is_survey or _has_workload(context, entry)):
        return
    for resource in (workloads.DEPLOYMENTS, workloads.STATEFUL_SETS, workloads.DAEMON_SETS):
        if not context.is_brief:
            for owner in context.list(resource, namespace)[:COMPARED_MAX]:
                if selects(selector, owner.message.spec.template.metadata.labels):
                    diagnosis.related.append(owner)
    pods = context.once(_distinct_pods, namespace)
    closest = max(pods, key=lambda pod: similarity(selector, pod.metadata.labels), default=None)
    if (
        diagnosis.related
        or closest is None
        or similarity(selector, closest.metadata.labels) < SIMILAR_MIN
    ):
        return
    labels = closest.metadata.labels
    diagnosis.note(
        "SimilarPod",
        f"the closest match is pod {closest.metadata.name}, labelled {format_labels(labels)}",
    )
    changes = {key: labels.get(key) for key, value in selector.items() if labels.get(key) != value}
    if any(key in labels for key in selector):
        command = _patch(entry, {"selector": changes})
        step = RecoveryStep("if that is the intended pod, correct the selector", (command,))
        diagnosis.propose("SelectorMatchesNothing", step)


def _distinct_pods(context: DiagnosisContext, namespace: str) -> list[core.Pod]:
    """Return one active pod for each set of labels among the first pods of a namespace."""
    by_labels: dict[frozenset[tuple[str, str]], core.Pod] = {}
    for pod in context.list("pods", namespace)[:COMPARED_MAX]:
        if readiness.pod_active(pod.message):
            by_labels.setdefault(frozenset(pod.labels.items()), pod.message)
    return [*by_labels.values()]


def check_target_port(
    entry: CacheEntry[core.Service],
    port: core.ServicePort,
    pods: Sequence[core.Pod],
    diagnosis: Diagnosis,
) -> None:
    """Check a target port against the ports that the pods declare.

    A named port must be declared. A number need not be, so it is a likely mistake only if the pods
    declare other ports. Those of a Compose project declare only some of the ports in its file.
    """
    protocol, target = port.protocol or "TCP", port.targetPort
    declared = [
        [
            candidate
            for container in (*pod.spec.initContainers, *pod.spec.containers)
            for candidate in container.ports
        ]
        for pod in pods
    ]
    usable = [[e for e in ports if (e.protocol or "TCP") == protocol] for ports in declared]
    declared_texts = dict.fromkeys(_port(candidate) for ports in declared for candidate in ports)
    offer = f"the pods declare {format_names(declared_texts) or 'no port'}"
    if intorstring.is_text(target):
        missing = sum(
            all(candidate.name != target.strVal for candidate in ports) for ports in usable
        )
        if not missing:
            return
        subject = "none of its pods has" if missing == len(pods) else "not all of its pods have"
        diagnosis.note(
            "TargetPortNotFound",
            f'its port {port.port} has the targetPort "{target.strVal}", but {subject} a '
            f"{protocol} port of that name; {offer}",
        )
    else:
        number = target.intVal or port.port
        is_known = declared_texts and COMPOSE_PROJECT not in entry.labels
        if not is_known or any(
            candidate.containerPort == number for ports in usable for candidate in ports
        ):
            return
        diagnosis.note(
            "TargetPortNotDeclared",
            f"its port {port.port} sends traffic to the targetPort {number}/{protocol}, but "
            f"{offer}; connections fail unless they also listen on {number}",
        )
    numbers = {candidate.containerPort for ports in usable for candidate in ports}
    is_port_unique = sum(candidate.port == port.port for candidate in entry.message.spec.ports) == 1
    if len(numbers) == 1 and is_port_unique:  # a patch finds a port by its number alone
        change = {"ports": [{"port": port.port, "targetPort": numbers.pop()}]}
        text = "send the traffic to the port that the pods declare"
        diagnosis.propose(
            diagnosis.problems[-1].reason, RecoveryStep(text, (_patch(entry, change),))
        )


def _port(port: core.ContainerPort) -> str:
    name = f' ("{port.name}")' if port.name else ""
    return f"{port.containerPort}/{port.protocol or 'TCP'}{name}"


def _patch(entry: CacheEntry, spec: dict[str, Any]) -> str:
    text = shlex.quote(json.dumps({"spec": spec}, separators=(",", ":")))
    return f"holdfast patch service/{entry.key.name} -n {entry.key.namespace} -p {text}"


def _machine_ports(context: DiagnosisContext, service: core.Service, diagnosis: Diagnosis) -> None:
    """Report why clients do not reach a Service's ports on its machines, or soon may not."""
    state = machine_ports.state_of(service)
    if state is None or state.reason in (PortReason.OPEN, PortReason.NO_PODS):
        return
    is_planned = state.reason != PortReason.UNAVAILABLE and any(
        is_in_maintenance(context, node)
        for node in machine_ports.lasting_nodes(service)
        for is_in_maintenance in context.rules.maintenance
    )
    since = state.lastTransitionTime.seconds
    diagnosis.report(
        state.reason,
        state.message,
        state=ProblemState.IN_PROGRESS if is_planned else context.lasting_after(since),
        since=since,
        label="Unreachable" if state.status == "False" else "",
        blocks=False,
    )
    if state.reason != PortReason.UNAVAILABLE:
        text = "move the ports to another machine, and give their clients its address"
        command = machine_ports.move_command(service)
        diagnosis.propose(state.reason, RecoveryStep(text, (command,)))


def _external_address(
    context: DiagnosisContext, service: core.Service, diagnosis: Diagnosis
) -> None:
    if machine_ports.is_published(service):
        _machine_ports(context, service, diagnosis)
        return
    if service.spec.type != "LoadBalancer" or service.status.loadBalancer.ingress:
        return
    pool_condition = readiness.condition(service.status.conditions, load_balancer_pool.FROM_POOL)
    pool_namespace = context.cluster.get("namespaces", "", load_balancer_pool.NAMESPACE)
    if name := service.spec.loadBalancerClass:
        diagnosis.note(
            "WaitingForLoadBalancer",
            f'it waits for an external address from the load balancer class "{name}"',
            "check that the controller of that class runs, or recreate the Service without"
            " spec.loadBalancerClass to get an address from the cluster's pool",
        )
    elif (
        pool_condition is not None
        and pool_condition.message
        and pool_condition.reason != load_balancer_pool.NO_POOL
    ):
        diagnosis.note("NoExternalAddress", f"it has no external address: {pool_condition.message}")
    elif pool_namespace is not None and pool_namespace.message.metadata.annotations.get(
        load_balancer_pool.ANNOTATION
    ):
        diagnosis.note(
            "WaitingForLoadBalancer",
            "it is about to get an external address from the cluster's pool",
        )
    else:
        diagnosis.note(
            "NoAddressPool",
            "it has no external address, because the cluster has no pool of addresses",
            "use its node port, or have an administrator give the cluster a pool",
            load_balancer_pool.SET_POOL_COMMAND,
        )
