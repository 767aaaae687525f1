"""The cluster's side of `join` and `leave`, on a real control node. Nothing is installed."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.objects.storage import claims, deleted
from holdfast.api.rpc.v1.enrollment_pb2 import LeaveRequest
from holdfast.api.tls import bootstrap
from holdfast.api.tls.tokens import JoinTarget
from holdfast.cli.features.machines import init, join, leave, reconfiguration
from holdfast.cli.features.machines.cluster_calls import call
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

VOLUME = f"""
apiVersion: v1
kind: PersistentVolume
metadata: {{name: NODE, annotations: {{{claims.PROVISIONED_BY}: {claims.LOCAL}}}}}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {{storage: 1Gi}}
  claimRef: {{namespace: default, name: data}}
  local: {{path: /data}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [NODE]}}]
"""
SNAPSHOT = f"""
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotContent
metadata: {{name: nightly}}
spec:
  deletionPolicy: Retain
  driver: {claims.LOCAL}
  source: {{snapshotHandle: keeper/snapshot-1}}
  volumeSnapshotRef: {{namespace: default, name: nightly}}
"""


@pytest.fixture(scope="module")
def own(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    with hollow_cluster(tmp_path_factory.mktemp("cluster"), "--pod-cidr=10.200.0.0/16") as instance:
        yield instance


@pytest.fixture
def admin(own: HollowCluster) -> Endpoint:
    return kubeconfig.load((own.kubeconfig,), None)


def for_nodes(own: HollowCluster) -> JoinTarget:
    return join.parse_line(own.run("token", "create", "--uses=1", "--print-join-command"))[0]


def silent_node(own: HollowCluster, name: str) -> Endpoint:
    """Add a node that has a volume but no agent, and return its credentials."""
    node = f"apiVersion: v1\nkind: Node\nmetadata: {{name: {name}}}\n---"
    own.apply(node + VOLUME.replace("NODE", name))
    return asyncio.run(bootstrap.join(for_nodes(own), name))


def test_a_description_uses_up_no_token_and_hides_the_control_nodes_settings(
    own: HollowCluster,
) -> None:
    target = for_nodes(own)
    assert join.describe(target, "node-0", control=False).has_node
    described = join.describe(target, "control-1", control=False)
    assert described.has_member and not described.has_node
    ranges = {"pod_cidr": "10.200.0.0/16", "service_cidr": "10.96.0.0/16"}
    assert json.loads(described.settings) == {"port": own.port, **ranges}
    assert join.node_target(target, "new") == target
    with pytest.raises(ApiError, match="admits only nodes"):
        join.describe(target, "new", control=True)
    with pytest.raises(ApiError, match="not valid"):
        forged = replace(target.token, secret="a" * 32)
        join.describe(replace(target, token=forged), "new", control=False)


def test_a_token_for_one_control_node_admits_one_node_instead(own: HollowCluster) -> None:
    target, says_control = join.parse_line(own.run("member", "add", "--print-join-command"))
    assert says_control and b'"store"' in join.describe(target, "new", control=True).settings
    asyncio.run(bootstrap.join(join.node_target(target, "new"), "new"))
    with pytest.raises(ApiError, match="not valid"):
        join.node_target(target, "other")


def test_a_node_removes_itself_but_keeps_its_data_unless_told(own: HollowCluster) -> None:
    node = silent_node(own, "leaving")
    with pytest.raises(ApiError, match="holds the data of the claims default/data"):
        call(node, partial(leave.remove_self, request=LeaveRequest(timeout_s=30)))
    assert "SchedulingDisabled" not in own.run("get", "node", "leaving")
    call(node, partial(leave.remove_self, request=LeaveRequest(timeout_s=30, delete_data=True)))
    assert "not found" in own.refused("get", "node", "leaving")
    assert not asyncio.run(bootstrap.is_accepted(node, time.time()))


def test_a_node_does_not_erase_snapshots_or_deleted_volumes_unasked(own: HollowCluster) -> None:
    own.apply("apiVersion: v1\nkind: Node\nmetadata: {name: keeper}")
    node = asyncio.run(bootstrap.join(for_nodes(own), "keeper"))
    remove = partial(leave.remove_self, request=LeaveRequest(timeout_s=30))
    own.apply(SNAPSHOT)
    with pytest.raises(ApiError, match="holds the snapshots default/nightly"):
        call(node, remove)
    own.run("delete", "volumesnapshotcontent/nightly")
    name = "pvc-00000000-0000-0000-0000-000000000000"
    record = deleted.DeletionRecord(name, int(time.time()), "shop", "", "db", "", "", "", "")
    own.run("annotate", "node/keeper", f"{deleted.ANNOTATION}={deleted.encode([record])}")
    with pytest.raises(ApiError, match="holds the deleted volumes of the claims shop/db"):
        call(node, remove)
    call(node, partial(leave.remove_self, request=LeaveRequest(timeout_s=30, delete_data=True)))


def test_the_command_that_init_prints_admits_no_control_node(admin: Endpoint) -> None:
    target, _ = join.parse_line(call(admin, init.join_command))
    assert join.node_target(target, "worker") == target
    with pytest.raises(ApiError, match="admits only nodes: `holdfast member add"):
        join.describe(target, "worker", control=True)


def test_only_a_node_can_call_leave(admin: Endpoint) -> None:
    with pytest.raises(ApiError, match="is not a node"):
        call(admin, partial(leave.remove_self, request=LeaveRequest()))


def test_only_a_dead_machine_is_removed_from_afar(own: HollowCluster, admin: Endpoint) -> None:
    def remove(name: str, delete_data: bool = False) -> None:
        request = LeaveRequest(delete_data=delete_data)
        call(admin, lambda client: leave.remove_dead(client, admin, name, request))

    node = silent_node(own, "dead")
    problems = {"node-0": "running", "control-1": "running", "": "no machine", "dead": "the data"}
    for name, problem in problems.items():
        with pytest.raises(ApiError, match=problem):
            remove(name)
    remove("dead", delete_data=True)
    assert not asyncio.run(bootstrap.is_accepted(node, time.time()))


def test_a_dead_machine_is_removed_before_its_silence_has_been_noticed(own: HollowCluster) -> None:
    status = {"conditions": [{"type": "Ready", "status": "True"}]}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "off"}, "status": status}
    own.run("create", "-f", "-", stdin=json.dumps(node))
    assert "off was removed" in own.run("leave", "--dead", "off")


def test_a_check_refuses_like_a_removal_and_changes_nothing(own: HollowCluster) -> None:
    silent_node(own, "checked")
    problems = {"checked": "holds the data", "control-1": "last control", "other": "no machine"}
    for name, problem in problems.items():
        assert problem in own.refused("leave", "--check", name)
    for name in ("checked", "node-0"):
        assert "can be removed" in own.run("leave", "--check", name, "--delete-data")
        assert "SchedulingDisabled" not in own.run("get", "node", name)


def test_the_last_control_node_stays(admin: Endpoint) -> None:
    request = LeaveRequest(force=True, delete_data=True)
    with pytest.raises(ApiError, match="--delete-cluster"):
        call(admin, lambda client: leave.remove_control(client, admin, "control-1", request, False))


def test_control_nodes_restart_in_turns(admin: Endpoint) -> None:
    def take(name: str, now: float) -> str:
        return call(admin, partial(reconfiguration.take_turn, name=name, now=now))

    assert take("a", 100) == take("a", 200) == ""
    call(admin, partial(reconfiguration.end_turn, name="b"))
    assert "control node a" in take("b", 300)
    assert take("b", 200 + reconfiguration.TURN_S) == ""
    call(admin, partial(reconfiguration.end_turn, name="b"))
    assert take("c", 300) == ""
