"""Checks whether NetworkPolicies let the gateways reach a backend, and proposes the rule for it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cache, partial
from ipaddress import ip_address
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import PolicyConnection, PolicyEvaluator
from holdfast.api.objects import network_policy
from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint
from holdfast.api.values import names
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.features.networkpolicy.connections import proposals
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem
from holdfast.control.planning.diagnosis.services import SLICES
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.control.cache import CacheEntry

ENDPOINTS_MAX = 20
"""The most endpoints of one backend that are checked."""
BACKENDS_MAX = 16
"""The most backends of one object that are checked."""


@dataclass(slots=True)
class GatewayDenial:
    """The connections from the gateways to one backend that policies deny."""

    problem: str = ""
    """Empty if all connections are allowed."""
    is_total: bool = False
    caveats: list[str] = field(default_factory=list)
    """What else the manifests would allow."""
    manifests: list[str] = field(default_factory=list)
    """Policies that together were verified to allow the connections."""
    policies: tuple[Key, ...] = ()
    """The policies that isolate the backend."""

    def problems(self) -> list[HealthProblem]:
        """Return the denial and its caveats."""
        caveats = (HealthProblem("OutsideClientsAdmitted", text) for text in self.caveats)
        return [HealthProblem("GatewayDenied", self.problem, origins=self.policies), *caveats]


def find_denial(
    context: DiagnosisContext, namespace: str, endpoints: Sequence[BackendEndpoint]
) -> GatewayDenial:
    """Decide the gateways' connections to the endpoints whose pods and policies are readable."""
    entries = context.list(network_policy.RESOURCE, namespace)
    policies = {f"{namespace}/{entry.key.name}": entry.message for entry in entries}
    if not policies:
        return GatewayDenial()
    gateways = network_policies.gateway_peers(context)
    evaluator = with_proposals = PolicyEvaluator(policies.values(), gateways)
    connections = [*_connections(context, namespace, endpoints)]
    denied = [
        (connection, decision.policies)
        for connection in connections
        if not (decision := evaluator.decide(connection).ingress).allowed
    ]
    if not denied:
        return GatewayDenial()
    added: list[networking.NetworkPolicy] = []
    for connection, isolating in denied:
        if not with_proposals.decide(connection).allowed and (
            policy := proposals.allowing_policy(
                network_policy.INGRESS, connection, policies[isolating[0]]
            )
        ):
            added.append(policy)
            with_proposals = PolicyEvaluator([*policies.values(), *added], gateways)
    pods = dict.fromkeys(connection.destination.pod_name for connection, _ in denied)
    policy_names = dict.fromkeys(name for _, isolating in denied for name in isolating)
    is_total = len(denied) == len(connections)
    denial = GatewayDenial(
        f"NetworkPolicy denies {'the gateway' if is_total else 'some gateway nodes'} access to "
        f"{format_names(pods)}: no rule of {format_names(policy_names)} matches",
        is_total,
        policies=tuple(Key(network_policy.RESOURCE, *name.split("/")) for name in policy_names),
    )
    if all(with_proposals.decide(connection).allowed for connection, _ in denied):
        denial.manifests = [*map(proposals.to_yaml, added)]
        pod = context.get("pods", namespace, next(iter(pods)))
        if pod and (services := network_policies.masquerading_services(context, pod.message)):
            denial.caveats.append(
                f"the proposed policy also admits outside clients of {format_names(services)}, "
                "unless its externalTrafficPolicy is Local"
            )
    return denial


def check_backends(
    context: DiagnosisContext, backends: Iterable[tuple[str, str, int | str]], diagnosis: Diagnosis
) -> None:
    """Have an object's backends examined, and report the policies that keep the gateway from them.

    A backend is a Service's namespace and name, and the number or name of one of its ports.
    """
    for namespace, name, port in [*dict.fromkeys(backends)][:BACKENDS_MAX]:
        if (service := context.get("services", namespace, name)) is None:
            continue
        diagnosis.related.append(service)
        denial = find_denial(context, namespace, [*_endpoints(context, service, port)])
        if denial.problem:
            diagnosis.problems += denial.problems()
        for manifest in denial.manifests:
            diagnosis.suggest("apply this policy, which allows the gateway", manifest)


def check_udp_backends(
    context: DiagnosisContext, backends: Iterable[tuple[str, str, int]], diagnosis: Diagnosis
) -> None:
    """Like `check_backends`, for a UDPRoute.

    Policies see the client's address on the node that receives a packet, and that node's address
    elsewhere. Only a rule for all sources therefore admits clients wherever the pod runs.
    """
    for namespace, name, port in [*dict.fromkeys(backends)][:BACKENDS_MAX]:
        if (service := context.get("services", namespace, name)) is None:
            continue
        diagnosis.related.append(service)
        entries = context.list(network_policy.RESOURCE, namespace)
        evaluator = PolicyEvaluator(entry.message for entry in entries)
        for endpoint in islice(_endpoints(context, service, port, "UDP"), ENDPOINTS_MAX):
            if (pod := context.get("pods", namespace, endpoint.pod)) is None:
                continue
            ends = connectivity.ConnectionEnd(), connectivity.pod_end(pod.message, {})
            decision = evaluator.decide(PolicyConnection(*ends, "UDP", endpoint.port)).ingress
            if not decision.allowed:
                diagnosis.report(
                    "UdpClientsDenied",
                    f"NetworkPolicy can deny its clients access to {endpoint.pod}: no rule of"
                    f" {format_names(decision.policies)} admits all sources",
                    f"add the ingress rule {{ports: [{{protocol: UDP, port: {endpoint.port}}}]}},"
                    " because UDP packets do not come from the gateway",
                    blocks=False,
                )
                break


def _endpoints(
    context: DiagnosisContext, service: CacheEntry, wanted: int | str, protocol: str = "TCP"
) -> Iterator[BackendEndpoint]:
    _, namespace, name = service.key
    ports = [
        port.name
        for port in service.message.spec.ports
        if wanted in (port.name, port.port) and port.protocol == protocol
    ]
    for entry in context.by_index(SLICES, SERVICE, f"{namespace}/{name}")[:ENDPOINTS_MAX]:
        for port in entry.message.ports:
            if port.name not in ports:
                continue
            for endpoint in entry.message.endpoints[:ENDPOINTS_MAX]:
                if not names.ip(address := endpoint.addresses[0]):
                    pod = endpoint.targetRef.name
                    yield BackendEndpoint(address=address, port=port.port, pod=pod)


def _connections(
    context: DiagnosisContext, namespace: str, endpoints: Sequence[BackendEndpoint]
) -> Iterator[PolicyConnection]:
    labels = network_policies.namespace_labels(context, namespace)
    sources = cache(partial(network_policies.gateway_ends, context))
    for endpoint in endpoints[:ENDPOINTS_MAX]:
        if pod := context.get("pods", namespace, endpoint.pod):
            version = ip_address(endpoint.address).version
            destination = connectivity.pod_end(pod.message, labels, version)
            for source in sources(version):
                yield PolicyConnection(source, destination, "TCP", endpoint.port)
