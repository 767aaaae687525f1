"""Tests for inter-pod affinity, anti-affinity and topology spread constraints.

A property test compares the scheduler's index with a naive reference implementation.
"""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.interpod import REASONS
from holdfast.control.scheduler.placement import PlacementView, place
from tests.control.scheduler.clusters import node, pending, rng, tainted
from tests.control.scheduler.reference_filters import ReferenceFilters
from tests.support.objects import decoded

ZONE, HOST = "topology.kubernetes.io/zone", "kubernetes.io/hostname"
NAMESPACE_LABELS = {"default": {"team": "a"}, "other": {"team": "b"}}
"""The labels of each namespace."""


def make_pod(
    name: str, spec: dict[str, Any], namespace: str = "default", **labels: str
) -> core.Pod:
    tree = {
        "metadata": {"name": name, "uid": name, "namespace": namespace, "labels": labels},
        "spec": {"containers": [{"name": "main", "image": "x"}], **spec},
    }
    return decoded(core.Pod, tree)


def affinity_term(app: str, key: str = ZONE, **fields: Any) -> dict[str, Any]:
    return {"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": key, **fields}


def required_affinity(*terms: dict[str, Any]) -> dict[str, Any]:
    return {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": list(terms)}}


def required_anti_affinity(*terms: dict[str, Any]) -> dict[str, Any]:
    return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": list(terms)}}


def spread(skew: int = 1, action: str = "DoNotSchedule", **fields: Any) -> dict[str, Any]:
    """Return a constraint that spreads the pods with app=web over zones.

    `skew` is its `maxSkew`, and `action` its `whenUnsatisfiable`.
    """
    return {**affinity_term("web"), "maxSkew": skew, "whenUnsatisfiable": action, **fields}


def zones(*names: str) -> PlacementView:
    """Return the scheduler's cluster state, with one node (n0, n1, ...) per given zone name."""
    view = PlacementView(namespace_labels=NAMESPACE_LABELS.__getitem__)
    for number, name in enumerate(names):
        labels = {ZONE: name, HOST: f"n{number}"}
        view.table.set_node(node(f"n{number}", **labels))
    return view


def place_each(view: PlacementView, *pods: core.Pod) -> list[str]:
    """Place the pods one by one, and return each pod's node or failure message."""
    outcomes = []
    for pending_pod in pods:
        placement = place(
            view, [pending(pending_pod)._replace(traits=traits_of(pending_pod))], rng()
        )
        outcomes += [binding.node for binding in placement.bindings]
        outcomes += [failure.message for _, failure in placement.failures]
    return outcomes


def test_required_anti_affinity_separates_pods_and_reports_conflicts() -> None:
    view = zones("a", "a", "b")
    anti_affinity = {"requiredDuringSchedulingIgnoredDuringExecution": [affinity_term("web")]}
    spec = {"affinity": {"podAntiAffinity": anti_affinity}}
    pods = [make_pod(f"web-{n}", spec, app="web") for n in range(3)]
    *placed, message = place_each(view, *pods)
    assert "n2" in placed
    assert len(set(placed)) == 2
    assert message == ("0/3 nodes are available: 3 node(s) didn't match pod anti-affinity rules.")
    (plain_pod_message,) = place_each(view, make_pod("plain", {}, app="web"))
    assert "3 node(s) didn't satisfy existing pods anti-affinity rules" in plain_pod_message
    assert place_each(view, make_pod("other", {}, app="api"))[0] in ("n0", "n1", "n2")


def test_first_pod_with_self_affinity_goes_anywhere_and_others_follow() -> None:
    view = zones("a", "b", "b", "c")
    affinity = {"requiredDuringSchedulingIgnoredDuringExecution": [affinity_term("web", HOST)]}
    spec = {"affinity": {"podAffinity": affinity}}
    pods = [make_pod(f"web-{n}", spec, app="web") for n in range(4)]
    assert len(set(place_each(view, *pods))) == 1
    (message,) = place_each(
        view, make_pod("client", {"affinity": required_affinity(affinity_term("db"))}, app="client")
    )
    assert message == "0/4 nodes are available: 4 node(s) didn't match pod affinity rules."


def test_pods_are_spread_over_zones_not_nodes() -> None:
    view = zones("a", "a", "a", "b")
    pods = [
        make_pod(f"w{n}", {"topologySpreadConstraints": [spread()]}, app="web") for n in range(8)
    ]
    counts = Counter(place_each(view, *pods))
    assert counts["n3"] == 4
    view = zones("a", "b")
    constraint = spread(minDomains=3)
    assert (
        "spread constraints"
        in place_each(
            view,
            *(
                make_pod(f"w{n}", {"topologySpreadConstraints": [constraint]}, app="web")
                for n in range(3)
            ),
        )[2]
    )


def test_preferred_affinity_and_soft_spread_are_honoured() -> None:
    view = zones("a", "b", "b")
    place_each(view, make_pod("db", {"nodeName": ""}, app="db"))
    (db_node,) = {view.table.node_of(("default", "db"))}
    preference = {"weight": 10, "podAffinityTerm": affinity_term("db", HOST)}
    affinity = {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preference]}}
    anti_affinity = {
        "podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preference]}
    }
    assert place_each(view, make_pod("fan", {"affinity": affinity}, app="fan")) == [db_node]
    assert place_each(view, make_pod("shy", {"affinity": anti_affinity}, app="shy")) != [db_node]
    soft = {"topologySpreadConstraints": [spread(action="ScheduleAnyway")]}
    placed = place_each(view, *(make_pod(f"w{n}", soft, app="web") for n in range(4)))
    assert placed.count("n0") == 2


