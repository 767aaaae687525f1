"""Turns the nodes' failed probes into problems of the nodes that are at fault.

A node is believed about itself. What other nodes find counts only if all of its observers agree.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, repair_step, shell_line
from holdfast.api.kinds.indexes import FAILED_PROBES, NETWORK_REPORT
from holdfast.api.objects import network_probes
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.network_probes import SKIP_ANNOTATION, FailedProbe, NetworkProbeKind
from holdfast.api.objects.node_network import NETPROXY_DOWN, report_of
from holdfast.control.features.network.nodes import has_proxy, is_up
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.nodes import is_in_maintenance
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.system.network.ip_families import canonical_address

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node

NOT_MEASURED = "NetworkNotMeasured"
GATEWAY_UNREACHABLE = "GatewayUnreachable"
_SYMPTOMS = {
    NetworkProbeKind.ADDRESS: ("AddressLost", "its machine no longer has the address {}"),
    NetworkProbeKind.GATEWAY: (GATEWAY_UNREACHABLE, "clients cannot connect to its gateway at {}"),
    NetworkProbeKind.DNS: ("DNSUnreachable", "its pods get no answer from the cluster DNS at {}"),
    NetworkProbeKind.SERVICES: ("ServicesUnreachable", "its pods cannot reach Services"),
    NetworkProbeKind.PODS: ("PodsUnreachable", "packets do not reach its pods at {}"),
    NetworkProbeKind.HOST_PORTS: ("HostPortUnreachable", "clients cannot reach its host ports {}"),
    NetworkProbeKind.API: ("APIUnreachable", "pods cannot connect to the API at {}"),
    NetworkProbeKind.UPSTREAM_DNS: (
        "UpstreamDNSFailing",
        "its pods' lookups of outside names keep failing at the DNS server {}",
    ),
    NetworkProbeKind.RESOLV_CONF: (
        "NoUpstreamDNS",
        "its pods' lookups of outside names keep failing, because /etc/resolv.conf has no server",
    ),
}
_OFTEN_RESTRICTED = (NetworkProbeKind.GATEWAY, NetworkProbeKind.HOST_PORTS, NetworkProbeKind.API)
_UPSTREAM = (NetworkProbeKind.UPSTREAM_DNS, NetworkProbeKind.RESOLV_CONF)

NodeFailures = Mapping[NetworkProbeKind, Sequence[FailedProbe]]


def failures_of(context: DiagnosisContext, name: str) -> NodeFailures:
    """Return what does not work on a node, whether or not the caller may read it."""
    return context.once(_by_node).get(name, {})


def is_proxy_silent(node: Node) -> bool:
    """Return whether a node's agent gets no answer from netproxy, whose report is then stale."""
    state = condition(node.status.conditions, "NetworkUnavailable")
    reasons = network_probes.PROXY_SILENT, NETPROXY_DOWN
    return is_up(node) and state is not None and state.reason in reasons


def _by_node(context: DiagnosisContext) -> dict[str, dict[NetworkProbeKind, list[FailedProbe]]]:
    reports: dict[tuple[str, NetworkProbeKind], dict[str, list[FailedProbe]]] = {}
    for entry in context.cluster.by_index("nodes", NETWORK_REPORT, FAILED_PROBES):
        name, node = entry.key.name, entry.message
        if is_up(node) and not is_proxy_silent(node):
            for probe in report_of(node.metadata.annotations).failed:
                by_reporter = reports.setdefault((probe.peer or name, probe.kind), {})
                by_reporter.setdefault(name, []).append(probe)
    failures: dict[str, dict[NetworkProbeKind, list[FailedProbe]]] = {}
    for (name, kind), by_reporter in reports.items():
        probes = by_reporter.get(name) or by_reporter[min(by_reporter)]
        subject = context.cluster.get("nodes", "", name)
        if subject and is_up(subject.message) and len(by_reporter) >= probes[0].observers:
            failures.setdefault(name, {})[kind] = probes
    return failures


def cause_of(probes: Sequence[FailedProbe]) -> str:
    """Describe the failures of one kind on one node, which the sentence calls "it"."""
    first = probes[0]
    symptom = _SYMPTOMS[first.kind][1].format(format_names(probe.target for probe in probes))
    if first.kind not in _OFTEN_RESTRICTED:
        return symptom
    if first.peer:
        return f"{symptom}: other nodes are {'refused' if first.is_refused else 'not answered'}"
    if first.is_refused:
        return f"{symptom}: the machine refuses the connections"
    return f"{symptom}: the machine drops the packets, probably in a firewall such as ufw"


