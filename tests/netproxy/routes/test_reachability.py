"""Test which peers are probed and reported, and when a path notice takes effect.

In a path notice, a peer says whether it considers this node off-link, so that the two nodes need
the tunnel. `requested` holds the peers whose notice asked for the tunnel and was accepted. A miss
is a probe that gets no answer.
"""

from __future__ import annotations

from collections.abc import Collection

from holdfast.netproxy.reporter import PROBLEM_CHARACTERS_MAX
from holdfast.netproxy.routes.desired import RoutedNode
from holdfast.netproxy.routes.paths import HostUplink, PeerPath, plan_paths
from holdfast.netproxy.routes.reachability import (
    DIRECT_FAILURES_MAX,
    MISSES_MAX,
    PEERS_PER_ROUND,
    SUSPECTS_PER_ROUND,
    TUNNEL_FAILURES_MAX,
    PodReachability,
)

OWN = RoutedNode("n0", ("192.168.7.254",), ("10.244.0.0/24",))


def peers(count: int, requested: Collection[str] = (), prefix: str = "n") -> dict[str, PeerPath]:
    others = [
        RoutedNode(f"{prefix}{n}", (f"192.168.7.{n}",), (f"10.244.{n}.0/24",), serving=True)
        for n in range(1, count + 1)
    ]
    uplink = HostUplink(1500, ("192.168.7.0/24",))
    return dict(plan_paths(OWN, OWN.addresses[0], others, uplink, requested).peers)


def reachability_for(paths: dict[str, PeerPath]) -> PodReachability:
    reachability = PodReachability(OWN.name)
    reachability.set_peers(paths)
    return reachability


def run_rounds(
    reachability: PodReachability, rounds: int, silent_peers: Collection[str]
) -> set[str]:
    """Run rounds of probes that all peers except `silent_peers` answer. Return the probed peers."""
    probed: set[str] = set()
    for _ in range(rounds):
        batch = reachability.next_round()
        assert len(batch) <= PEERS_PER_ROUND + SUSPECTS_PER_ROUND
        for name, path in batch.items():
            reachability.record(name, path, name not in silent_peers)
        probed.update(batch)
    return probed


def test_bounded_rounds_cover_every_peer_even_if_all_are_silent() -> None:
    paths = peers(10 * PEERS_PER_ROUND)
    assert run_rounds(reachability_for(paths), 10, paths) == set(paths)


def test_only_misses_in_a_row_are_reported_and_one_answer_clears_them() -> None:
    reachability = reachability_for(peers(200))
    run_rounds(reachability, MISSES_MAX - 1, ["n1"])
    assert reachability.problems() == []
    run_rounds(reachability, 1, ["n1"])
    (problem,) = reachability.problems()
    assert problem.startswith("cannot reach the pods of n1 directly: ")
    run_rounds(reachability, 1, [])
    assert reachability.problems() == []


def test_a_peer_that_is_no_longer_probed_is_no_longer_reported() -> None:
    paths = peers(2)
    reachability = reachability_for(paths)
    run_rounds(reachability, MISSES_MAX, paths)
    reachability.set_peers({"n1": paths["n1"]._replace(probes=())})
    reachability.record("n2", paths["n2"], answered=False)
    assert (reachability.problems(), reachability.next_round()) == ([], {})


def test_the_problem_text_stays_within_its_limit_with_long_node_names() -> None:
    paths = peers(9, prefix="n" * 62)
    reachability = reachability_for(paths)
    run_rounds(reachability, MISSES_MAX, paths)
    (problem,) = reachability.problems()
    assert "and other nodes" in problem and len(problem) <= PROBLEM_CHARACTERS_MAX


def test_a_notice_changes_only_a_path_that_fails() -> None:
    reachability = reachability_for(peers(2))
    run_rounds(reachability, 1, ["n1"])
    for sender in ("192.168.7.1", "192.168.7.2", "192.168.7.99"):
        reachability.receive_notice(sender, off_link=True)
    assert reachability.requested == {"n1"}
    reachability.set_peers(peers(2, reachability.requested))
    reachability.receive_notice("192.168.7.1", off_link=False)
    assert reachability.requested == {"n1"}
    run_rounds(reachability, 1, ["n1"])
    reachability.receive_notice("192.168.7.1", off_link=False)
    assert not reachability.requested


def fail_with_notices(reachability: PodReachability, rounds: int) -> None:
    for _ in range(rounds):
        run_rounds(reachability, 1, ["n1", "n2"])
        reachability.receive_notice("192.168.7.1", off_link=False)


def test_only_a_live_peer_whose_route_keeps_failing_moves_to_the_tunnel_and_back() -> None:
    reachability = reachability_for(peers(2))
    for _ in range(3):
        fail_with_notices(reachability, DIRECT_FAILURES_MAX - 1)
        run_rounds(reachability, 1, ["n2"])
    assert not reachability.measured
    fail_with_notices(reachability, DIRECT_FAILURES_MAX)
    assert reachability.measured == {"n1"}

    reachability.set_peers(peers(2, reachability.measured))
    run_rounds(reachability, 2 * TUNNEL_FAILURES_MAX, ["n1"])
    assert reachability.needs_tunnel("n1") and not reachability.has_untested_paths
    fail_with_notices(reachability, TUNNEL_FAILURES_MAX)
    assert not reachability.needs_tunnel("n1")
