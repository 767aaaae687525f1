"""Lists the connections between workloads that a change of NetworkPolicies would deny.

`holdfast plan` calls it with the simulated cluster after the change. One pod represents each
workload. A workload's ports are those that its containers declare and those that its Services
target. Only the workloads that a changed policy selects are compared with the others, and with
the gateway if a route leads to them.

A workload is included only if the caller may list the pods and NetworkPolicies of its namespace.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from contextlib import asynccontextmanager
from functools import cache, partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import (
    ConnectionEnd,
    GatewayPeers,
    PolicyConnection,
    PolicyEvaluator,
)
from holdfast.api.objects import network_policy, readiness
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.planning import snippets
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks, SimulatedChange
from holdfast.control.timeslice import Slices
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry


COMPARISONS_MAX = 100_000
"""The most connections that one plan compares."""
SENTENCES_MAX = 40
PORTS_MAX = 16
"""The most ports of one workload that are compared."""

ServicePortKey = tuple[str, str, int]
"""The namespace and name of a Service, and the number of one of its ports."""
_SelectingService = tuple[selectors.LabelSelector, Sequence["core.ServicePort"]]


class _Workload(NamedTuple):
    display_name: str
    end: ConnectionEnd
    ports: Sequence[tuple[int, str]]
    """Each port's number and protocol."""
    second_end: ConnectionEnd | None = None
    """Another pod of the workload, which shows whether its pods can reach each other."""
    routed_ports: Sequence[tuple[int, str]] = ()
    """The ports to which the gateway sends requests."""


async def find_lost_connections(
    context: DiagnosisContext,
    old_policies: Sequence[CacheEntry],
    dns_address: str,
    routed: Collection[ServicePortKey] = (),
) -> list[str]:
    """Return sentences about the connections that only the old policies allow.

    `routed` holds the Service ports to which the gateway's routes lead.
    """
    new_policies = context.cluster.list(network_policy.RESOURCE)
    changed = _changed_selectors(old_policies, new_policies)
    if not changed:
        return []
    slices = Slices()
    workloads = await _workloads(context, routed, slices)
    gateways = network_policies.gateway_peers(context)
    comparison = _PolicyComparison(old_policies, new_policies, gateways, slices)
    gateway_ends = cache(partial(network_policies.gateway_ends, context))
    dns = network_policies.cluster_dns(context, dns_address)
    cluster_dns = _Workload("", dns, [(network_policy.DNS_PORT, "UDP")])
    sentences: list[str] = []
    skipped = 0
    for workload in workloads:
        await slices.pause()
        if not any(s.matches(workload.end.labels) for s in changed.get(workload.end.namespace, ())):
            continue
        if comparison.is_exhausted or len(sentences) >= SENTENCES_MAX:
            skipped += 1
            continue
        if await comparison.lost_ports(workload, cluster_dns, network_policy.EGRESS):
            sentences.append(f"{workload.display_name} could no longer reach the cluster DNS")
        if workload.routed_ports:
            sources = gateway_ends(workload.end.address.version if workload.end.address else 4)
            sentences += await _gateway_losses(workload, sources, comparison)
        sentences += await _losses_of(workload, workloads, comparison)
        skipped += comparison.is_exhausted
    if skipped:
        sentences.append(
            f"the list is incomplete for {format_count(skipped, 'workload')}; "
            "plan fewer policies at a time, or use `holdfast why connection`"
        )
    return sentences


class _PolicyComparison:
    """Decides connections under the old and the new policies, up to `COMPARISONS_MAX` times."""

    def __init__(
        self,
        old: Iterable[CacheEntry],
        new: Iterable[CacheEntry],
        gateways: GatewayPeers,
        slices: Slices,
    ) -> None:
        self._old = PolicyEvaluator((entry.message for entry in old), gateways)
        self._new = PolicyEvaluator((entry.message for entry in new), gateways)
        self._slices = slices
        self._comparisons = 0

    @property
    def is_exhausted(self) -> bool:
        return self._comparisons >= COMPARISONS_MAX

    async def lost_ports(
        self, source: _Workload, destination: _Workload, direction: str
    ) -> tuple[str, ...]:
        """Return the ports that were allowed, and that the new rules of a direction deny."""
        await self._slices.pause()
        self._comparisons += len(destination.ports) or 1
        source_end = (source.second_end if source is destination else None) or source.end
        lost = []
        for port, protocol in destination.ports:
            connection = PolicyConnection(source_end, destination.end, protocol, port)
            egress, ingress = self._new.decide(connection)
            decision = egress if direction == network_policy.EGRESS else ingress
            if not decision.allowed and self._old.decide(connection).allowed:
                lost.append(f"{port}/{protocol}")
        return tuple(lost)


async def _gateway_losses(
    workload: _Workload, sources: Sequence[ConnectionEnd], comparison: _PolicyComparison
) -> list[str]:
    """Return a sentence if a gateway could no longer reach the ports that its routes lead to."""
    backend = workload._replace(ports=workload.routed_ports)
    for source in sources:
        gateway = _Workload("", source, ())
        if ports := await comparison.lost_ports(gateway, backend, network_policy.INGRESS):
            name = workload.display_name
            return [f"{name} would no longer accept {format_names(ports)} from the gateway"]
    return []


