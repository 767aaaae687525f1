"""Tests for the node conditions and taints that each liveness state produces.

A node's liveness state is what the leader concludes from its heartbeats; see
control/sessions/liveness.py. A PRESENT node sends heartbeats. An ABSENT node has lost its agent,
but its machine and pods still run. A LOST node is presumed to have failed. `desired_status` and
`desired_taints` return None if the node needs no change.
"""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.api.objects.taints import UNREACHABLE
from holdfast.control.sessions.liveness import NodeLiveness
from holdfast.control.sessions.node_updates import (
    REASON,
    desired_nat_address,
    desired_status,
    desired_taints,
)

NOW = 1_800_000_000.0


def _node() -> core.Node:
    node = core.Node()
    node.metadata.name = "n1"
    node.status.conditions.add(type="Ready", status="True", reason="KubeletReady")
    node.status.conditions.add(type="MemoryPressure", status="False")
    node.spec.taints.add(key="dedicated", effect="NoSchedule", value="gpu")
    return node


def test_a_lost_node_is_unknown_and_tainted() -> None:
    node = _node()
    before = node.SerializeToString(deterministic=True)
    with_status = desired_status(node, NodeLiveness.LOST, NOW)
    assert with_status is not None
    assert {(c.type, c.status, c.reason) for c in with_status.status.conditions} == {
        ("Ready", "Unknown", REASON),
        ("MemoryPressure", "Unknown", REASON),
    }
    assert with_status.status.conditions[0].lastTransitionTime.seconds == int(NOW)
    with_taints = desired_taints(node, NodeLiveness.LOST, NOW)
    assert with_taints is not None
    assert [(t.key, t.effect) for t in with_taints.spec.taints] == [
        ("dedicated", "NoSchedule"),
        (UNREACHABLE, "NoSchedule"),
        (UNREACHABLE, "NoExecute"),
    ]
    assert with_taints.spec.taints[2].timeAdded.seconds == int(NOW)
    assert node.SerializeToString(deterministic=True) == before
    assert desired_status(with_status, NodeLiveness.LOST, NOW + 9) is None
    assert desired_taints(with_taints, NodeLiveness.LOST, NOW + 9) is None


def test_a_node_without_conditions_gets_ready_unknown() -> None:
    with_status = desired_status(core.Node(), NodeLiveness.LOST, NOW)
    assert with_status is not None
    assert [(c.type, c.status) for c in with_status.status.conditions] == [("Ready", "Unknown")]


def test_a_recovered_node_loses_only_our_taints() -> None:
    tainted = desired_taints(_node(), NodeLiveness.LOST, NOW)
    assert tainted is not None
    restored = desired_taints(tainted, NodeLiveness.PRESENT, NOW)
    assert restored is not None
    assert restored.spec == _node().spec
    assert desired_taints(restored, NodeLiveness.PRESENT, NOW) is None
    assert desired_status(restored, NodeLiveness.PRESENT, NOW) is None


def test_missing_unreachable_taint_is_added() -> None:
    node = core.Node()
    node.spec.taints.add(key=UNREACHABLE, effect="NoSchedule")
    wanted = desired_taints(node, NodeLiveness.LOST, NOW)
    assert wanted is not None
    assert [t.effect for t in wanted.spec.taints] == ["NoSchedule", "NoExecute"]


def test_an_absent_node_gets_no_new_pods_and_keeps_those_it_has() -> None:
    tainted = desired_taints(_node(), NodeLiveness.ABSENT, NOW)
    assert tainted is not None
    assert {taint.effect for taint in tainted.spec.taints if taint.key == UNREACHABLE} == {
        "NoSchedule"
    }
    with_status = desired_status(tainted, NodeLiveness.ABSENT, NOW)
    assert with_status is not None
    assert {condition.status for condition in with_status.status.conditions} == {"Unknown"}


@pytest.mark.parametrize(
    ("own", "before", "translated", "written"),
    [
        (["192.168.1.2"], {}, "11.0.0.1", {NAT_ADDRESS: "11.0.0.1"}),
        (["192.168.1.2"], {NAT_ADDRESS: "11.0.0.1"}, "11.0.0.1", None),
        (["192.168.1.2"], {NAT_ADDRESS: "11.0.0.1"}, "", {}),
        (["10.0.0.2", "11.0.0.1"], {}, "11.0.0.1", None),
        ([], {}, "11.0.0.1", None),
    ],
)
def test_the_nat_address_is_one_that_the_node_lacks(
    own: list[str], before: dict[str, str], translated: str, written: dict[str, str] | None
) -> None:
    addresses = [{"address": address} for address in own]
    stored = core.Node(metadata={"annotations": before}, status={"addresses": addresses})
    updated = desired_nat_address(stored, translated)
    assert (updated and dict(updated.metadata.annotations)) == written
