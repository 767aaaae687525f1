"""The steps that give an entrance a gateway or an address. None repeats what is done already.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Set as AbstractSet

from holdfast.api.advice.recovery_steps import RecoveryStep, repair_step, shell_line
from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.objects import host_ports, readiness
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.control.features.gateway.controllers.inventory import is_gateway_node
from holdfast.control.planning.diagnosis.context import NAMED_MAX, DiagnosisContext

NO_NODES, ONLY_LOOPBACK = "NoGatewayNodes", "LoopbackAddress"
"""Reasons of a Service's condition `SERVED`."""
_HINTS = {
    NO_NODES: f"have an administrator give a node the label {GATEWAY_NODE_LABEL}=true",
    ONLY_LOOPBACK: "connect the gateway's machine to a network, and restart its node agent",
}


def outage_hint(reason: str) -> str:
    """Return the advice for an entrance that no gateway serves, where there is no step."""
    default = "if this lasts, have an administrator read the gateway's log on its nodes"
    return _HINTS.get(reason, default)


def outage_steps(context: DiagnosisContext, reason: str) -> list[RecoveryStep]:
    """Return the steps for an entrance that no gateway has served for a while."""
    if reason == NO_NODES:
        return label_steps(context)
    names = [name for name, is_gateway in context.once(_ready_nodes) if is_gateway]
    return [] if reason == ONLY_LOOPBACK else [*map(repair_step, names[:NAMED_MAX])]


def label_steps(context: DiagnosisContext) -> list[RecoveryStep]:
    """Return the step that makes a node a gateway, if the caller may list a ready one."""
    label = f"{GATEWAY_NODE_LABEL}=true"
    return [
        RecoveryStep(
            f"run the gateway on a node, such as {name}",
            (shell_line("holdfast", "label", "--overwrite", "node", name, label),),
        )
        for name, _ in context.once(_ready_nodes)[:1]
    ]


def host_port_steps(
    context: DiagnosisContext, tcp_ports: AbstractSet[int], udp_ports: AbstractSet[int]
) -> list[RecoveryStep]:
    """Return the step that adds these to the allowed host ports, unless they are among them."""
    entry = context.cluster.get("namespaces", "", SETTINGS_NAMESPACE)
    settings = entry.message if entry else None
    tcp, udp = host_ports.allowed(settings), host_ports.allowed(settings, "UDP")
    if tcp >= tcp_ports and udp >= udp_ports:
        return []
    numbers = ",".join(host_ports.port_names(tcp | tcp_ports, udp | udp_ports))
    value = f"{host_ports.HOST_PORTS_ANNOTATION}={numbers}"
    command = shell_line(
        "holdfast", "annotate", "--overwrite", "namespace", SETTINGS_NAMESPACE, value
    )
    return [RecoveryStep("have an administrator allow the gateway these host ports", (command,))]


def _ready_nodes(context: DiagnosisContext) -> list[tuple[str, bool]]:
    """Return the name of each readable node that is ready, and whether it may run a gateway."""
    ready = (entry for entry in context.list("nodes") if readiness.node_ready(entry.message))
    return sorted((entry.key.name, is_gateway_node(entry)) for entry in ready)
