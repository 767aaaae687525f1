"""The check of the routes to other federated clusters.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass

from holdfast.cli.checks.results import CheckResult, problems_or, warning


@dataclass(frozen=True, slots=True)
class PeerNodesFact:
    """The nodes of the other members."""

    count: int
    unrouted: tuple[tuple[str, str], ...] = ()
    """The name of each node whose pods get no route, and the reason."""


def check_peer_nodes(fact: PeerNodesFact) -> list[CheckResult]:
    """Check that the pods of all those nodes can be routed."""
    fix = "correct the node's address or pod range in its own cluster"
    return problems_or(
        f"{fact.count} node(s) of other clusters",
        (
            warning(f"the pods of {name} are not routed: {reason}", fix)
            for name, reason in fact.unrouted
        ),
    )