async def _losses_of(
    workload: _Workload, workloads: Sequence[_Workload], comparison: _PolicyComparison
) -> list[str]:
    """Return sentences about the connections to and from a workload that its new rules deny."""
    sources_by_ports: dict[tuple[str, ...], list[str]] = {}
    destinations = []
    # Workloads of the same namespace come first, because only the first few are named.
    for other in sorted(workloads, key=lambda w: w.end.namespace != workload.end.namespace):
        if comparison.is_exhausted:
            break
        if ports := await comparison.lost_ports(other, workload, network_policy.INGRESS):
            sources_by_ports.setdefault(ports, []).append(other.display_name)
        if ports := await comparison.lost_ports(workload, other, network_policy.EGRESS):
            destinations.append(f"{other.display_name} on {'+'.join(ports)}")
    name = workload.display_name
    sentences = [
        f"{name} would no longer accept {format_names(ports)} from {format_names(sources)}"
        for ports, sources in sources_by_ports.items()
    ]
    if destinations:
        sentences.append(f"{name} could no longer connect to {format_names(destinations)}")
    return sentences[:SENTENCES_MAX]


def _changed_selectors(
    old: Sequence[CacheEntry], new: Sequence[CacheEntry]
) -> dict[str, set[selectors.LabelSelector]]:
    """Return the old and new pod selectors of the policies that differ, by namespace."""
    old_versions, new_versions = ({(e.key, e.revision) for e in side} for side in (old, new))
    unchanged = old_versions & new_versions
    changed: dict[str, set[selectors.LabelSelector]] = {}
    for entry in (*old, *new):
        if (entry.key, entry.revision) not in unchanged:
            selector = selectors.from_message(entry.message.spec.podSelector)
            changed.setdefault(entry.key.namespace, set()).add(selector)
    return changed


async def _workloads(
    context: DiagnosisContext, routed: Collection[ServicePortKey], slices: Slices
) -> list[_Workload]:
    """Return the workloads that the caller may examine, each represented by its first pod."""
    workloads: dict[str, _Workload] = {}
    services_in = cache(partial(_selecting_services, context))
    routed_in = cache(partial(_routed_services, context, routed))
    pods_by_owner: Counter[str] = Counter()
    for entry in context.list("pods"):
        await slices.pause()
        pod, namespace = entry.message, entry.key.namespace
        if (
            (entry.owner and pods_by_owner[entry.owner] == 2)
            or not readiness.pod_active(pod)
            or not context.may("list", network_policy.RESOURCE, namespace)
        ):
            continue
        pods_by_owner[entry.owner] += 1
        owner = snippets.top_owner(context.cluster, pod)
        name = f"{owner.kind.singular}/{owner.name} ({namespace})"
        end = connectivity.pod_end(pod, network_policies.namespace_labels(context, namespace))
        if name in workloads:
            workloads[name] = workloads[name]._replace(second_end=end)
        else:
            ports = _ports(pod, services_in(namespace))
            routed_ports = _routed_ports(end, routed_in(namespace))
            workloads[name] = _Workload(name, end, ports, routed_ports=routed_ports)
    return [*workloads.values()]


def _selecting_services(context: DiagnosisContext, namespace: str) -> list[_SelectingService]:
    specs = (entry.message.spec for entry in context.list("services", namespace))
    return [(selectors.of_labels(spec.selector), spec.ports) for spec in specs if spec.selector]


def _routed_services(
    context: DiagnosisContext, routed: Collection[ServicePortKey], namespace: str
) -> list[_SelectingService]:
    """Return the Services that routes lead to, each with only the ports that they use."""
    return [
        (selectors.of_labels(spec.selector), ports)
        for entry in context.list("services", namespace)
        if (spec := entry.message.spec).selector
        and (ports := [p for p in spec.ports if (namespace, entry.key.name, p.port) in routed])
    ]


def _routed_ports(
    end: ConnectionEnd, services: Sequence[_SelectingService]
) -> list[tuple[int, str]]:
    numbers = {
        connectivity.target_port(end, port)
        for selector, ports in services
        if selector.matches(end.labels)
        for port in ports
    }
    return [(number, "TCP") for number in sorted(numbers - {0})[:PORTS_MAX]]


def _ports(pod: core.Pod, services: Sequence[_SelectingService]) -> list[tuple[int, str]]:
    ports = {(port.containerPort, port.protocol) for port in connectivity.container_ports(pod)}
    labels = dict(pod.metadata.labels)
    for selector, service_ports in services:
        if selector.matches(labels):
            ports |= {
                (p.targetPort.intVal, p.protocol) for p in service_ports if p.targetPort.intVal
            }
    return sorted(ports)[:PORTS_MAX]


def register(hooks: PlanHooks) -> None:
    """Compare the policies. The gateway registers later, so it has set `routed_ports` by then."""
    hooks.comparisons.append(_compare)


@asynccontextmanager
async def _compare(change: SimulatedChange) -> AsyncIterator[None]:
    before = change.context.cluster.list(network_policy.RESOURCE)
    yield
    change.reply.lost_connections.extend(
        await find_lost_connections(change.context, before, change.dns_address, change.routed_ports)
    )
