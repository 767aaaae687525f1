"""Tells whether the gateways of an entrance accept connections, as the nodes' probes found.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.advice.recovery_steps import repair_step
from holdfast.api.objects.network_probes import NetworkProbeKind
from holdfast.control.features.gateway.controllers.inventory import is_gateway_node
from holdfast.control.features.network import failed_probes
from holdfast.control.features.network.nodes import is_up
from holdfast.control.planning.diagnosis.context import NAMED_MAX, DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.health.entrances import GatewayEntrance


class ProbedGateways(NamedTuple):
    """The results for some ports of an entrance."""

    failures: Diagnosis
    is_total: bool
    """Whether no gateway is left."""
    doubts: Diagnosis
    """The gateways that were not measured, or that fail on other ports."""


def diagnose(
    context: DiagnosisContext, entrance: GatewayEntrance, ports: Collection[int], address: str = ""
) -> ProbedGateways:
    """Check all gateways, or only that of the node which has `address`."""
    nodes = context.once(_gateway_nodes)
    chosen = [n for n in nodes if any(a.address == address for a in n.message.status.addresses)]
    node_ports = {*map(entrance.exposure(context).node_ports.get, ports)}
    failures, doubts, failing = Diagnosis(), Diagnosis(), 0
    for entry in chosen or nodes:
        name, is_readable = entry.key.name, context.may_read(*entry.key)
        failed = failed_probes.failures_of(context, name).get(NetworkProbeKind.GATEWAY, ())
        subject = f"node {name}" if is_readable else "a gateway node"
        target, reason = doubts, failed_probes.NOT_MEASURED
        if probes := [probe for probe in failed if probe.node_port in node_ports]:
            target, reason, failing = failures, failed_probes.GATEWAY_UNREACHABLE, failing + 1
            cause = f"clients cannot connect to {subject}"
            if is_readable:
                cause = f"{subject}: {failed_probes.cause_of(probes)}"
        elif failed:  # A report has room for only a few ports.
            cause = f"clients cannot connect to other ports of {subject}, and perhaps to this one"
        elif failed_probes.is_proxy_silent(entry.message):
            cause = f"it is unknown whether clients reach {subject}, whose netproxy does not answer"
        else:
            continue
        if len(target.problems) < NAMED_MAX and all(p.cause != cause for p in target.problems):
            target.report(
                reason,
                cause,
                "" if is_readable else "have an administrator run `holdfast why -A`",
                steps=[repair_step(name)] if is_readable else [],
                origins=(entry.key,) if is_readable else (),
                blocks=False,
            )
    return ProbedGateways(failures, 0 < failing == len(chosen or nodes), doubts)


def _gateway_nodes(context: DiagnosisContext) -> list[CacheEntry[Node]]:
    entries = context.cluster.list("nodes")
    return [entry for entry in entries if is_gateway_node(entry) and is_up(entry.message)]
