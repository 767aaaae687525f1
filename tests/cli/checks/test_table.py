"""Test that every check passes on a healthy installation and detects the problems injected here."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, NamedTuple

import pytest

from holdfast.api.core.v1.core_pb2 import Namespace, Node
from holdfast.api.release import BASE_VERSION
from holdfast.api.rpc.v1.overview_pb2 import ObjectProblem
from holdfast.api.rpc.v1.planning_pb2 import ProblemDetail
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.api.users.confinement import TeamNamespace
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors import sources
from holdfast.cli.checks.collectors.cluster import _node
from holdfast.cli.checks.evaluators.cluster import nodes
from holdfast.cli.checks.evaluators.versions import versions
from holdfast.cli.checks.objects import ObjectsFact
from holdfast.cli.checks.results import CheckStatus, UnknownFact, evaluate_checks
from holdfast.cli.features.backups.checks import BackupFact
from holdfast.cli.features.federation.checks import (
    PlacementsFact,
)
from holdfast.cli.features.machines.public_api import PublicApiFact
from holdfast.cli.features.machines.repair.check import InstallationFact
from holdfast.cli.features.storagepool.checks import StoragePoolFact
from holdfast.cli.features.users.checks import UsersFact
from tests.cli.checks.healthy_facts import (
    ADMIN,
    AGENT,
    CA_CERTIFICATE,
    CHECKS,
    CLUSTER,
    DAY_S,
    DISK,
    EU,
    EXPORT,
    GIB,
    HEALTHY,
    KEY,
    MEMBERS,
    MOVE,
    NODE,
    NOW,
    PEER,
    RUNTIME,
    STANDBY,
    TOKEN,
    US,
    check_results,
    listed,
)

FAILURE, WARNING = CheckStatus.FAILURE, CheckStatus.WARNING


class Problem(NamedTuple):
    """A fact that describes a problem, and the result that a check must report for it."""

    check: str
    fact: Any
    result: CheckStatus
    found: str
    """A substring of the expected message."""
    fix: str
    """A substring of the expected remedy."""


def _with_member(changed: facts.MemberFact) -> facts.ClusterFact:
    members = tuple(changed if member.name == changed.name else member for member in MEMBERS)
    return replace(CLUSTER, members=members)


def _expiring_in(certificate: facts.CertificateFact, left_s: float) -> facts.CertificatesFact:
    return facts.CertificatesFact(NOW, (replace(certificate, not_after=NOW + left_s),))


UNREACHABLE = "cannot reach it"
PROBLEMS = [
    Problem("public API", PublicApiFact("11.0.0.1", True, False), WARNING, "11.0.0.1", "api=false"),
    Problem("installation", InstallationFact(("a unit is stopped",)), FAILURE, "stopped", "repair"),
    Problem(
        "placements",
        PlacementsFact([listed("placement", "shop", "deployment/web in us", "shop-templates")], ()),
        WARNING,
        "deployment/web in us",
        "why placement/shop -n shop-templates",
    ),
    Problem(
        "placements",
        PlacementsFact([], ("deployment/web in shop",)),
        WARNING,
        "no template for deployment/web in shop",
        "apply the templates",
    ),
    Problem(
        "federation",
        [EU, US._replace(problem="it does not answer")],
        WARNING,
        "cluster us: it does not answer",
        "why federationmember/us",
    ),
    Problem(
        "federation",
        [EU, listed("federationmember", "us")],
        WARNING,
        "no member could take over",
        "mayCoordinate",
    ),
    Problem("python", facts.PythonFact("3.9.2", ">=3.11"), FAILURE, "3.9.2", "newer Python"),
    Problem(
        "python", facts.PythonFact("3.11", ">=3.11", ("h11",)), FAILURE, "h11", "pip install h11"
    ),
    Problem("memory", facts.MemoryFact(GIB // 4, GIB // 8), FAILURE, "0.2 GiB", "1 GiB"),
    Problem("memory", facts.MemoryFact(GIB - 1, GIB // 2), WARNING, "little for pods", "1 GiB"),
    Problem("memory", facts.MemoryFact(4 * GIB, 1 << 20), WARNING, "1 MiB of 4.0 GiB", "ps --sort"),
    Problem("memory", facts.MemoryFact(2 * GIB, GIB, GIB, "6.1.0"), WARNING, "Secrets", "swapoff"),
    Problem(
        "memory", facts.MemoryFact(2 * GIB, GIB, GIB, "6.12", 1), WARNING, "cgroup v1", "swapoff"
    ),
    Problem("kernel", facts.KernelFact("4.19.0"), FAILURE, "4.19.0 is too old", "5.3"),
    Problem(
        "kernel", facts.KernelFact("6.1", ("overlay",)), FAILURE, "overlay", "modprobe overlay"
    ),
    Problem("kernel", facts.KernelFact("6.1", (), 1), WARNING, "panics", "vm.panic_on_oom=0"),
    Problem(
        "kernel", facts.KernelFact("6.1", (), 0, 90, 100), WARNING, "90 of 100", "conntrack_max"
    ),
    Problem(
        "cgroups", facts.CgroupsFact(2, frozenset({"cpu"})), FAILURE, "memory", "cgroup_enable"
    ),
    Problem(
        "clock", facts.ClockFact(False, single_machine=False), WARNING, "not synchronized", "chrony"
    ),
    Problem(
        "disk space", facts.DisksFact((replace(DISK, free=1 << 20),)), FAILURE, "1 MiB of", "du -xh"
    ),
    Problem("disk space", facts.DisksFact((replace(DISK, free=GIB),)), WARNING, "/var", "du -xh"),
    Problem(
        "disk space", facts.DisksFact((replace(DISK, inodes_free=0.01),)), WARNING, "1%", "inodes"
    ),
    Problem("disk speed", facts.SyncLatencyFact("/d", 0.04), WARNING, "40.0 ms", "faster disk"),
    Problem("tools", facts.ToolsFact({}, ("runc",)), FAILURE, "runc", "-recommends runc"),
    Problem("tools", facts.ToolsFact({}, ("runc",), True), WARNING, "runc", "-recommends runc"),
    Problem("tools", facts.ToolsFact({"haproxy": "2.8"}, has_gateway=True), WARNING, "POST", "bin"),
    Problem(
        "tools",
        facts.ToolsFact({"haproxy": "3.0.11"}, has_gateway=True, stale_haproxy="it lacks updates"),
        WARNING,
        "lacks updates",
        "bin/update-haproxy",
    ),
    Problem("tools", facts.ToolsFact({"haproxy": "2.4.24"}), WARNING, "Ingresses", "2.6 or newer"),
    Problem("tools", facts.ToolsFact({}, (), True, ("rsync",)), WARNING, "volume moves", "rsync"),
    Problem("tools", facts.ToolsFact({"containerd": "1.5.9"}), FAILURE, "1.5.9 is too old", "1.6"),
    Problem(
        "obstacles", facts.PreflightFact((("port 1", "stop it"),)), FAILURE, "port 1", "stop it"
    ),
    Problem("obstacles", facts.PreflightFact(root=False), CheckStatus.SKIPPED, "only root", ""),
    Problem(
        "programs",
        facts.ProgramsFact((facts.ProgramFact("control", True), facts.ProgramFact("node", False))),
        FAILURE,
        "node is not running",
        "systemctl start holdfast-node",
    ),
    Problem(
        "programs",
        facts.ProgramsFact(
            (facts.ProgramFact("control", True), facts.ProgramFact("node-1", False)), "/d"
        ),
        FAILURE,
        "node-1 is not running",
        "/d/logs/node-1.log",
    ),
    Problem(
        "programs",
        facts.ProgramsFact((facts.ProgramFact("control", False),), "/d"),
        FAILURE,
        "is stopped",
        "holdfast up --data-dir /d",
    ),
    Problem(
        "containerd",
        facts.RuntimesFact((replace(RUNTIME, error="containerd does not answer on /run/c.sock"),)),
        FAILURE,
        "does not answer",
        "systemctl status containerd",
    ),
    Problem(
        "containerd",
        facts.RuntimesFact((replace(RUNTIME, problems=("NetworkReady=false",)),)),
        FAILURE,
        "NetworkReady=false",
        "log",
    ),
    Problem(
        "containerd",
        facts.RuntimesFact((replace(RUNTIME, networks=("0.conf", "00-holdfast.conflist")),)),
        FAILURE,
        "network of 0.conf",
        "remove 0.conf",
    ),
    Problem(
        "packet rules",
        facts.KernelRulesFact({"netproxy": ("nat: no chain HOLDFAST-SERVICES",)}),
        FAILURE,
        "1 of its rules are missing",
        "removes them",
    ),
    Problem(
        "files", facts.FilesFact((replace(KEY, mode=0o640),)), FAILURE, "may read", "chmod 0600 /d/"
    ),
    Problem(
        "files", facts.FilesFact((replace(KEY, mode=0o602),)), FAILURE, "may write", "chmod 0600"
    ),
    Problem(
        "files",
        facts.FilesFact((replace(KEY, owner=7),)),
        FAILURE,
        "to user 7",
        "chown 0 /d/ca.key",
    ),
    Problem("etcd", facts.EtcdFact(("db-1",), encrypted=False), FAILURE, "plain text", "ca="),
    Problem("certificates", _expiring_in(ADMIN, 9 * DAY_S), WARNING, "expires in 9d", "renew"),
    Problem("certificates", _expiring_in(ADMIN, -60), FAILURE, "expired 60s ago", "control node"),
    Problem("certificates", _expiring_in(AGENT, 3600), WARNING, "node's", "its agent should"),
    Problem("certificates", _expiring_in(AGENT, -60), FAILURE, "expired", "token create"),
    Problem("certificates", _expiring_in(CA_CERTIFICATE, 99 * DAY_S), WARNING, "99d", "rotate-ca"),
    Problem(
        "certificates",
        facts.CertificatesFact(NOW, (replace(ADMIN, not_before=NOW + 60),)),
        FAILURE,
        "later than this machine's clock",
        "correct the clock",
    ),
    Problem(
        "certificates", facts.CertificatesFact(NOW, (), ("x is bad",)), FAILURE, "x is bad", "join"
    ),
    Problem(
        "control nodes",
        facts.ClusterFact(connection_error=UNREACHABLE),
        FAILURE,
        UNREACHABLE,
        "holdfast control",
    ),
    Problem(
        "control nodes",
        _with_member(replace(MEMBERS[1], error=UNREACHABLE)),
        FAILURE,
        "0 more may be lost",
        "member remove control-2",
    ),
    Problem(
        "control nodes",
        _with_member(replace(MEMBERS[0], is_leader=False)),
        FAILURE,
        "there is no leader",
        "start",
    ),
    Problem(
        "control nodes",
        _with_member(replace(MEMBERS[2], matched=0.5)),
        WARNING,
        "has 50% of the log",
        "disk",
    ),
    Problem("control nodes", replace(CLUSTER, members=MEMBERS[:2]), WARNING, "worse", "member add"),
    Problem(
        "storage pool",
        StoragePoolFact(StoragePool(), [ProblemDetail(reason="PoolFull", cause="it is full")]),
        FAILURE,
        "full",
        "storage status",
    ),
    Problem(
        "users",
        UsersFact((TeamNamespace(Namespace(), (), (), ()),), {"": {"ada"}}),
        WARNING,
        "ada",
        "label",
    ),
    Problem("volume moves", [MOVE._replace(problem="waiting")], WARNING, "a/b", "why"),
    Problem("nodes", replace(CLUSTER, nodes=()), WARNING, "no pod can run", "token create"),
    Problem(
        "nodes",
        replace(CLUSTER, nodes=(replace(NODE, unready="silent"),)),
        FAILURE,
        "node-1 is not Ready: silent",
        "describe node node-1",
    ),
    Problem(
        "nodes",
        replace(CLUSTER, nodes=(replace(NODE, problems=("DiskPressure: full",)),)),
        FAILURE,
        "DiskPressure: full",
        "describe node",
    ),
    Problem(
        "nodes",
        replace(CLUSTER, nodes=(replace(NODE, problems=("drops",), fixes=(("drops", "repair"),)),)),
        FAILURE,
        "node-1: drops",
        "repair",
    ),
    Problem(
        "nodes",
        replace(CLUSTER, nodes=(replace(NODE, cordoned=True),)),
        WARNING,
        "cordoned",
        "uncordon",
    ),
    Problem(
        "ports",
        _with_member(replace(MEMBERS[1], closed_ports=("6447 (control nodes)",))),
        FAILURE,
        "6447",
        "firewall",
    ),
    Problem(
        "versions",
        _with_member(replace(MEMBERS[1], version="0.5.0")),
        WARNING,
        "control-2 has 0.5.0",
        "to 0.6.0",
    ),
    Problem(
        "versions",
        _with_member(replace(MEMBERS[1], version="0.0.9")),
        FAILURE,
        "too far apart",
        "one release at",
    ),
    Problem(
        "versions", replace(CLUSTER, client_version="0.8.0"), WARNING, "this command is", "install"
    ),
    Problem(
        "versions",
        replace(CLUSTER, nodes=(replace(NODE, agent="v0.5.9"),)),
        WARNING,
        "node-1",
        "0.6.0",
    ),
    Problem(
        "versions",
        replace(CLUSTER, nodes=(replace(NODE, runtime="1.5.2"),)),
        FAILURE,
        "1.5.2",
        "1.6",
    ),
    Problem(
        "clocks", _with_member(replace(MEMBERS[1], ahead_s=-4.0)), WARNING, "4 s behind", "chronyc"
    ),
    Problem(
        "clocks",
        _with_member(replace(MEMBERS[1], ahead_s=900.1)),
        FAILURE,
        "900 s ahead of",
        "chronyc",
    ),
    Problem(
        "clocks",
        replace(CLUSTER, members=(replace(MEMBERS[0], ahead_s=-30.0), *MEMBERS[1:]), nodes=()),
        WARNING,
        "30 s behind most",
        "chronyc",
    ),
    Problem(
        "clocks",
        replace(CLUSTER, nodes=(replace(NODE, ahead_s=3),)),
        WARNING,
        "3 s ahead of",
        "on n",
    ),
    Problem("peer nodes", [PEER._replace(problem="it")], WARNING, "west/n1", "correct"),
    Problem(
        "exports",
        [EXPORT._replace(problem="There is no Service")],
        WARNING,
        "no Service",
        "why serviceexport/web -n shop",
    ),
    Problem(
        "tokens",
        facts.TokensFact((replace(TOKEN, left_s=30 * DAY_S),)),
        WARNING,
        "30d",
        "revoke ab",
    ),
    Problem(
        "tokens", facts.TokensFact((replace(TOKEN, control=True),)), WARNING, "any number", "revoke"
    ),
    Problem(
        "tokens",
        facts.TokensFact((replace(TOKEN, control=True, uses_left=2),)),
        WARNING,
        "admits 2 control nodes",
        "revoke",
    ),
    Problem(
        "backup",
        BackupFact(None, 9 * DAY_S),
        WARNING,
        "no backup, and the cluster",
        "backup save",
    ),
    Problem("backup", BackupFact(8 * DAY_S, 9 * DAY_S), WARNING, "8d old", "backup save"),
    Problem("backup", BackupFact(60, 120, unsaved=("shop",)), WARNING, "data in shop", "create"),
    Problem(
        "restores",
        [listed("pvc", "data", "no room", "shop")],
        FAILURE,
        "shop/data cannot be restored: no room",
        "why pvc/data",
    ),
    Problem(
        "objects",
        ObjectsFact([ObjectProblem(object={"kind": "Job", "name": "a"}, cause="it failed")]),
        WARNING,
        "it failed",
        "why job/a",
    ),
    Problem(
        "standby", [STANDBY._replace(problem="too old")], FAILURE, "too old", "why standby/main"
    ),
    Problem(
        "pods",
        facts.PodsFact((facts.PodFact("a", "b", ("c",)),)),
        WARNING,
        "a/b is privileged",
        "remove",
    ),
    Problem(
        "pods",
        facts.PodsFact((facts.PodFact("a", "b", (), ("/etc/x",)),)),
        WARNING,
        "to /etc/x",
        "remove",
    ),
]


def test_healthy_installation_passes_every_check() -> None:
    outcomes = list(evaluate_checks(CHECKS, HEALTHY))
    assert [outcome for outcome in outcomes if outcome.result.status is not CheckStatus.OK] == []
    assert [outcome.check for outcome in outcomes] == [check.name for check in CHECKS]


@pytest.mark.parametrize("problem", PROBLEMS, ids=lambda case: f"{case.check}-{case.found}")
def test_injected_problem_is_detected(problem: Problem) -> None:
    results = check_results(problem.check, problem.fact)
    matching = [entry for entry in results if problem.found in entry.message]
    assert [entry.status for entry in matching] == [problem.result], results
    assert problem.fix in matching[0].fix


def test_every_check_has_a_collector_and_a_test_case() -> None:
    names = [check.name for check in CHECKS]
    assert len(names) == len(set(names))
    assert {problem.check for problem in PROBLEMS} == set(names)
    collected = {*sources.MACHINE, *sources.cluster_collectors()}
    assert {check.fact for check in CHECKS} == collected == set(HEALTHY)


def test_pod_network_is_not_required_before_an_agent_is_installed() -> None:
    without_agent = replace(
        RUNTIME, agent=False, networks=(), problems=("NetworkReady=false reason:None",)
    )
    assert [
        result.status
        for result in check_results("containerd", facts.RuntimesFact((without_agent,)))
    ] == [CheckStatus.OK]


def test_check_with_an_unknown_fact_is_skipped_with_the_reason() -> None:
    (result,) = check_results("disk speed", facts.SyncLatencyFact("/d", 0.0))
    assert result.status is CheckStatus.OK
    outcomes = evaluate_checks(
        CHECKS, {facts.SyncLatencyFact: UnknownFact("only root may read /d")}
    )
    assert list(outcomes) == [("disk speed", (CheckStatus.SKIPPED, "only root may read /d", ""))]


def test_long_list_of_results_is_truncated_with_a_count() -> None:
    files = facts.FilesFact(tuple(replace(KEY, path=f"/d/{n}", mode=0o644) for n in range(9)))
    results = check_results("files", files)
    assert len(results) == 6
    assert results[-1].message == "and 4 more like these"


def test_two_of_three_control_nodes_are_down() -> None:
    members = (MEMBERS[0], *(replace(entry, error=UNREACHABLE) for entry in MEMBERS[1:]))
    results = check_results("control nodes", replace(CLUSTER, members=members))
    assert len(results) == 2
    assert all("nothing can be written" in entry.message for entry in results)


@pytest.mark.parametrize(
    ("size", "down", "changes", "expected"),
    [
        (3, 1, {}, {"repair", "member remove"}),
        (3, 1, {"has_kubeconfig": False}, {"repair"}),
        (3, 2, {}, {"repair", "recover"}),
        (2, 1, {}, {"repair", "recover"}),
        (2, 1, {"is_installed": False}, {"repair"}),
        (2, 1, {"replicated": False}, {"repair", "member remove"}),
        (1, 1, {}, {"repair"}),
    ],
)
def test_only_possible_steps_are_offered_for_lost_members(size, down, changes, expected) -> None:
    lost = (replace(member, error=UNREACHABLE) for member in MEMBERS[size - down : size])
    fact = replace(CLUSTER, members=(*MEMBERS[: size - down], *lost), **changes)
    fixes = " ".join(result.fix for result in check_results("control nodes", fact))
    commands = ("repair", "member remove", "member add", "recover")
    assert {command for command in commands if f"`holdfast {command}" in fixes} == expected
    assert "recover" not in expected or "on control-1, if the other" in fixes


def test_with_external_etcd_one_control_node_is_enough() -> None:
    members = (MEMBERS[0], replace(MEMBERS[1], error=UNREACHABLE))
    (outcome,) = check_results("control nodes", replace(CLUSTER, members=members, replicated=False))
    assert "0 more may be lost" in outcome.message
    healthy = replace(CLUSTER, members=MEMBERS[:2], replicated=False)
    assert [result.status for result in check_results("control nodes", healthy)] == [CheckStatus.OK]


@pytest.mark.parametrize(
    ("changes", "result"),
    [
        ({}, CheckStatus.FAILURE),
        ({"agent": False, "networks": ()}, CheckStatus.WARNING),
        ({"networks": ("10-calico.conflist",)}, CheckStatus.OK),
    ],
    ids=["our network", "before the installation", "another network plugin"],
)
def test_cni_plugins_that_containerd_will_not_find(
    changes: dict[str, Any], result: CheckStatus
) -> None:
    runtime = replace(RUNTIME, missing_cni_plugins="CNI plugins are missing", **changes)
    assert [
        outcome.status for outcome in check_results("containerd", facts.RuntimesFact((runtime,)))
    ] == [result]


def test_the_previous_release_beside_this_one_is_only_a_warning():
    members = replace(MEMBERS[0], version=BASE_VERSION), replace(MEMBERS[1], version="0.5.0")
    results = versions(replace(CLUSTER, members=members))
    assert {result.status for result in results} == {WARNING}


def test_an_unready_node_fails_even_if_the_control_node_reports_no_health():
    node = _node(Node(status={"conditions": [{"type": "Ready", "status": "Unknown"}]}), [])
    results = nodes(replace(CLUSTER, nodes=(node,), health_unknown="it is too old"))
    assert FAILURE in {result.status for result in results}
