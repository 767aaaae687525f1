"""Test which probes a round sends, when a failure is reported, and which resolvers are kept."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from holdfast.api.objects.network_probes import FailedProbe, NetworkProbeKind
from holdfast.netproxy.dependencies import misses
from holdfast.netproxy.dependencies.misses import DependencyResult, MissCounter
from holdfast.netproxy.dependencies.targets import predecessors
from holdfast.netproxy.dns.host_resolvers import loopback_resolvers
from holdfast.netproxy.routes.probes import bound_socket


@pytest.mark.parametrize(
    ("kind", "limit"),
    [
        (NetworkProbeKind.DNS, misses.MISSES_MAX),
        (NetworkProbeKind.GATEWAY, misses.FIRST_MISSES_MAX),
    ],
)
def test_only_an_answer_ends_a_failure(kind: NetworkProbeKind, limit: int) -> None:
    counter, probe = MissCounter(), FailedProbe(kind, "a")
    for _ in range(limit):
        assert not counter.failures()
        counter.record(probe, DependencyResult.LOST)
    restarted = MissCounter(counter.failures())
    restarted.record(probe, DependencyResult.REFUSED)
    assert restarted.failures() == (probe,)
    restarted.record(probe, DependencyResult.ANSWERED)
    assert not restarted.failures() and not restarted.has_suspects


def test_rounds_have_a_fixed_size_and_cover_all_targets() -> None:
    probes = [FailedProbe(NetworkProbeKind.PODS, str(number)) for number in range(100)]
    counter, seen = MissCounter(), set()
    for _ in range(25):
        seen.update(chosen := counter.next_round(probes))
        assert len(chosen) <= 2 * misses.PER_ROUND
        for probe in chosen:
            counter.record(probe, DependencyResult.LOST)
    assert seen == set(probes) and len(counter.failures()) == misses.PER_ROUND
    assert not counter.next_round([]) and not counter.failures()


@pytest.mark.parametrize(("names", "count"), [("a", 0), ("ab", 1), ("abc", 2), ("abcdef", 2)])
def test_all_nodes_have_equally_many_observers(names: str, count: int) -> None:
    observed = [peer for name in names for peer in predecessors(name, names.replace(name, ""))]
    assert Counter(observed) == Counter(names * count)


def test_a_loopback_resolver_is_kept_only_if_it_listens(tmp_path: Path) -> None:
    (path := tmp_path / "resolv.conf").write_text("nameserver 127.0.1.1\nnameserver 127.0.1.2\n")
    with bound_socket("127.0.1.1", 0) as server:
        kept = loopback_resolvers(path, server.getsockname()[1])
    assert kept == {"127.0.0.53", "127.0.0.54", "127.0.1.1"}
