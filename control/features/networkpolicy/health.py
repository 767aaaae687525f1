"""Diagnoses a NetworkPolicy: the pods that it selects, and its peers that select nothing.

It also names the policies that keep a failing pod from a Service that it is meant to reach.

Blocked DNS is reported only after denied queries, because many isolated pods need none.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from ipaddress import ip_address
from itertools import chain, islice
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import (
    DecisionBasis,
    PeerMatcher,
    PolicyConnection,
    PolicyEvaluator,
)
from holdfast.api.objects import fault_events, intorstring, network_policy, owners, readiness
from holdfast.api.objects.network_policy import EGRESS, INGRESS
from holdfast.api.objects.rollouts import ROLLED_BACK
from holdfast.api.values.network_defaults import CLUSTER_DNS_IP
from holdfast.control.features.networkpolicy import service_references
from holdfast.control.planning import event_history, workloads
from holdfast.control.planning.diagnosis import generic, services
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    DiagnosisHint,
    HealthProblem,
    ProblemState,
)
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.store.commands import Key
from holdfast.system.network.ip_families import parse_address
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.networking.v1.networking_pb2 import NetworkPolicy
    from holdfast.control.cache import CacheEntry

COMPARED_MAX = 5000
"""The most namespaces and pods that are compared with the peers of one policy.

Beyond that, the remaining peers are assumed to select something.
"""
GATEWAYS_MAX = 8
"""The most gateway nodes whose connections to a pod are decided."""
SERVICE_DENIED = "ServiceDenied"
"""The reason for a pod that policies keep from a Service which its configuration names."""
SERVERS_MAX, PORTS_MAX, DENIALS_MAX = 3, 16, 3
"""The most pods and ports of such a Service that are decided, and the most Services reported."""
_SYMPTOMS = (
    "ContainerExited",
    "Initializing",
    "ProbeNotPassed",
    "LivenessProbeFailed",
    "StartupProbeFailed",
)
"""The reasons with which a pod may fail because it cannot reach something."""
_ANY_GATEWAY = connectivity.ConnectionEnd(is_gateway=True)


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(
        network_policy.RESOURCE,
        diagnose,
        pods=selected_pods,
        configuration=diagnose_configuration,
        rank=None,
    )
    rules.events[fault_events.DENIED] = _read_denial
    rules.extend(["pods"], _add_to_pod)
    rules.extend(workloads.ROLLING, _add_to_workload)


def namespace_labels(context: DiagnosisContext, namespace: str) -> Mapping[str, str]:
    """Return the labels that namespace selectors see. Do not show them to the caller.

    They come from the unfiltered view, because a decision without them would be wrong.
    """
    entry = context.cluster.get("namespaces", "", namespace)
    return {} if entry is None else dict(entry.message.metadata.labels)


def cluster_dns(context: DiagnosisContext, address: str) -> connectivity.ConnectionEnd:
    """Return the cluster DNS as the destination of a connection."""
    labels = namespace_labels(context, network_policy.DNS_NAMESPACE)
    return connectivity.cluster_dns_end(address, labels)


def gateway_peers(context: DiagnosisContext) -> connectivity.GatewayPeers:
    """Return the gateways for a `PolicyEvaluator`. Do not show their addresses to the caller."""
    labels = namespace_labels(context, network_policy.DNS_NAMESPACE)
    nodes = (entry.message for entry in context.cluster.list("nodes"))
    return connectivity.gateway_peers(nodes, labels)


def gateway_ends(context: DiagnosisContext, ip_version: int) -> list[connectivity.ConnectionEnd]:
    """Return the first gateway nodes as the sources of connections in an IP family."""
    ends = []
    for node in context.cluster.list("nodes"):
        addresses = map(ip_address, network_policy.gateway_addresses(node.message))
        if source := next((ip for ip in addresses if ip.version == ip_version), None):
            ends.append(connectivity.ConnectionEnd(source, is_gateway=True))
        if len(ends) == GATEWAYS_MAX:
            break
    return ends


def masquerading_services(context: DiagnosisContext, pod: core.Pod) -> list[str]:
    """Return the Services whose outside clients can reach a pod from a gateway node's address."""
    return [
        f"service/{entry.key.name}"
        for entry in context.list("services", pod.metadata.namespace)[:COMPARED_MAX]
        if (spec := entry.message.spec).selector
        and (spec.type in ("NodePort", "LoadBalancer") or spec.externalIPs)
        and spec.externalTrafficPolicy != "Local"
        and selectors.of_labels(spec.selector).matches(pod.metadata.labels)
    ]


