"""Test that `holdfast check` draws no conclusion from information that it could not get."""

from __future__ import annotations

from dataclasses import replace

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.cli.checks.collectors import cluster
from holdfast.cli.checks.results import CheckStatus
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.nodes import check_conditions
from tests.cli.checks.healthy_facts import CLUSTER, MEMBERS, check_results


def test_nodes_that_have_never_reported_their_status() -> None:
    nodes = [core.Node(metadata={"name": name}) for name in ("node-1", "node-2")]
    for node in nodes:
        node.status.conditions.add(type="Ready", status="Unknown")
    problems = [
        item.to_message() for item in check_conditions(DiagnosisContext(None, 0), nodes[0]).problems
    ]
    silent_nodes = tuple(cluster._node(node, problems) for node in nodes)
    (all_silent,) = check_results("nodes", replace(CLUSTER, nodes=silent_nodes))
    assert all_silent.status is CheckStatus.FAILURE
    assert "heard from none of the 2 nodes" in all_silent.message
    (one_silent,) = check_results("nodes", replace(CLUSTER, nodes=silent_nodes[:1]))
    assert one_silent[:2] == (
        CheckStatus.FAILURE,
        "node-1 is not Ready: its Ready condition is Unknown",
    )


def test_nodes_are_not_reported_ready_without_a_leader() -> None:
    leaderless = replace(
        CLUSTER, members=tuple(replace(entry, is_leader=False) for entry in MEMBERS)
    )
    assert [entry.status for entry in check_results("nodes", leaderless)] == [CheckStatus.SKIPPED]
    assert "leader" not in check_results("clocks", leaderless)[0].message


def test_state_of_an_unresponsive_control_node_is_not_assumed() -> None:
    unreachable = replace(MEMBERS[2], error="cannot reach it", version="", ahead_s=None)
    fact = replace(CLUSTER, members=(*MEMBERS[:2], unreachable))
    assert check_results("ports", fact) == [(CheckStatus.SKIPPED, "no answer from control-3", "")]
    assert check_results("versions", fact)[0].message.endswith("not known: control-3")


def test_rejected_credentials_are_not_blamed_on_the_control_nodes() -> None:
    (result,) = check_results(
        "control nodes", replace(CLUSTER, connection_error="revoked", rejected=True)
    )
    assert result.message == "your credentials were not accepted: revoked"
    assert "holdfast control" not in result.fix
