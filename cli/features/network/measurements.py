"""Evaluates and formats the measured paths between nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from holdfast.api.describe.table import format_table
from holdfast.api.features.network.paths import MeasurementObstacle, find_blockage
from holdfast.api.objects.node_network import BrokenPath
from holdfast.api.rpc.v1.network_paths_pb2 import MeasuredPath
from holdfast.api.rpc.v1.network_pb2 import MeasureNetworkReply, PathEnd
from holdfast.cli.checks.results import (
    SHOWN_MAX,
    CheckResult,
    HealthCheck,
    failure,
    problems_or,
    skipped,
    warning,
)
from holdfast.system.text.phrases import format_count, join_first

LOSS_PERCENT_MAX = 5
"""More loss than this is a warning. One lost probe of 20 is not."""
_OBSTACLES: Mapping[str, CheckResult] = {
    MeasurementObstacle.DOWN: warning("the node does not answer", "`holdfast why -A`"),
    MeasurementObstacle.NO_PROXY: skipped("the node is simulated, or does not use netproxy"),
    MeasurementObstacle.PROXY_STOPPED: warning(
        "netproxy is stopped, or does not manage the routes", "run `holdfast check` on the machine"
    ),
}
_FAILED = warning("netproxy gave no usable answer in time", "try again, and read netproxy's log")


def _paths(reply: MeasureNetworkReply) -> list[tuple[str, MeasuredPath]]:
    paths = [(result.node, path) for result in reply.results for path in result.paths]
    return sorted(paths, key=lambda item: (item[0], item[1].peer))


def _loss_percent(path: MeasuredPath) -> int | None:
    """Return None if nothing was sent, or if the peer is reached but has no proxy to answer."""
    if not path.sent or (path.reachable and not path.received):
        return None
    return round(100 * (1 - path.received / path.sent))


def check_coverage(reply: MeasureNetworkReply) -> list[CheckResult]:
    """Say which nodes did not measure, and why."""
    names: dict[CheckResult, list[str]] = {}
    for name in sorted(reply.ends):
        if obstacle := reply.ends[name].obstacle:
            names.setdefault(_OBSTACLES.get(obstacle, _FAILED), []).append(name)
    results = [
        why._replace(message=f"not measured from {join_first(nodes, SHOWN_MAX)}: {why.message}")
        for why, nodes in names.items()
    ]
    if reply.omitted:
        nodes = format_count(reply.omitted, "more node")
        results.append(skipped(f"not measured from {nodes}: name the nodes that you need"))
    if omitted := sum(result.omitted for result in reply.results):
        paths = format_count(omitted, "path")
        results.append(skipped(f"{paths} left out: a node measures 128, the failing ones first"))
    return results


def check_pairs(reply: MeasureNetworkReply) -> list[CheckResult]:
    """Evaluate each pair of nodes once, with what both of its ends have measured."""
    pairs: dict[frozenset[str], dict[str, MeasuredPath]] = {}
    for node, path in _paths(reply):
        is_down = reply.ends.get(path.peer, PathEnd()).obstacle == MeasurementObstacle.DOWN
        if path.reachable or not is_down:
            pairs.setdefault(frozenset((node, path.peer)), {})[node] = path
    if not pairs:
        return [skipped("there is no pair of nodes to measure")]
    problems = (problem for pair in pairs.values() for problem in _evaluate(pair, reply.ends))
    return problems_or(
        f"pod traffic passes for {format_count(len(pairs), 'pair')} of nodes", problems
    )


def _evaluate(
    pair: Mapping[str, MeasuredPath], ends: Mapping[str, PathEnd]
) -> Iterator[CheckResult]:
    node, worst = min(
        pair.items(), key=lambda end: (not end[1].sent, end[1].reachable, not end[1].relay)
    )
    between = "between " + " and ".join(sorted((node, worst.peer)))
    behind_nat = [name for name in (node, worst.peer) if ends.get(name, PathEnd()).behind_nat]
    blocked = {
        name: BrokenPath(path.peer, path.blocked.port, path.blocked.inbound)
        for name, path in pair.items()
        if path.HasField("blocked")
    }
    # An end that is cut off but sees no lost packets knows a better cause, such as a missing key.
    causes = [
        f"on {name}, {path.reason}"
        for name, path in pair.items()
        if path.sent and not path.reachable and name not in blocked and path.reason
    ]
    is_stopped = ends.get(worst.peer, PathEnd()).obstacle == MeasurementObstacle.PROXY_STOPPED
    if is_stopped and worst.blocked.inbound:
        causes.append(f"netproxy is stopped on {worst.peer}")
    blockage = None if causes else find_blockage(blocked, behind_nat)
    cause, fix = blockage or (
        "; ".join(causes) or worst.reason or "the cause is unknown",
        "run `holdfast check` on both machines",
    )
    if not worst.reachable:
        yield (
            failure(f"pod traffic does not pass {between}: {cause}", fix)
            if worst.sent
            else skipped(f"the path {between} was not probed: {cause}")
        )
        return
    if worst.relay and len(behind_nat) < 2:
        yield warning(f"{worst.relay} relays the traffic {between}: {cause}", fix)
    if (loss := max(_loss_percent(path) or 0 for path in pair.values())) > LOSS_PERCENT_MAX:
        yield warning(f"{loss}% of the probes {between} were lost", "check the load on that link")


CHECKS = (
    HealthCheck("nodes", "whether each node measured", MeasureNetworkReply, check_coverage),
    HealthCheck("paths", "pod traffic between each two nodes", MeasureNetworkReply, check_pairs),
)


def format_paths(reply: MeasureNetworkReply) -> list[str]:
    """Return a table with a row for each measured direction and an empty line, or nothing."""
    rows = [
        [
            node,
            path.peer,
            (path.path or "none") + (f" via {path.relay}" if path.relay else ""),
            str(path.mtu or "-"),
            f"{path.delay_us / 1000:.1f}ms" if path.received else "-",
            "-" if (loss := _loss_percent(path)) is None else f"{loss}%",
            path.reason,
        ]
        for node, path in _paths(reply)
    ]
    header = ["FROM", "TO", "PATH", "MTU", "DELAY", "LOSS", "REASON"]
    return [*format_table(header, rows), ""] if rows else []


def to_json(reply: MeasureNetworkReply) -> dict[str, Any]:
    """Return the measurements as a JSON object. What is unknown or does not apply is null."""
    return {
        "paths": [
            {
                "from": node,
                "to": path.peer,
                "path": path.path,
                "relay": path.relay or None,
                "endpoint": path.endpoint or None,
                "reachable": path.reachable,
                "mtu": path.mtu or None,
                "delayMs": path.delay_us / 1000 if path.received else None,
                "lossPercent": _loss_percent(path),
                "blocked": {"port": path.blocked.port, "inbound": path.blocked.inbound}
                if path.HasField("blocked")
                else None,
                "reason": path.reason,
            }
            for node, path in _paths(reply)
        ],
        "wireguard": {each.node: each.wireguard for each in reply.results if each.wireguard},
    }
