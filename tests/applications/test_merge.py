"""The merge writes only what the description has changed, and can take that back (I20)."""

import copy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.applications.model.merge import AllFields, EditConflict, merge


def deployment(container=None, **spec):
    pod = {"containers": [{"name": "web", "image": "web:1", **(container or {})}]}
    template = {"spec": pod | spec.pop("pod", {})}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": template, **spec}}


def ingress(*hosts):
    spec = {"rules": [{"host": host} for host in hosts]}
    spec["tls"] = [{"secretName": "tls", "hosts": list(hosts)}]
    return {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": spec}


def env(**values):
    return deployment({"env": [{"name": name, "value": values[name]} for name in values]})


def probe(**fields):
    return deployment({"readinessProbe": fields})


def port(number):
    return deployment({"ports": [{"name": "http", "containerPort": number}]})


ROLLING = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%"}}
TCP, HTTP, EXEC = {"port": 1}, {"path": "/"}, {"command": ["true"]}
CASES = {
    "an added host stays": (
        ingress("a"),
        ingress("a", "b"),
        ingress("a", "c"),
        ingress("a", "b", "c"),
    ),
    "a described host goes": (
        ingress("a", "b"),
        ingress("a"),
        ingress("a", "b", "c"),
        ingress("a", "c"),
    ),
    "a removed host stays away": (
        ingress("a", "b"),
        ingress("a", "b", "c"),
        ingress("a"),
        ingress("a", "c"),
    ),
    "variables merge": (env(A="1"), env(A="2"), env(A="1", B="1"), env(A="2", B="1")),
    "an edited variable outlives its entry": (env(A="1"), deployment(), env(A="2"), env(A="2")),
    "a named port changes in place": (port(1), port(2), port(3), port(2)),
    "a probe has one handler": (
        probe(tcpSocket=TCP),
        probe(httpGet=HTTP),
        probe(exec=EXEC),
        probe(httpGet=HTTP),
    ),
    "an edited handler stays": (
        probe(tcpSocket=TCP),
        probe(tcpSocket=TCP, periodSeconds=2),
        probe(exec=EXEC),
        probe(exec=EXEC, periodSeconds=2),
    ),
    "a probe goes with its defaults": (
        probe(exec=EXEC),
        deployment(),
        probe(exec=EXEC, periodSeconds=9),
        deployment(),
    ),
    "a strategy loses the defaults of another": (
        deployment(strategy={"type": "RollingUpdate"}),
        deployment(strategy={"type": "Recreate"}),
        deployment(strategy=ROLLING),
        deployment(strategy={"type": "Recreate"}),
    ),
    "a map keeps added keys": (
        deployment(pod={"nodeSelector": {"a": "1"}}),
        deployment(),
        deployment(pod={"nodeSelector": {"a": "1", "b": "1"}}),
        deployment(pod={"nodeSelector": {"b": "1"}}),
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_merge(case):
    *sides, expected = CASES[case]
    originals = copy.deepcopy(sides)
    assert merge(*sides).tree == expected
    assert sides == originals


def test_a_contradicting_edit_is_reported_whichever_side_wins():
    one, two, three = (deployment(replicas=count) for count in (1, 2, 3))
    assert merge(one, one, three) == (three, [EditConflict("spec.replicas", is_kept=True)])
    replaced = [EditConflict("spec.replicas", is_kept=False)]
    assert merge(one, two, three) == (two, replaced)
    assert merge(one, one, three, ("replicas",)) == (one, replaced)
    assert merge(one, two, one).conflicts == []


_VARIABLES = st.dictionaries(st.sampled_from("ABCD"), st.sampled_from("12"), min_size=1)
_OBJECTS = st.one_of(
    st.tuples(*[_VARIABLES.map(lambda values: env(**values))] * 3),
    st.tuples(*[_VARIABLES.map(lambda values: ingress(*values))] * 3),
)


@given(_OBJECTS)
def test_a_change_is_exact_idempotent_and_reversible(sides):
    base, wanted, live = sides
    assert merge(base, base, live).tree == live
    assert merge(base, wanted, base).tree == wanted
    after = merge(base, wanted, live).tree
    assert merge(live, after, live).tree == after
    assert merge(live, after, after).tree == after
    assert merge(after, live, after).tree == live
    forced = merge(base, wanted, live, AllFields()).tree
    assert not merge(wanted, wanted, forced).conflicts
