"""The summary of a plan, as `holdfast plan` and the dashboard show it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import planning_pb2 as wire

METHOD = "/holdfast.api.rpc.v1.Planning/Plan"
TIMEOUT_S = 180.0
"""Longer than the control node's own time limit for a plan."""
NODES_NAMED = 4
"""How many nodes the summary names for one workload."""

Singular = Callable[[str], str]
"""Returns the singular name of a resource."""


def plan_lines(counts: Counter[str], reply: wire.PlanReply, singular: Singular) -> list[str]:
    """Return the summary. `counts` has the number of objects by outcome, such as "created"."""
    return [*_summary(counts, reply, singular), *_network_effects(reply)]


def _summary(counts: Counter[str], reply: wire.PlanReply, singular: Singular) -> Iterator[str]:
    totals = [f"{counts[word]} {word}" for word in ("created", "changed", "unchanged")]
    totals += [f"{counts['pruned']} pruned"] if counts["pruned"] else []
    if counts["deleted"]:
        totals = [f"{counts['deleted']} deleted"]
    yield f"Objects: {', '.join(totals)}"
    if reply.cost_change:
        yield f"Cost: {reply.cost_change}"
    if not (reply.effects or reply.waiting or reply.remarks):
        yield "Pods: none would be created or removed"
        return
    yield "Pods:"
    for effect in reply.effects:
        parts = (
            [f"{effect.made} created{_format_node_counts(dict(effect.nodes))}"]
            if effect.made
            else []
        )
        parts += [f"{effect.removed} removed"] if effect.removed else []
        yield f"  {_owner_name(effect, singular)}: {', '.join(parts)}"
    for waiting in reply.waiting:
        verb = "waits" if waiting.pods == 1 else "wait"
        owner = _owner_name(waiting, singular)
        yield f"  {owner}: {waiting.pods} {verb} for a node: {waiting.reason}"
    for remark in reply.remarks:
        yield f"  {remark}"


def _network_effects(reply: wire.PlanReply) -> Iterator[str]:
    sections = {"Routes:": reply.route_changes, "Connections:": reply.lost_connections}
    for heading, sentences in sections.items():
        if sentences:
            yield heading
        yield from (f"  {sentence}" for sentence in sentences)


def _owner_name(item: wire.Effect | wire.Waiting, singular: Singular) -> str:
    return f"{singular(item.resource)}/{item.name} ({item.namespace})"


def _format_node_counts(nodes: dict[str, int]) -> str:
    """Format pod counts by node, as in " (node-0: 2, node-1: 1)"."""
    if not nodes:
        return ""
    ordered = sorted(nodes.items(), key=lambda item: (-item[1], item[0]))
    parts = [f"{node}: {count}" for node, count in ordered[:NODES_NAMED]]
    omitted = len(ordered) - NODES_NAMED
    parts += (
        [f"{omitted} more nodes: {sum(n for _, n in ordered[NODES_NAMED:])}"] if omitted > 0 else []
    )
    return f" ({', '.join(parts)})"
