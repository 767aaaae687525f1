"""Tells health rules between which nodes pod traffic does not pass, from the nodes' reports.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from holdfast.api.advice.recovery_steps import repair_step
from holdfast.api.features.network.paths import MeasurementObstacle, find_blockage
from holdfast.api.kinds.indexes import BROKEN_PATHS, NETWORK_REPORT
from holdfast.api.objects.network_probes import NetworkProbeKind
from holdfast.api.objects.node_network import BrokenPath, report_of
from holdfast.control.features.network.failed_probes import failures_of, is_proxy_silent
from holdfast.control.features.network.nodes import is_up, path_end
from holdfast.control.planning.diagnosis.context import NAMED_MAX, DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.store.commands import Key

REASON = "NetworkPathBroken"
_Graph = dict[str, dict[str, BrokenPath | None]]


def broken_peers(context: DiagnosisContext) -> Mapping[str, Collection[str]]:
    """Return the peers from which each node is cut off. A node that is down does not count."""
    return context.once(_graph)


def _graph(context: DiagnosisContext) -> _Graph:
    """Return each node's report by peer, with None where only the peer has one."""
    graph: _Graph = {}
    for entry in context.cluster.by_index("nodes", NETWORK_REPORT, BROKEN_PATHS):
        name, node = entry.key.name, entry.message
        if not is_up(node):
            continue
        for path in report_of(node.metadata.annotations).broken:
            if path.peer != name and not context.once(_is_down, path.peer):
                graph.setdefault(name, {})[path.peer] = path
                graph.setdefault(path.peer, {}).setdefault(name, None)
    return graph


def _is_down(context: DiagnosisContext, name: str) -> bool:
    return path_end(context.cluster, name).obstacle == MeasurementObstacle.DOWN


def culprit_of(context: DiagnosisContext, one: str, other: str) -> str:
    """Return the end of a broken path that is at fault, or "" if both look alike."""
    ranks = {name: context.once(_suspicion, name) for name in (one, other)}
    if "/" in one + other or ranks[one] == ranks[other]:
        return ""
    return max(ranks, key=ranks.__getitem__)


def _suspicion(context: DiagnosisContext, name: str) -> tuple[bool, bool, int]:
    entry = context.cluster.get("nodes", "", name)
    is_silent = entry is not None and is_proxy_silent(entry.message)
    peers = sum("/" not in peer for peer in broken_peers(context)[name])
    return _has_lost_address(context, name), is_silent, peers


def _has_lost_address(context: DiagnosisContext, name: str) -> bool:
    return NetworkProbeKind.ADDRESS in failures_of(context, name)


def diagnose_paths(
    context: DiagnosisContext, nodes: Iterable[str], peers: Collection[str] | None = None
) -> Diagnosis:
    """Report the first few broken paths from nodes that the caller knows, to some or all peers."""
    graph, diagnosis, seen = context.once(_graph), Diagnosis(), set()
    known = graph.keys() & nodes
    for node in sorted(known):
        for peer in sorted(graph[node]):
            if (peers is None or peer in peers) and (peer, node) not in seen:
                seen.add((node, peer))
                is_named = peer in known or context.may_read("nodes", "", peer)
                _report(context, node, peer, peer if is_named else "another node", diagnosis)
            if len(seen) == NAMED_MAX:
                return diagnosis
    return diagnosis


def diagnose_traffic(
    context: DiagnosisContext, sources: Collection[str], targets: Collection[str]
) -> tuple[Diagnosis, bool]:
    """Report the broken paths between two sets of nodes, and whether no other path is left."""
    graph, diagnosis = broken_peers(context), diagnose_paths(context, targets, sources)
    are_broken = (target in graph.get(source, ()) for source in sources for target in targets)
    return diagnosis, bool(diagnosis.problems) and all(are_broken)


def _report(
    context: DiagnosisContext, node: str, peer: str, peer_text: str, diagnosis: Diagnosis
) -> None:
    graph, shown = context.once(_graph), {node: node, peer: peer_text}
    ends = {
        shown[one]: path._replace(peer=shown[other])
        for one, other in ((node, peer), (peer, node))
        if (path := graph[one][other])
    }
    behind_nat = [shown[name] for name in shown if path_end(context.cluster, name).behind_nat]
    moved = [shown[name] for name in shown if _has_lost_address(context, name)]
    blockage = None if moved else find_blockage(ends, behind_nat)
    cause = f"pod traffic does not pass between {node} and {peer_text}"
    cause += f": {blockage.cause}" if blockage else ""
    cause += f": the address of {moved[0]} has changed" if moved else ""
    culprit = culprit_of(context, node, peer)
    suspects = [name for name in shown if shown[name] == name and culprit in ("", name)]
    if cause not in diagnosis.causes:
        diagnosis.report(
            REASON,
            cause,
            f"{blockage.fix}, and measure again" if blockage else "measure the path",
            f"holdfast check network {peer if '/' in node else node}",
            origins=tuple(Key("nodes", "", name) for name in suspects),
            steps=[repair_step(name) for name in suspects if "/" not in name],
            blocks=False,
        )