def diagnose_probes(context: DiagnosisContext, node: Node) -> Diagnosis:
    """Report what does not work on a node, and what could not be measured."""
    diagnosis, name = Diagnosis(), node.metadata.name
    failures = failures_of(context, name)
    if NetworkProbeKind.ADDRESS in failures:  # It explains all others.
        failures = {NetworkProbeKind.ADDRESS: failures[NetworkProbeKind.ADDRESS]}
    state = condition(node.status.conditions, "NetworkUnavailable")
    if is_proxy_silent(node) and state.status == "Unknown":  # The rule of nodes reports True.
        diagnosis.report(
            NOT_MEASURED,
            "it is unknown whether its DNS, Services and gateway work, because its netproxy does "
            "not answer",
            steps=[repair_step(name, "restart netproxy")],
            since=state.lastTransitionTime.seconds,
            blocks=False,
        )
    for kind in (kind for kind in NetworkProbeKind if kind in failures):
        step = _step(name, failures[kind][0])
        diagnosis.report(_SYMPTOMS[kind][0], cause_of(failures[kind]), steps=[step], blocks=False)
        if failures[kind][0].peer:
            diagnosis.suggest("allow those ports in any firewall between the machines")
    if upstream := failures.keys() & set(_UPSTREAM):
        text = "if its pods are not meant to resolve outside names, turn this probe off"
        diagnosis.suggest(text, _skip_command(node, upstream))
    if restricted := failures.keys() & set(_OFTEN_RESTRICTED):
        diagnosis.suggest(
            "if a firewall admits only certain clients on purpose, turn these probes off",
            _skip_command(node, restricted),
        )
    if diagnosis.problems and is_in_maintenance(context, name):
        diagnosis.update(state=ProblemState.IN_PROGRESS)
    _note_gaps(node, diagnosis)
    return diagnosis


def _step(name: str, probe: FailedProbe) -> RecoveryStep:
    if probe.kind is NetworkProbeKind.UPSTREAM_DNS:
        text = "make that server answer this machine, or name a working one in /etc/resolv.conf"
        return RecoveryStep(text, (), name)
    if probe.kind is not NetworkProbeKind.RESOLV_CONF:
        return repair_step(name, "repair its network settings, firewall and services")
    if not (former := canonical_address(probe.target)):
        return RecoveryStep("add a nameserver line to /etc/resolv.conf", (), name)
    command = shell_line("printf", r"\nnameserver %s\n", former) + " >>/etc/resolv.conf"
    return RecoveryStep("put back the DNS server that the machine had", (command,), name)


def _skip_command(node: Node, kinds: Set[str]) -> str:
    skipped = ",".join(sorted(network_probes.skipped_kinds(node.metadata.annotations) | kinds))
    setting = f"{SKIP_ANNOTATION}={skipped}"
    return shell_line("holdfast", "annotate", "--overwrite", "node", node.metadata.name, setting)


def diagnose_coverage(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report the nodes that cannot probe themselves. Their other problems are still known."""
    nodes = context.cluster.list("nodes")
    gaps = [f"{entry.key.name} ({why})" for entry in nodes if (why := _obstacle(entry.message))]
    text = f"DNS, Services and host ports are not probed on {format_names(gaps)}"
    return {"network": Diagnosis(unmeasured=text)} if gaps else {}


def _obstacle(node: Node) -> str:
    if not has_proxy(node) or not is_up(node):
        return ""
    return report_of(node.metadata.annotations).probe_obstacle


def _note_gaps(node: Node, diagnosis: Diagnosis) -> None:
    """Add what is not measured although nothing is broken."""
    if obstacle := _obstacle(node):
        cause = f"it is unknown whether its DNS, Services and host ports work, because {obstacle}"
        diagnosis.note(NOT_MEASURED, cause)
    skipped = network_probes.skipped_kinds(node.metadata.annotations)
    if not skipped.issubset(NetworkProbeKind):
        valid = ", ".join(NetworkProbeKind)
        diagnosis.note(
            "InvalidAnnotation", f"its annotation {SKIP_ANNOTATION} may list only {valid}"
        )
    elif skipped:
        cause = (
            f"its annotation {SKIP_ANNOTATION} turns off these probes: {', '.join(sorted(skipped))}"
        )
        diagnosis.note("ProbesSkipped", cause)
