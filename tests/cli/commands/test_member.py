"""Test `member` and `recover` on a cluster with one control node.

The fixture `shared_cluster` is the test cluster that all CLI tests share (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message.
"""

from __future__ import annotations

from pathlib import Path

from holdfast.api import build_info
from holdfast.api.tls import tokens
from tests.support.hollow_cluster import HollowCluster


def test_the_only_member_is_the_leader(shared_cluster: HollowCluster) -> None:
    header, row = shared_cluster.run("member", "list").splitlines()
    assert header.split() == ["NAME", "ID", "ROLE", "MATCHED", "PEER", "ENDPOINTS", "VERSION"]
    name, identifier, role, *_ = row.split()
    assert (name, len(identifier), role) == ("control-1", 16, "leader")
    assert f"127.0.0.1:{shared_cluster.port + 3}" in row  # the Raft peer address
    assert row.split()[-2:] == [f"127.0.0.1:{shared_cluster.port}", build_info.version()]
    assert "control-1" in shared_cluster.run("cluster", "status")


def test_impossible_membership_changes_are_rejected(shared_cluster: HollowCluster) -> None:
    assert "is the only voter" in shared_cluster.refused("member", "remove", "control-1")
    assert "is already a voter" in shared_cluster.refused("member", "promote", "control-1")
    for verb in ("remove", "promote", "transfer"):
        message = shared_cluster.refused("member", verb, "nobody")
        assert 'there is no control node "nobody"' in message
    assert "control node control-1 is the leader now" in shared_cluster.run(
        "member", "transfer", "control-1"
    )


def test_member_add_prints_a_join_command(shared_cluster: HollowCluster) -> None:
    result = shared_cluster.attempt("member", "add", "--ttl", "10m")
    command = result.lines[-1]
    target = tokens.parse_target(command.split("--join ")[1])
    assert target.address == f"127.0.0.1:{shared_cluster.port + 1}"  # the token listener
    output = shared_cluster.run("token", "list")
    row = next(line for line in output.splitlines() if line.startswith(target.token.id))
    assert "control nodes" in row
    assert " 1 " in row
    shared_cluster.run("token", "revoke", target.token.id)


def test_recover_needs_a_flag_and_a_confirmation(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    flags = ("--data-dir", str(tmp_path))
    assert "--force-new-cluster" in shared_cluster.refused("recover", *flags, code=2)
    result = shared_cluster.attempt("recover", "--force-new-cluster", *flags, stdin="y\n")
    assert result.code == 2 and "add --yes" in result.err
    assert "must never be" in result.err


def test_waiting_until_control_nodes_serve(shared_cluster: HollowCluster) -> None:
    for arguments in ([], ["control-1"], ["--spare", "control-1"]):
        assert shared_cluster.run("member", "wait", *arguments) == ""
    assert 'there is no control node "x"' in shared_cluster.refused("member", "wait", "x")
    assert 'there is no control node "x"' in shared_cluster.refused(
        "member", "wait", "--spare", "x"
    )
    assert "not both" in shared_cluster.refused("member", "wait", "x", "--spare", "x", code=2)
