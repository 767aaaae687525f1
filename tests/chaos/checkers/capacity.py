"""Check a chaos run: the requests of a node's pods never exceed its allocatable resources.

This is promise I4 in docs/ARCHITECTURE.md. Watch events are replayed in revision order, and a node
is checked after every change to it or to one of its pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness, requests
from tests.chaos.checkers.check_results import CheckResult, check_result
from tests.chaos.evidence import Evidence, ObjectChange, Violation

Key = tuple[str, str]
"""A pod's namespace and name."""


def check(evidence: Evidence) -> CheckResult:
    """Return whether any node was overcommitted, as a `CheckResult`."""
    ledger = _Ledger()
    violations = [
        violation for change in _changes_by_revision(evidence) for violation in ledger.note(change)
    ]
    summary = (
        f"{ledger.bindings:,} pods bound to {len(ledger.offers)} nodes; at most "
        f"{ledger.fullest:.0%} of a node's memory was requested"
    )
    title = "A node's pods never request more than its capacity"
    return check_result("I4", title, ledger.bindings, summary, violations)


def _changes_by_revision(evidence: Evidence) -> Iterator[ObjectChange]:
    changes = [change for change in evidence.object_changes if change.resource in ("nodes", "pods")]
    yield from sorted(changes, key=lambda change: change.revision)


class _Ledger:
    """Tracks the allocatable resources of each node (`offers`) and the requests of its pods.

    `bindings` counts the pods that were seen bound to a node. `fullest` is the highest fraction of
    a node's memory that was requested at any time.
    """

    def __init__(self) -> None:
        self.offers: dict[str, dict[str, int]] = {}
        self.bindings = 0
        self.fullest = 0.0
        self._pods: dict[Key, tuple[str, Mapping[str, int]]] = {}
        self._overcommitted: set[tuple[str, str]] = set()

    def note(self, change: ObjectChange) -> Iterator[Violation]:
        """Apply one event and yield any resulting overcommitment."""
        if change.resource == "nodes":
            if change.object is None:
                self.offers.pop(change.name, None)
                return
            self.offers[change.name] = requests.amounts(change.object.status.allocatable)
            yield from self._check_node(change.name, change)
            return
        key = (change.namespace, change.name)
        previous_node, _ = self._pods.pop(key, ("", {}))
        pod: core.Pod | None = change.object
        if pod is None or not pod.spec.nodeName or readiness.pod_finished(pod):
            return
        node = pod.spec.nodeName
        self._pods[key] = (node, requests.of_pod(pod))
        self.bindings += not previous_node
        yield from self._check_node(node, change)

    def _check_node(self, node: str, cause: ObjectChange) -> Iterator[Violation]:
        """Yield a violation for each resource of a node that has newly become overcommitted."""
        used: dict[str, int] = {}
        for pod_node, pod_requests in self._pods.values():
            if pod_node == node:
                for resource, amount in pod_requests.items():
                    used[resource] = used.get(resource, 0) + amount
        for resource, allocatable in self.offers.get(node, {}).items():
            key = (node, resource)
            if used.get(resource, 0) <= allocatable:
                self._overcommitted.discard(key)
            elif key not in self._overcommitted:
                self._overcommitted.add(key)
                yield Violation(
                    cause.at_s,
                    f"{node} has {allocatable} of {resource}, and its pods request "
                    f"{used[resource]} after {cause.name} changed (revision {cause.revision})",
                )
            if resource == requests.MEMORY and allocatable:
                self.fullest = max(self.fullest, used.get(resource, 0) / allocatable)
