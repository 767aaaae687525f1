"""Tests for the order in which `holdfast down` stops pods that have dependencies."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.cli.cluster.stop_order import KILL_S, StopSequence, StopWave
from holdfast.cli.features.dependencies.dependency_graph import ListedNamespace
from holdfast.cli.features.dependencies.stop_order import waves_of
from holdfast.node.agent.shutdown import CRITICAL


def _pod(name: str, depends_on: str = "", priority: int = 0, node: str = "n1") -> core.Pod:
    pod = core.Pod(spec=core.PodSpec(nodeName=node, priority=priority))
    pod.metadata.name, pod.metadata.namespace = name, "x"
    pod.metadata.annotations[DEPENDS_ON] = depends_on
    return pod


def _waves(*pods: core.Pod) -> list[list[str]]:
    namespace = ListedNamespace([("pods", pod) for pod in pods])
    return [sorted(wave.pods) for wave in waves_of({"x": namespace}, ["n1"])]


def test_dependants_stop_first_and_other_pods_are_not_held() -> None:
    pods = _pod("db"), _pod("web", "pod/api"), _pod("api", "pod/db", node="far"), _pod("other")
    assert _waves(*pods) == [["x/web"], ["x/db"]]


def test_a_cycle_stops_together_and_critical_pods_stop_last() -> None:
    pods = _pod("a", "pod/b"), _pod("b", "pod/a, pod/db"), _pod("db")
    critical = _pod("dns", "pod/db", CRITICAL)
    assert _waves(*pods, critical) == [["x/a", "x/b"], ["x/db"], ["x/dns"]]


def test_a_wave_is_released_when_the_one_before_has_stopped_or_is_out_of_time() -> None:
    sequence = StopSequence([StopWave(frozenset(name), 30) for name in "abc"], 2, now=0)
    assert not sequence.advance("abc", 1)
    assert sequence.advance("bc", 1)
    assert sequence.held() == {"c"}
    assert not sequence.advance("bc", 2 + KILL_S)
    assert sequence.advance("bc", 3 + KILL_S)
    assert not sequence.held()
