"""Reports a network that an upgrade has left open, and pods that a closed one takes for outsiders.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_network
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.features.network.cluster_network import (
    CLOSE_COMMAND,
    KEY,
    OPEN_EFFECT,
)
from holdfast.api.kinds.indexes import NODE
from holdfast.api.objects.network_access import allowed_ranges, is_closed
from holdfast.control.features.network import nodes
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis

_GUESSED_PREFIX_LENGTHS = {4: 16, 6: 48}


class ClusterPodRanges(NamedTuple):
    """The ranges of --pod-cidr, which no object holds."""

    ranges: Sequence[ip_families.IpRange]


def report_open(context: DiagnosisContext, network: ClusterNetwork, diagnosis: Diagnosis) -> None:
    """Report a network that is open although nobody has chosen that."""
    entries = () if network.spec.access else context.cluster.list("nodes")
    if not any(nodes.has_proxy(entry.message) for entry in entries):
        return
    step = "close it, and add `--allow RANGE` for any machine that must still connect"
    diagnosis.report(
        "NetworkOpen",
        f"the network is open, as it was before the upgrade: {OPEN_EFFECT}",
        steps=[RecoveryStep(step, (CLOSE_COMMAND,))],
        blocks=False,
        is_quiet=True,
        topic="access",
    )


def report_foreign_pods(context: DiagnosisContext, node: Node, diagnosis: Diagnosis) -> None:
    """Report a node whose network plugin gives pods addresses that may not connect.

    One pod stands for all of the node's, so that the cost does not grow with their number.
    """
    entry, pods = context.get(*KEY), context.find(ClusterPodRanges)
    if entry is None or pods is None or not is_closed(entry.message) or not nodes.has_proxy(node):
        return
    on_node = (each.message for each in context.cluster.by_index("pods", NODE, node.metadata.name))
    running = (pod for pod in on_node if pod.status.phase == "Running" and not pod.spec.hostNetwork)
    address = ip_families.parse_unicast(next((pod.status.podIP for pod in running), ""))
    if address is None:
        return
    known = *pods.ranges, *allowed_ranges(entry.message, ip_families.family_of(address))
    if any(address in cidr for cidr in known):
        return
    guess = ip_network((address, _GUESSED_PREFIX_LENGTHS[address.version]), strict=False)
    sources = ",".join((*entry.message.spec.allowedSources, str(guess)))
    step = f"allow the range of its network plugin, here taken to be {guess}"
    diagnosis.report(
        "PodsOutsideNetwork",
        f"its pods have addresses outside the cluster's pod range, such as {address}, so the "
        "closed network keeps them from Services and DNS",
        steps=[RecoveryStep(step, (f"{CLOSE_COMMAND} --allow {sources}",))],
        blocks=False,
    )