def selected_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry | None]:
    """Yield the active pods that a policy's selector matches, and None for every other pod.

    The Nones let the caller pause a long search.
    """
    selector = selectors.from_message(entry.message.spec.podSelector)
    for pod in context.list("pods", entry.key.namespace):
        is_selected = selector.matches(pod.labels)
        yield pod if is_selected and readiness.pod_active(pod.message) else None


def diagnose(context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]) -> Diagnosis:
    """Say which pods a policy isolates, and report the parts of it that have no effect.

    `pods` are those that `selected_pods` yields.
    """
    if context.is_brief:
        return Diagnosis()
    diagnosis = diagnose_configuration(context, entry, pods)
    isolated = [pod.key.name for pod in pods if not pod.message.spec.hostNetwork]
    directions = " and ".join(entry.message.spec.policyTypes).lower()
    if not context.may("list", "pods", entry.key.namespace):
        diagnosis.summary = "its pods were not checked, because you may not list them"
    elif isolated:
        count = format_count(len(isolated), "pod")
        diagnosis.summary = f"it restricts the {directions} of {count}: {format_names(isolated)}"
        if diagnosis.problems:
            diagnosis.note("PodsIsolated", diagnosis.summary)
    generic.add_warnings(context, entry, diagnosis)
    return diagnosis


