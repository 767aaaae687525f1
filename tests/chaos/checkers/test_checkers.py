"""Test that each chaos checker accepts a clean run and detects planted violations.

`good` returns the observations of a clean run, in which node-1 loses power at second 10 and all
control nodes are down from second 40 to 50. Results are keyed by the numbers of the promises in
docs/ARCHITECTURE.md:

- I1, I2, I3: writes are durable, reads are linearizable, and watches are ordered.
- I4: no node is overcommitted.
- I5: a StatefulSet pod never runs twice at once. A `LiveMember` is a sighting of its process.
- I6: a Service keeps its address, and only ready pods answer.
- I7: pods, Services and DNS work without control nodes.
- I8: controllers converge. A `Settling` is one wait for that.
- I9: a node can change only its own objects.

The cases for I11 and I12, and more for I7, are in test_harm.py.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.chaos.checkers.check_results import State
from tests.chaos.checkers.convergence import unsettled
from tests.chaos.checkers.sample import (
    SERVICE,
    endpoints,
    good,
    node,
    object_change,
    pod,
    request,
    service,
)
from tests.chaos.checkers.violations import broken
from tests.chaos.evaluation import check_promises
from tests.chaos.evidence import (
    Attempt,
    Evidence,
    InjectedFault,
    LiveMember,
    ProbeType,
    Request,
    Settling,
    Violation,
)
from tests.chaos.faults import PROXY, Fault, Kind

SLICES = "endpointslices.discovery.k8s.io"


@pytest.fixture
def evidence() -> Evidence:
    return good()


def test_a_clean_run_keeps_every_promise(evidence: Evidence) -> None:
    states = {result.promise: result.state for result in check_promises(evidence, SERVICE)}
    assert list(states) == [f"I{number}" for number in (*range(1, 10), 11, 12)]
    assert set(states.values()) == {State.HELD}


def test_promises_without_observations_are_unchecked() -> None:
    empty = Evidence(1, 1.0, ())
    assert {result.state for result in check_promises(empty, SERVICE)} == {State.UNCHECKED}


@pytest.mark.parametrize("promise", ["I1", "I2", "I3", "I8"])
def test_history_violations_are_reported_by_promise(evidence: Evidence, promise: str) -> None:
    evidence.histories = {promise: [Violation(1.0, "a write is gone")]}
    assert broken(evidence) == {promise: ["a write is gone"]}


def test_an_overcommitted_node_is_a_violation(evidence: Evidence) -> None:
    evidence.object_changes += [
        object_change(20.0, 11, "pods", pod("greedy", "node-2", "1600m")),
        object_change(21.0, 12, "pods", pod("greedy", "node-2", "1600m")),
    ]
    (violation,) = broken(evidence)["I4"]
    assert violation.startswith("node-2 has 2000 of cpu, and its pods request 2100 after greedy")


def test_memory_counts_like_cpu(evidence: Evidence) -> None:
    crowded = [pod(f"crowd-{number}", "node-2", "10m") for number in range(2)]
    for number, crowd_pod in enumerate(crowded):
        crowd_pod.spec.containers[0].resources.requests["memory"].string = "768Mi"
        evidence.object_changes.append(object_change(20.0, 11 + number, "pods", crowd_pod))
    (violation,) = broken(evidence)["I4"]
    assert violation.startswith(f"node-2 has {1 << 30} of memory, and its pods request {3 << 29}")


def test_a_finished_pod_uses_no_capacity(evidence: Evidence) -> None:
    finished = pod("ended", "node-2", "1600m")
    finished.status.phase = "Succeeded"
    evidence.object_changes.append(object_change(20.0, 11, "pods", finished))
    assert not broken(evidence)


def test_events_are_replayed_in_revision_order(evidence: Evidence) -> None:
    """Pods and nodes come from different watches, so their events can arrive out of order."""
    evidence.object_changes += [
        object_change(20.0, 12, "pods", pod("next", "node-2", "1500m")),
        object_change(20.0, 11, "pods", pod("web-1", "node-1")),
    ]
    assert not broken(evidence)


def test_a_stateful_pod_that_runs_twice_is_a_violation(evidence: Evidence) -> None:
    evidence.lives += [LiveMember(tenth / 10, "node-1", "db-0", "a") for tenth in range(400, 421)]
    assert broken(evidence) == {"I5": ["db-0 ran on node-2 and on node-1 at once, for 2.0 s"]}


def test_a_successor_pod_is_not_a_duplicate(evidence: Evidence) -> None:
    evidence.lives += [LiveMember(at_s, "node-1", "db-0", "c") for at_s in (59.8, 60.0, 60.2, 60.4)]
    assert not broken(evidence)


def test_a_changed_cluster_ip_is_a_violation(evidence: Evidence) -> None:
    evidence.object_changes.append(object_change(20.0, 11, "services", service("10.96.9.9")))
    assert broken(evidence) == {"I6": ["the Service's IP changed from 10.96.4.4 to 10.96.9.9"]}


def test_a_wrong_dns_answer_is_a_violation(evidence: Evidence) -> None:
    evidence.requests.append(Request(3.0, 0.01, "node-2", ProbeType.NAME, True, "10.96.9.9"))
    assert broken(evidence) == {"I6": ["the Service resolved to 10.96.9.9, not 10.96.4.4"]}


def test_a_response_from_an_unready_pod_is_a_violation(evidence: Evidence) -> None:
    evidence.object_changes.append(object_change(30.0, 11, SLICES, endpoints("web-2")))
    evidence.requests = [request(29.0), request(33.0), request(36.0)]
    assert broken(evidence) == {"I6": ["web-1 answered node-2 while not ready"]}


def test_requests_failing_too_long_after_a_fault_are_a_violation(evidence: Evidence) -> None:
    evidence.requests.append(request(33.0, answer="refused", ok=False))
    sentence = "a request for the service from node-2 failed 8.0 s after a fault: refused"
    assert broken(evidence) == {"I6": [sentence]}


def test_losing_a_node_with_the_leader_extends_the_time_limit(evidence: Evidence) -> None:
    evidence.injected = evidence.injected[:1]
    evidence.injected[0] = replace(evidence.injected[0], undone_s=35.0, back_s=40.0)
    evidence.requests.append(request(20.0, answer="timed out", ok=False))
    assert "10.0 s after a fault" in broken(evidence)["I6"][0]
    evidence.leaders = [(0.0, "node-1"), (10.5, ""), (11.5, "control-2")]
    assert not broken(evidence)
    evidence.requests.append(request(28.0, answer="timed out", ok=False))
    assert "18.0 s after a fault" in broken(evidence)["I6"][0]


def test_patience_extends_the_time_limits(evidence: Evidence) -> None:
    evidence.requests.append(request(33.0, answer="refused", ok=False))
    evidence.patience = 2.0
    assert not broken(evidence)


def test_requests_may_fail_while_the_local_netproxy_is_down(evidence: Evidence) -> None:
    evidence.requests.append(request(33.0, answer="timed out", ok=False))
    evidence.injected.append(InjectedFault(Fault(Kind.KILL, ("node-2",), PROXY), 26.0, 26.0, 30.0))
    assert not broken(evidence)


def test_a_request_failing_without_a_fault_is_a_violation(evidence: Evidence) -> None:
    evidence.requests.append(request(5.0, answer="refused", ok=False))
    assert "with no preceding fault" in broken(evidence)["I6"][0]


def test_a_failed_request_during_an_outage_is_a_violation(evidence: Evidence) -> None:
    evidence.requests.append(request(41.0, answer="refused", ok=False))
    assert broken(evidence) == {"I7": ["a service request from node-2 failed: refused"]}


def test_a_cluster_that_does_not_settle_is_a_violation(evidence: Evidence) -> None:
    evidence.settlings.append(Settling(55.0, 60.0, "node node-1 is not Ready"))
    assert broken(evidence) == {"I8": ["60 s after a round of faults, node node-1 is not Ready"]}


def test_a_node_changing_another_node_is_a_violation(evidence: Evidence) -> None:
    evidence.attempts.append(Attempt(5.0, "node-1", "change another Node", False, ""))
    assert broken(evidence) == {"I9": ["node-1 tried to change another Node, and it succeeded"]}


def test_a_denied_legitimate_node_request_is_a_violation(evidence: Evidence) -> None:
    evidence.attempts.append(Attempt(5.0, "node-1", "read its own Node", True, "Unauthorized"))
    assert broken(evidence) == {"I9": ["node-1 could not read its own Node: Unauthorized"]}


def test_unsettled_describes_the_first_deviation() -> None:
    objects = {
        ("nodes", "", "node-1"): node("node-1"),
        ("pods", "chaos", "web-1"): pod("web-1", "node-1"),
        (SLICES, "chaos", "web-x"): endpoints("web-1"),
    }
    nodes = frozenset({"node-1"})
    assert unsettled(objects, nodes, SERVICE) == ""
    assert unsettled(objects, nodes | {"node-2"}, SERVICE) == "node node-2 is not Ready"

    terminating_pod = pod("web-2", "node-1")
    terminating_pod.metadata.deletionTimestamp.seconds = 1
    pod_by_expected_message = {
        "pod web-2 is still being deleted": terminating_pod,
        "pod web-2 is on node-9, which does not exist": pod("web-2", "node-9"),
        "web has 1 endpoints, and 2 pods are ready": pod("web-2", "node-1"),
        "pod web-2 is unscheduled although node-1 has room for it": pod("web-2"),
        "": pod("web-2", cpu="1600m"),
    }
    for sentence, other in pod_by_expected_message.items():
        assert unsettled({**objects, ("pods", "chaos", "web-2"): other}, nodes, SERVICE) == sentence