def test_terms_select_other_namespaces_by_name_or_label() -> None:
    term = {"labelSelector": {"matchLabels": {"app": "db"}}, "topologyKey": ZONE}
    for scope in ({"namespaces": ["other"]}, {"namespaceSelector": {"matchLabels": {"team": "b"}}}):
        view = zones("a", "b")
        (db_node,) = place_each(view, make_pod("db", {}, "other", app="db"))
        assert place_each(
            view, make_pod("client", {"affinity": required_affinity(term | scope)})
        ) == [db_node]
        assert (
            "affinity rules"
            in place_each(view, make_pod("c2", {"affinity": required_affinity(term)}))[0]
        )


@pytest.mark.parametrize(
    ("extra_fields", "placed"),
    [
        ({}, 2),  # The tainted node's zone counts, and stays empty.
        ({"nodeTaintsPolicy": "Honor"}, 3),
        ({"nodeTaintsPolicy": "Honor", "minDomains": 2}, 1),
    ],
)
def test_node_taints_policy_and_min_domains_affect_the_spread(
    extra_fields: dict[str, Any], placed: int
) -> None:
    view = zones("a")
    view.table.set_node(tainted(node("n1", **{ZONE: "b", HOST: "n1"}), "busy"))
    constraint = {
        "maxSkew": 2 - ("minDomains" in extra_fields),
        "topologyKey": ZONE,
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "web"}},
        **extra_fields,
    }
    spec = {"topologySpreadConstraints": [constraint]}
    node_names = place_each(view, *(make_pod(f"w{n}", spec, app="web") for n in range(3)))
    assert node_names.count("n0") == placed


@pytest.mark.parametrize(("policy", "placed"), [("Honor", 2), ("Ignore", 1)])
def test_node_affinity_policy_affects_the_spread(policy: str, placed: int) -> None:
    view = zones("a", "b")
    spec = {
        "nodeSelector": {HOST: "n0"},
        "topologySpreadConstraints": [spread(nodeAffinityPolicy=policy)],
    }
    assert (
        place_each(view, *(make_pod(f"w{n}", spec, app="web") for n in range(2))).count("n0")
        == placed
    )


def test_removed_pods_leave_no_state_in_the_index() -> None:
    view = zones("a", "b")
    place_each(
        view, make_pod("web", {"affinity": required_affinity(affinity_term("web"))}, app="web")
    )
    for number in range(9):
        place_each(view, make_pod(f"m{number}", {}, app="web", member=str(number)))
        view.table.forget(("default", f"m{number}"))
    assert len(view.table.affinity_index._vectors_by_traits) <= 1


OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist")