def diagnose_configuration(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Return the problems of a policy that do not depend on whether its pods run."""
    diagnosis, namespace = Diagnosis(), entry.key.namespace
    if not pods and context.may("list", "pods", namespace):
        diagnosis.note(
            "NoPodsSelected", f"its podSelector matches no pod in {namespace}, so it has no effect"
        )
    if on_host := [pod.key.name for pod in pods if pod.message.spec.hostNetwork]:
        diagnosis.note(
            "HostNetworkPods",
            f"it does not apply to pods on the host network: {format_names(on_host)}",
        )
    if paths := [*_empty_peers(context, entry)]:
        diagnosis.note(
            "PeerMatchesNothing",
            f"no pod matches {format_names(paths)}",
            "check the labels; a podSelector without a namespaceSelector matches only pods in "
            f"{namespace}",
        )
    sample = [pod for pod in pods[:COMPARED_MAX] if not pod.message.spec.hostNetwork]
    if sample and (unknown := _unknown_port_names(entry, sample)):
        diagnosis.note(
            "PortNotFound",
            f"no pod that it selects has the port {format_names(unknown)} of its ingress rules",
        )
    if (
        sample
        and _admits_gateways(context, entry)
        and (services := masquerading_services(context, sample[0].message))
    ):
        diagnosis.note(
            "OutsideClientsAdmitted",
            f"its rule for the gateway also admits outside clients of {format_names(services)}, "
            "which can arrive with a gateway node's address",
            "make that a ClusterIP Service, or set its externalTrafficPolicy to Local",
        )
    if sample and _denies_dns(context, entry, sample[0]):
        diagnosis.note(
            "DNSNotAllowed",
            "no policy lets its pods reach the cluster DNS, so they cannot resolve names",
            *dns_hint(sample[0]),
        )
    return diagnosis


def _admits_gateways(context: DiagnosisContext, entry: CacheEntry[NetworkPolicy]) -> bool:
    labels = namespace_labels(context, network_policy.DNS_NAMESPACE)
    return INGRESS in entry.message.spec.policyTypes and any(
        network_policy.selects_gateways(peer, entry.key.namespace, labels)
        for rule in entry.message.spec.ingress
        for peer in getattr(rule, "from")
    )


def _empty_peers(context: DiagnosisContext, entry: CacheEntry) -> Iterator[str]:
    """Yield the path of each peer whose selectors match no pod, if the caller may know that."""
    policy, namespace = entry.message, entry.key.namespace
    dns_labels = namespace_labels(context, network_policy.DNS_NAMESPACE)
    remaining, pods_in = COMPARED_MAX, cache(partial(context.list, "pods"))
    for rule in network_policy.written_rules(policy):
        selects_built_in = (
            network_policy.selects_cluster_dns
            if rule.direction == EGRESS
            else network_policy.includes_gateways
        )
        for index, peer in enumerate(rule.peers):
            if peer.HasField("ipBlock") or selects_built_in(peer, namespace, dns_labels):
                continue
            matcher, namespaces = PeerMatcher(peer, namespace), [namespace]
            if peer.HasField("namespaceSelector"):
                if not context.may("list", "pods"):
                    continue
                entries = context.cluster.list("namespaces")
                remaining -= len(entries)
                if remaining <= 0:
                    return
                namespaces = [
                    candidate.key.name
                    for candidate in entries
                    if matcher.matches_namespace(
                        candidate.key.name, candidate.message.metadata.labels
                    )
                ]
            elif not context.may("list", "pods", namespace):
                continue
            pods = chain.from_iterable(map(pods_in, namespaces))
            for pod in islice(pods, remaining):
                remaining -= 1
                labels = pod.message.metadata.labels
                if not pod.message.spec.hostNetwork and matcher.matches_labels(labels):
                    break
            else:
                if remaining <= 0:
                    return
                yield rule.peer_path(index)


def _unknown_port_names(entry: CacheEntry, pods: Sequence[CacheEntry]) -> list[str]:
    wanted = {
        f'"{port.port.strVal}"/{port.protocol}'
        for rule in network_policy.written_rules(entry.message)
        if rule.direction == INGRESS
        for port in rule.ports
        if intorstring.is_text(port.port)
    }
    for pod in pods:
        if not wanted:
            break
        wanted -= {f'"{p.name}"/{p.protocol}' for p in connectivity.container_ports(pod.message)}
    return sorted(wanted)


def _denies_dns(context: DiagnosisContext, entry: CacheEntry, pod: CacheEntry) -> bool:
    """Return whether a policy has egress rules, but no policy lets `pod` query the cluster DNS."""
    policy, namespace = entry.message, entry.key.namespace
    has_rules = policy.spec.egress or network_policy.domain_entries(policy)
    if not has_rules or EGRESS not in policy.spec.policyTypes:
        return False
    return context.may("list", network_policy.RESOURCE, namespace) and lacks_dns(context, pod)


def dns_hint(pod: CacheEntry) -> DiagnosisHint:
    """Return the hint for a pod that may not query the cluster DNS."""
    return DiagnosisHint(
        "print a policy that allows DNS",
        f"holdfast why connection pod/{pod.key.name} "
        f"kube-system/service/kube-dns:53/UDP -n {pod.key.namespace}",
    )


def lacks_dns(context: DiagnosisContext, pod: CacheEntry) -> bool:
    """Return whether policies, readable or not, keep a pod from querying the cluster DNS."""
    namespace = pod.key.namespace
    policies = context.cluster.list(network_policy.RESOURCE, namespace)
    service = context.cluster.get("services", network_policy.DNS_NAMESPACE, "kube-dns")
    address = CLUSTER_DNS_IP if service is None else service.message.spec.clusterIP
    source = connectivity.pod_end(pod.message, namespace_labels(context, namespace))
    query = PolicyConnection(source, cluster_dns(context, address), "UDP", network_policy.DNS_PORT)
    return not PolicyEvaluator(other.message for other in policies).decide(query).allowed


def _read_denial(context: DiagnosisContext, entry: CacheEntry) -> HealthProblem | None:
    """Return the denied connection that an Event reports, unless it may be allowed by now.

    Denying connections is what policies are for. So a denial is lasting only if it keeps a pod from
    resolving names, or if it is between two pods and the client keeps trying.
    """
    event, namespace = entry.message, entry.key.namespace
    denial = fault_events.reported_denial(event)
    subject = Key("pods", namespace, event.involvedObject.name)
    origins = tuple(Key(network_policy.RESOURCE, namespace, name) for name in denial.policies)
    is_lookup = denial.is_egress and denial.port == network_policy.DNS_PORT
    if is_lookup and (pod := context.cluster.get(*subject)) and lacks_dns(context, pod):
        names = ", ".join(denial.policies)
        cause = f"it cannot resolve names: no egress rule of NetworkPolicy {names} allows DNS"
        return HealthProblem(
            "DNSDenied",
            cause,
            ProblemState.LASTING,
            step=dns_hint(pod),
            subject=subject,
            origins=origins,
        )
    # After a change of the policies, only a new Event shows that the connection is still denied.
    policies = context.cluster.list(network_policy.RESOURCE, namespace)
    has_changed = any(policy.revision >= entry.revision for policy in policies)
    if not policies or has_changed or not {policy.key for policy in policies}.issuperset(origins):
        return None
    if _is_allowed_now(context, event, policies):
        return None
    if client := fault_events.denied_client(event):
        subject = Key("pods", *client.split("/", 1))
    is_lasting = event.count > 1 and fault_events.is_between_pods(event)
    message = event_history.message_of(event)
    return HealthProblem(
        fault_events.DENIED,
        f"a NetworkPolicy {message[:1].lower()}{message[1:]}",
        ProblemState.LASTING if is_lasting else ProblemState.NOTICE,
        step=DiagnosisHint(
            "if the connection is needed, `holdfast why connection FROM TO:PORT` prints a "
            "policy that allows it"
        ),
        subject=subject,
        origins=origins,
    )


def _is_allowed_now(
    context: DiagnosisContext, event: core.Event, policies: Sequence[CacheEntry]
) -> bool:
    """Return whether the isolated pod's policies allow the connection that an Event reports.

    An Event can be newer than a change of the policies, because nodes and gateways take a moment to
    follow that change.
    """
    denial, ends = fault_events.reported_denial(event), fault_events.denied_ends(event)
    pod = context.cluster.get("pods", event.metadata.namespace, event.involvedObject.name)
    source, destination = _end_of(context, ends.client), _end_of(context, ends.server)
    if pod is None or source is None or destination is None:
        return False
    gateways = connectivity.GatewayPeers() if source.pod_name else context.once(gateway_peers)
    evaluator = PolicyEvaluator((policy.message for policy in policies), gateways)
    connection = PolicyConnection(source, destination, ends.protocol, denial.port)
    decision = evaluator.decide(connection)
    if (decision.egress if denial.is_egress else decision.ingress).basis is DecisionBasis.RULE:
        return True
    # A change can make a gateway connect from its other address. Outside clients can have a
    # gateway's address too, and a client that is denied again is not following a change.
    return (
        event.count <= 1
        and ends.client in gateways.addresses
        and not masquerading_services(context, pod.message)
        and evaluator.decide(connection._replace(source=_ANY_GATEWAY)).ingress.allowed
    )


def _end_of(context: DiagnosisContext, text: str) -> connectivity.ConnectionEnd | None:
    """Return the end for an address or a pod's "namespace/name", or None without a readable pod.

    Users can create Events, and must not learn from one what another team's pod matches.
    """
    if address := parse_address(text):
        return connectivity.ConnectionEnd(address, is_gateway=text in context.once(_bridges))
    namespace, _, name = text.partition("/")
    pod = context.get("pods", namespace, name)
    return connectivity.pod_end(pod.message, namespace_labels(context, namespace)) if pod else None


def _bridges(context: DiagnosisContext) -> set[str]:
    """Return the bridge addresses of all gateway nodes."""
    nodes = (entry.message for entry in context.cluster.list("nodes"))
    return set(chain.from_iterable(map(network_policy.gateway_bridge_addresses, nodes)))


def _add_to_pod(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the denied Services of a pod whose failure they may explain."""
    if all(problem.reason not in _SYMPTOMS for problem in diagnosis.problems):
        return
    denied = denied_services(context, entry)
    if denied.problems:
        # Waits and lists show only the first problem.
        first = diagnosis.problems[0]
        detail = "; ".join((first.detail or first.cause, *denied.causes))
        diagnosis.problems[0] = replace(first, detail=detail)
        diagnosis.include(denied)


def _add_to_workload(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the denied Services of a revision that was rolled back, whose pods are gone."""
    if not context.is_brief and readiness.is_true(entry.message.status.conditions, ROLLED_BACK):
        diagnosis.include(denied_services(context, entry))


def denied_services(context: DiagnosisContext, entry: CacheEntry) -> Diagnosis:
    """Return a notice for each Service that a pod is meant to reach, but that policies deny.

    `entry` is a pod, or a workload that stands for its template. Call this only if it has a
    problem, because a pod need not use every Service that its variables name. As with
    `why connection`, the caller must be allowed to list the policies.
    """
    diagnosis, namespace = Diagnosis(), entry.key.namespace
    if not context.once(_has_policies):
        return diagnosis
    pod: core.Pod = entry.message
    if entry.key.resource != "pods":
        template = workloads.template_of(entry)
        pod = core.Pod(metadata=template.metadata, spec=template.spec)
        pod.metadata.namespace, pod.metadata.name = entry.key[1:]
    known: dict[object, list[service_references.ServiceReference]] = context.once(_references)
    owner = (entry.key.resource == "pods" and entry.owner) or entry.key  # Its pods are alike.
    if owner not in known:
        known[owner] = service_references.find(context, pod, entry.message)
    source = connectivity.pod_end(pod, namespace_labels(context, namespace))
    reported: set[Key] = set()
    for service, port in known[owner]:
        if service.key in reported or len(reported) == DENIALS_MAX:
            continue
        if policies := _denying_policies(context, source, service, port):
            reported.add(service.key)
            prefix = "" if service.key.namespace == namespace else f"{service.key.namespace}/"
            name = f"{prefix}service/{service.key.name}"
            offered = [item.port for item in service.message.spec.ports if item.protocol == "TCP"]
            shown_port = port if port in offered else next(iter(offered), "PORT")
            diagnosis.note(
                SERVICE_DENIED,
                f"NetworkPolicy {format_names(policies)} denies the connection to {name}, which "
                "the pod's configuration names",
                "print a policy that allows this connection",
                f"holdfast why connection {_lasting_name(context, entry)} {name}:{shown_port} "
                f"-n {namespace}",
            )
    return diagnosis


def _has_policies(context: DiagnosisContext) -> bool:
    return bool(context.cluster.list(network_policy.RESOURCE))


def _references(_: DiagnosisContext) -> dict[object, list[service_references.ServiceReference]]:
    return {}


def _lasting_name(context: DiagnosisContext, entry: CacheEntry) -> str:
    """Return "kind/name" of a pod's Deployment, which outlives a rollback, or of the object."""
    owner = owners.controller_of(entry.message.metadata)
    if owner is not None and owner.kind == "ReplicaSet":
        replica_set = context.get(workloads.SETS, entry.key.namespace, owner.name)
        parent = owners.controller_of(replica_set.message.metadata) if replica_set else None
        if parent is not None and parent.kind == "Deployment":
            return f"deployment/{parent.name}"
    return context.object_name(entry)


def _denying_policies(
    context: DiagnosisContext,
    source: connectivity.ConnectionEnd,
    service: CacheEntry[core.Service],
    port: int,
) -> list[str]:
    """Return the policies that deny a Service's TCP port, or all of its ports if `port` is 0.

    The result is empty if any of those connections may be allowed.
    """
    namespace = service.key.namespace
    evaluator = context.once(_readable_policies, source.namespace, namespace)
    names: dict[str, None] = {}
    for server in context.once(_servers, service):
        version = source.address.version if source.address else None
        end = connectivity.pod_end(server.message, namespace_labels(context, namespace), version)
        for number in _target_ports(context, source, service.message, end, port)[:PORTS_MAX]:
            decision = evaluator.decide(PolicyConnection(source, end, "TCP", number))
            denials = [side for side in decision if not side.allowed and not side.needs_address]
            if not denials:
                return []
            names |= {name: None for side in denials for name in side.policies}
    return [name.removeprefix(f"{source.namespace}/") for name in names]


def _readable_policies(context: DiagnosisContext, *namespaces: str) -> PolicyEvaluator:
    return PolicyEvaluator(
        entry.message
        for namespace in dict.fromkeys(namespaces)
        if namespace and context.may("list", network_policy.RESOURCE, namespace)
        for entry in context.list(network_policy.RESOURCE, namespace)
    )


def _servers(context: DiagnosisContext, service: CacheEntry) -> list[CacheEntry]:
    compared = islice(services.selected_pods(context, service), COMPARED_MAX)
    return [*islice(filter(None, compared), SERVERS_MAX)]


def _target_ports(
    context: DiagnosisContext,
    source: connectivity.ConnectionEnd,
    service: core.Service,
    server: connectivity.ConnectionEnd,
    port: int,
) -> list[int]:
    """Return the ports of a Service's pod at which a connection to `port`, or to any, arrives."""
    offered = [item for item in service.spec.ports if item.protocol == "TCP"]
    if service.spec.clusterIP != "None":
        named = [item for item in offered if item.port == port] or offered
        return [connectivity.target_port(server, item) for item in named]
    if port:  # Clients connect to the pods of a headless Service without translation.
        return [port]
    if offered:
        return [connectivity.target_port(server, item) for item in offered]
    # Any port may be meant, so try each one that a rule could allow.
    in_rules = (
        item.port.intVal
        for namespace in {source.namespace, server.namespace} - {""}
        for policy in context.list(network_policy.RESOURCE, namespace)
        for rule in network_policy.written_rules(policy.message)
        for item in rule.ports
    )
    return sorted({0, *in_rules, *(number for _, _, number in server.named_ports)})
