"""Tests for endpoint draining: which nodes' proxies a pod waits for before it is stopped.

Draining means that a terminating pod keeps running until the nodes' Service proxies have removed
its endpoint. A waiter stands for the request to be notified when a pod is drained, and is released
when that has happened or the wait has timed out. In the test names, a machine is a node.
"""

from __future__ import annotations

from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.control.cache.entries import CacheEntry, CacheEventType, CacheUpdate
from holdfast.control.sessions.endpoint_draining import LIMIT_S, EndpointDrainTracker
from holdfast.control.store.commands import Key

SLICES = "endpointslices.discovery.k8s.io"
SETTLED_TIME = 100.0
"""A time at which a leader whose term began at 0 no longer waits for nodes to connect."""


def entry(revision: int, name: str, *pod_states: str) -> CacheEntry:
    """Return the cache entry of an EndpointSlice with one endpoint per given pod.

    A pod is written as its UID and a suffix: "a" is ready, "a-" is terminating and "a?" is unready.
    """
    message = discovery.EndpointSlice()
    for word in pod_states:
        endpoint = message.endpoints.add()
        endpoint.targetRef.uid = word.rstrip("-?")
        endpoint.conditions.ready = word.isalnum()
        endpoint.conditions.terminating = word.endswith("-")
    return CacheEntry(Key(SLICES, "default", name), revision, 1, message, b"")


class TrackedSlices:
    """A drain tracker and the EndpointSlices that it has been given."""

    def __init__(self) -> None:
        self.tracker: EndpointDrainTracker[str] = EndpointDrainTracker(0.0)
        self.tracker.overdue(SETTLED_TIME)  # Advances the tracker's time past the initial wait.
        self.slices: dict[str, CacheEntry] = {}

    def put_slice(self, revision: int, name: str, *pod_states: str) -> list[str]:
        """Write a slice, with pods in the notation of `entry`. Return the released waiters."""
        old, new = self.slices.get(name), entry(revision, name, *pod_states)
        self.slices[name] = new
        return self.tracker.slices_changed(
            [CacheUpdate(CacheEventType.MODIFIED, old, new, revision)]
        )

    def delete_slice(self, revision: int, name: str) -> list[str]:
        old = self.slices.pop(name)
        return self.tracker.slices_changed(
            [CacheUpdate(CacheEventType.DELETED, old, None, revision)]
        )

    def wait_for(self, uid: str, now: float = SETTLED_TIME) -> list[str]:
        """Register the waiter "ask <uid>" for the pod's drain. Return the released waiters."""
        return self.tracker.wait_for(uid, f"ask {uid}", now)

    def applied(self, node: str, revision: int) -> list[str]:
        """Report that the node's proxy has applied `revision`. Return the released waiters."""
        return self.tracker.applied(node, revision)


def test_pod_that_is_not_a_ready_endpoint_does_not_wait() -> None:
    world = TrackedSlices()
    world.applied("n1", 5)
    world.put_slice(6, "web", "a", "b?")
    assert world.wait_for("c") == ["ask c"]
    assert world.wait_for("b") == ["ask b"]


def test_drain_completes_when_every_machine_has_applied_the_slice() -> None:
    world = TrackedSlices()
    for node in ("n1", "n2", "n3"):
        world.applied(node, 5)
    world.put_slice(6, "web", "a", "b")
    assert world.wait_for("a") == []
    assert world.applied("n1", 6) == []
    assert world.put_slice(7, "web", "a-", "b") == []
    assert world.put_slice(8, "web", "a-", "b", "c") == [], "revision 7 remains the one to apply"
    assert world.applied("n1", 7) == []
    assert world.applied("n1", 8) == []
    assert world.applied("n2", 7) == []
    assert world.applied("n3", 9) == ["ask a"]


def test_pod_of_two_services_is_drained_from_both() -> None:
    world = TrackedSlices()
    world.applied("n1", 5)
    world.put_slice(6, "web", "a")
    world.put_slice(7, "all", "a")
    assert world.wait_for("a") == []
    assert world.put_slice(8, "web", "a-") == []
    assert world.applied("n1", 8) == []
    assert world.put_slice(9, "all", "a-") == []
    assert world.applied("n1", 9) == ["ask a"]


def test_pods_are_drained_by_their_own_revisions() -> None:
    world = TrackedSlices()
    for node in ("n1", "n2"):
        world.applied(node, 5)
    world.put_slice(6, "web", "a", "b")
    assert world.wait_for("a") + world.wait_for("b") == []
    world.put_slice(7, "web", "a-", "b")
    world.put_slice(8, "web", "a-", "b-")
    assert world.applied("n1", 8) == []
    assert world.applied("n2", 7) == ["ask a"]
    assert world.applied("n2", 8) == ["ask b"]


def test_deleted_slice_completes_the_drain() -> None:
    world = TrackedSlices()
    world.applied("n1", 5)
    world.put_slice(6, "web", "a")
    assert world.wait_for("a") == []
    assert world.delete_slice(7, "web") == ["ask a"]
    assert world.wait_for("a") == ["ask a"]


def test_slice_update_is_enough_when_no_proxy_reports() -> None:
    world = TrackedSlices()
    world.put_slice(6, "web", "a")
    assert world.wait_for("a") == []
    assert world.put_slice(7, "web", "a-") == ["ask a"]


def test_machine_that_disconnects_is_not_waited_for() -> None:
    world = TrackedSlices()
    world.applied("n1", 5)
    world.applied("n2", 5)
    world.put_slice(6, "web", "a-")
    assert world.wait_for("a") == []
    assert world.applied("n1", 6) == []
    assert world.applied("n2", 0) == ["ask a"]  # Revision 0 means that the node no longer reports.


def test_unresponsive_machine_is_waited_for_once() -> None:
    world = TrackedSlices()
    world.applied("n1", 5)
    world.applied("n2", 5)
    world.put_slice(6, "web", "a-", "b")
    assert world.wait_for("a") == []
    assert world.applied("n1", 6) == []
    assert world.tracker.overdue(SETTLED_TIME + LIMIT_S - 0.1) == []
    assert world.tracker.overdue(SETTLED_TIME + LIMIT_S) == ["ask a"]
    assert world.applied("n2", 5) == [], "a heartbeat with an old revision does not reinstate n2"
    world.put_slice(7, "web", "b-")
    assert world.wait_for("b") == []
    assert world.applied("n1", 7) == ["ask b"]
    world.applied("n2", 7)
    world.put_slice(8, "web", "c-")
    assert world.wait_for("c") + world.applied("n1", 8) == []
    assert world.applied("n2", 8) == ["ask c"], "n2 has caught up, so it is waited for again"


def test_new_term_waits_for_machines_that_have_not_reported() -> None:
    tracker: EndpointDrainTracker[str] = EndpointDrainTracker(SETTLED_TIME)
    new = entry(6, "web", "a-")
    tracker.slices_changed([CacheUpdate(CacheEventType.ADDED, None, new, 6)])
    tracker.applied("n1", 6)
    assert tracker.wait_for("a", "ask a", SETTLED_TIME + 0.1) == []
    assert tracker.wait_for("b", "ask b", SETTLED_TIME + 0.1) == ["ask b"]
    assert tracker.overdue(SETTLED_TIME + LIMIT_S) == ["ask a"]
