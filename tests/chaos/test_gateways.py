"""Test the gateway's part in a chaos run: its machines, its faults, and what they excuse."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from tests.chaos import inventory
from tests.chaos.checkers import data_plane, sample, services
from tests.chaos.checkers.convergence import unsettled
from tests.chaos.evidence import Evidence, InjectedFault, ProbeType, Request
from tests.chaos.fault_scripts import build_scripts
from tests.chaos.faults import GATEWAY, HAPROXY, Fault, Kind, Machine, Shape
from tests.chaos.load import workload
from tests.chaos.plan import GATEWAY_FAULTS, plan, survivable

MACHINES = tuple(machine._replace(gateway=machine.node) for machine in sample.MACHINES)
AGENT_KILLED = Fault(Kind.KILL, ("node-1",), GATEWAY)
HAPROXY_KILLED = Fault(Kind.KILL, ("node-1",), HAPROXY)


def cut(shape: Shape, *machines: str) -> Fault:
    return Fault(Kind.CUT, machines, shape=shape)


def run_with(request: Request, *injected: InjectedFault) -> Evidence:
    evidence = sample.good()
    evidence.machines, evidence.injected, evidence.leaders = MACHINES, list(injected), []
    evidence.requests = [request]
    return evidence


@pytest.mark.parametrize(
    ("groups", "variables", "expected"),
    [
        ({}, {}, ["b", "c"]),
        ({"gateway": {"hosts": ["a", "c"]}}, {}, ["c"]),
        ({"all": {"children": ["gateway"]}}, {}, []),
        ({}, {"holdfast_gateway": False}, []),
    ],
)
def test_the_inventory_decides_the_gateways(
    groups: dict[str, Any], variables: dict[str, Any], expected: list[str]
) -> None:
    hostvars = {name: {"chaos_allowed": True, **variables} for name in "abc"}
    tree = {"control": {"hosts": ["a"]}, "nodes": {"hosts": ["b", "c"]}, **groups}
    site = inventory.parse({**tree, "_meta": {"hostvars": hostvars}}, Path("inventory.yaml"))
    assert [machine.name for machine in site.machines if machine.gateway] == expected


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("minutes", [2, 10])
def test_gateway_faults_are_added_in_rounds_of_their_own(seed: int, minutes: int) -> None:
    rounds = [entry.planned for entry in plan(seed, minutes, MACHINES)]
    added = [planned for planned in rounds if planned[0].fault.unit in (GATEWAY, HAPROXY)]
    assert sorted((only.fault.kind, only.fault.unit) for (only,) in added) == sorted(GATEWAY_FAULTS)
    others = [planned for planned in rounds if planned not in added]
    without_gateways = [entry.planned for entry in plan(seed, minutes, sample.MACHINES)]
    assert others == without_gateways[: len(others)]


def test_one_gateway_always_remains() -> None:
    machines = (*sample.MACHINES, Machine("edge", False, True, True))
    assert survivable([Fault(Kind.POWER, ("node-1",))], machines)
    assert not survivable([Fault(Kind.POWER, ("edge",))], machines)


def test_only_the_gateways_own_haproxy_is_killed() -> None:
    (scripts,) = build_scripts(HAPROXY_KILLED, 0.0, 1, {}).values()
    assert scripts.begin == 'kill -KILL "$(cat /var/lib/holdfast/node/gateway/haproxy/master.pid)"'


@pytest.mark.parametrize(
    ("fault", "asked", "after_s", "is_excused"),
    [
        (AGENT_KILLED, ProbeType.GATEWAY, 1, False),
        (AGENT_KILLED, ProbeType.SERVICE, 1, False),
        (Fault(Kind.RESTART, ("node-1",), GATEWAY), ProbeType.GATEWAY, 1, False),
        (HAPROXY_KILLED, ProbeType.GATEWAY, 1, True),
        (HAPROXY_KILLED, ProbeType.GATEWAY, 8, False),
        (HAPROXY_KILLED, ProbeType.SERVICE, 1, False),
        (HAPROXY_KILLED, ProbeType.NAME, 1, False),
        (cut(Shape.ALONE, "node-1"), ProbeType.GATEWAY, 1, True),
        (cut(Shape.ALONE, "node-1"), ProbeType.GATEWAY, 8, False),
        (cut(Shape.PAIR, "node-1", "control-1"), ProbeType.GATEWAY, 8, True),
        (cut(Shape.PAIR, "node-1", "control-1"), ProbeType.GATEWAY, 22, False),
        (cut(Shape.PAIR, "node-1", "control-1"), ProbeType.SERVICE, 8, False),
        (cut(Shape.PAIR, "control-2", "control-1"), ProbeType.GATEWAY, 8, False),
    ],
)
def test_which_failed_requests_a_fault_excuses(
    fault: Fault, asked: ProbeType, after_s: float, is_excused: bool
) -> None:
    request = Request(10 + after_s, 1.0, "node-2", asked, False, "timed out")
    evidence = run_with(request, InjectedFault(fault, 10, 25, 26))
    assert bool(services.check(evidence, sample.SERVICE).violations) != is_excused


@pytest.mark.parametrize(("at_s", "is_excused"), [(18, True), (20, False)])
def test_the_time_limit_starts_when_a_partition_is_in_place(at_s: float, is_excused: bool) -> None:
    request = Request(at_s, 1.0, "node-2", ProbeType.SERVICE, False, "timed out")
    evidence = run_with(request, InjectedFault(cut(Shape.ALONE, "node-1"), 10, 25, 26, cut_s=14))
    assert bool(services.check(evidence, sample.SERVICE).violations) != is_excused


def test_a_gateway_may_use_only_ready_pods() -> None:
    evidence = run_with(Request(20, 0.1, "node-2", ProbeType.GATEWAY, True, "web-2"))
    (violation,) = services.check(evidence, sample.SERVICE).violations
    assert violation.sentence == "web-2 answered node-2 while not ready"


def test_gateways_must_serve_during_an_outage() -> None:
    evidence = run_with(Request(41, 0.1, "node-2", ProbeType.GATEWAY, False, "503"), sample.OUTAGE)
    (violation,) = data_plane.check(evidence).violations
    assert violation.sentence == "a gateway request from node-2 failed: 503"


def test_the_cluster_has_settled_only_when_all_gateways_serve() -> None:
    message = discovery.EndpointSlice(metadata={"labels": {SERVICE_LABEL: "Ingress"}})
    message.ports.add(name="port-80")
    message.endpoints.add(nodeName="node-1", conditions={"ready": True})
    objects = {(services.SLICES, "kube-system", "holdfast-ingress-x"): message}
    assert not unsettled(objects, frozenset(), sample.SERVICE, frozenset({"node-1"}))
    problem = unsettled(objects, frozenset(), sample.SERVICE, frozenset({"node-1", "node-2"}))
    assert problem == "the gateway on node-2 gets no requests"


def test_the_ingress_serves_the_probed_host() -> None:
    documents = codec.load_yaml(workload.INGRESS_MANIFESTS.read_text())
    ingress: Any = [codec.decode_object(document.tree)[1] for document in documents][-1]
    assert [rule.host for rule in ingress.spec.rules] == [workload.HOST]