class RandomCluster:
    """A cluster with random pods and nodes, checked against the reference implementation."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)  # Generates the test's nodes and pods.
        self.rng = rng(seed)  # The scheduler's own source of randomness.
        self.view = PlacementView(namespace_labels=NAMESPACE_LABELS.__getitem__)
        self.nodes: dict[str, tuple[core.Node, list[core.Pod]]] = {}
        for number in range(self.random.randint(1, 6)):
            self.set_node(f"n{number}")

    def set_node(self, name: str) -> None:
        labels = {ZONE: self.random.choice("abc"), HOST: name, "disk": self.random.choice("xy")}
        node_labels = {key: value for key, value in labels.items() if self.random.random() < 0.85}
        new_node = node(name, **node_labels)
        if self.random.random() < 0.2:
            tainted(
                new_node, "busy", "PreferNoSchedule" if self.random.random() < 0.5 else "NoSchedule"
            )
        self.nodes[name] = (new_node, self.nodes.get(name, (new_node, []))[1])
        self.view.table.set_node(new_node)

    def selector(self) -> dict[str, Any]:
        choose = self.random.choice
        if self.random.random() < 0.1:
            return {}
        if self.random.random() < 0.6:
            return {"labelSelector": {"matchLabels": {"app": choose("wa")}}}
        operator = choose(OPERATORS)
        values = {"values": [choose("wa")]} if operator in ("In", "NotIn") else {}
        return {"labelSelector": {"matchExpressions": [
            {"key": choose(("app", "tier")), "operator": operator, **values}
        ]}}  # fmt: skip

    def term(self) -> dict[str, Any]:
        term = {**self.selector(), "topologyKey": self.random.choice((ZONE, HOST, "disk"))}
        if self.random.random() < 0.2:
            term["namespaces"] = [self.random.choice(list(NAMESPACE_LABELS))]
        if self.random.random() < 0.2:
            term["namespaceSelector"] = self.random.choice(({}, {"matchLabels": {"team": "b"}}))
        return term

    def pod(self, name: str) -> core.Pod:
        choose, roll = self.random.choice, self.random.random
        spec: dict[str, Any] = {"affinity": {}}
        for chance, build in ((0.3, required_affinity), (0.4, required_anti_affinity)):
            if roll() < chance:
                spec["affinity"] |= build(*(self.term() for _ in range(choose((1, 1, 2)))))
        spreads = []
        for key in (ZONE, HOST):
            if roll() < 0.3:
                fields = {"topologyKey": key, "maxSkew": choose((1, 2)), **self.selector()}
                fields["whenUnsatisfiable"] = choose(("DoNotSchedule", "ScheduleAnyway"))
                if fields["whenUnsatisfiable"] == "DoNotSchedule" and roll() < 0.3:
                    fields["minDomains"] = 3
                fields["nodeAffinityPolicy"] = choose(("Honor", "Ignore"))
                fields["nodeTaintsPolicy"] = choose(("Honor", "Ignore"))
                spreads.append(fields)
        spec["topologySpreadConstraints"] = spreads
        if roll() < 0.3:
            spec["nodeSelector"] = {"disk": "x"}
        labels = {"app": choose("wa")} | ({"tier": choose("wa")} if roll() < 0.3 else {})
        return make_pod(name, spec, choose(list(NAMESPACE_LABELS)), **labels)

    def place_pod(self, name: str) -> None:
        """Place a random pod, and compare its node or its failure reasons with the reference."""
        pod = self.pod(name)
        reference = ReferenceFilters(list(self.nodes.values()), NAMESPACE_LABELS)
        plain_pod = make_pod(name, {"nodeSelector": dict(pod.spec.nodeSelector)}, "nowhere")
        reasons: Counter[str] = Counter()
        feasible = set()
        for node_name, (candidate, _) in self.nodes.items():
            if not self._passes_node_filters(plain_pod, candidate):
                continue
            reason = reference.reason(pod, candidate)
            if reason:
                reasons[reason] += 1
            else:
                feasible.add(node_name)
        item = pending(pod)._replace(traits=traits_of(pod))
        placement = place(self.view, [item], self.rng)
        if feasible:
            (binding,) = placement.bindings
            assert binding.node in feasible
            self.nodes[binding.node][1].append(pod)
        else:
            ((_, failure),) = placement.failures
            reported = {reason: n for reason, n in failure.reasons.items() if reason in REASONS}
            assert reported == reasons

    def _passes_node_filters(self, plain_pod: core.Pod, node_: core.Node) -> bool:
        """Return whether the node matches the pod's node selector and has no NoSchedule taint."""
        wanted = plain_pod.spec.nodeSelector
        has_no_schedule_taint = any(taint.effect == "NoSchedule" for taint in node_.spec.taints)
        return not has_no_schedule_taint and all(
            node_.metadata.labels.get(key) == wanted[key] for key in wanted
        )

    def change(self) -> None:
        """Remove a pod, mark it as terminating or relabel it, or change a node."""
        node_name = self.random.choice(list(self.nodes))
        pods = self.nodes[node_name][1]
        if not pods or self.random.random() < 0.2:
            self.set_node(node_name)
            return
        pod = self.random.choice(pods)
        key = (pod.metadata.namespace, pod.metadata.name)
        # "go" removes the pod, "end" marks it as terminating, and "mark" relabels it.
        action = self.random.choice(("go", "end", "mark"))
        if action == "go":
            pods.remove(pod)
            self.view.table.forget(key)
            return
        if action == "end":
            pod.metadata.deletionTimestamp.seconds = 1
        else:
            pod.metadata.labels["app"] = self.random.choice("wa")
        self.view.table.recount(key, None, traits_of(pod))


@settings(max_examples=150, deadline=None)
@given(st.integers(0, 1 << 30))
def test_placement_matches_the_reference_implementation(seed: int) -> None:
    cluster = RandomCluster(seed)
    for number in range(14):
        cluster.place_pod(f"p{number}")
        if cluster.random.random() < 0.4:
            cluster.change()


@pytest.mark.parametrize("kind", ["near", "spread"])
def test_unschedulable_pod_fits_once_its_constraint_can_be_met(kind: str) -> None:
    """The constraint is a required pod affinity ("near") or a topology spread ("spread").

    The test calls `place` directly. test_loop.py covers the retry by the scheduler loop.
    """
    view = zones("a", "b")
    affinity = required_affinity(affinity_term("db")) if kind == "near" else {}
    spec: dict[str, Any] = {"affinity": affinity}
    if kind == "spread":
        spec = {"topologySpreadConstraints": [spread(minDomains=3)]}
        place_each(view, *(make_pod(f"w{n}", spec, app="web") for n in range(2)))
    assert "0/2" in place_each(view, make_pod("late", spec, app="web"))[0]
    if kind == "near":
        (db_node,) = place_each(view, make_pod("db", {}, app="db"))
        assert place_each(view, make_pod("late", spec, app="web")) == [db_node]
    else:
        view.table.set_node(node("n2", **{ZONE: "c", HOST: "n2"}))
        assert place_each(view, make_pod("late", spec, app="web")) == ["n2"]
