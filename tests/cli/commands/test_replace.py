"""Test `replace --force` and exported manifests. A rejected write must not lose an object.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `files` is an empty working directory. A cluster's `refused` runs a
command that must fail, and returns the error message.
"""

from __future__ import annotations

import signal
from pathlib import Path

import pytest
import yaml

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

NODE_PORT = objects.SERVICE.replace("spec:\n", "spec:\n  type: NodePort\n")
SLICE = """apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: elsewhere}
addressType: IPv4
endpoints: [{addresses: [10.1.2.3]}]
ports: [{name: http, port: 80}]
"""
LEASE = """apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: turn}
spec: {holderIdentity: me, leaseDurationSeconds: 15}
"""
ACCOUNT = "apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: robot}\n"
MANIFESTS_BY_OBJECT = {
    "configmap/c": objects.config("c"),
    "secret/keys": objects.SECRET,
    "serviceaccount/robot": ACCOUNT,
    "service/web": NODE_PORT,
    "deployment/web": objects.DEPLOYMENT,
    "pod/lone": objects.pod("lone"),
    "endpointslice/elsewhere": SLICE,
    "lease/turn": LEASE,
}


@pytest.fixture(scope="module")
def exported(local_cluster: HollowCluster) -> str:
    """Return a List with one object of each kind, as `get -o yaml` prints it."""
    local_cluster.run("apply", "-f", "-", stdin="---\n".join(MANIFESTS_BY_OBJECT.values()))
    local_cluster.run("rollout", "status", "deployment/web", "--timeout=20s")
    local_cluster.run("wait", "pod/lone", "--for=condition=Ready", "--timeout=20s")
    return local_cluster.run("get", *MANIFESTS_BY_OBJECT, "-o", "yaml")


def uids(cluster: HollowCluster) -> set[str]:
    return set(
        cluster.run("get", *MANIFESTS_BY_OBJECT, "-o", "jsonpath={.items[*].metadata.uid}").split()
    )


def test_exported_objects_are_recreated(local_cluster: HollowCluster, exported: str) -> None:
    before = uids(local_cluster)
    out = local_cluster.run("replace", "--force", "-f", "-", stdin=exported)
    assert out.count(" replaced\n") == len(MANIFESTS_BY_OBJECT)
    after = uids(local_cluster)
    assert len(after) == len(MANIFESTS_BY_OBJECT) and not before & after
    local_cluster.run("rollout", "status", "deployment/web", "--timeout=20s")


def test_exported_objects_are_applied_and_created(
    local_cluster: HollowCluster, exported: str
) -> None:
    assert "error" not in local_cluster.attempt("apply", "-f", "-", stdin=exported).err
    local_cluster.run("delete", "-f", "-", stdin=exported)
    assert local_cluster.run("create", "-f", "-", stdin=exported).count(" created\n") == len(
        MANIFESTS_BY_OBJECT
    )
    local_cluster.run("delete", "-f", "-", stdin=exported)
    assert local_cluster.run("apply", "-f", "-", stdin=exported).count(" created\n") == len(
        MANIFESTS_BY_OBJECT
    )


def test_exported_nodes_namespaces_and_events_are_recreated(
    local_cluster: HollowCluster, exported: str
) -> None:
    node = "apiVersion: v1\nkind: Node\nmetadata: {name: of-a-file}\n"
    local_cluster.run("create", "-f", "-", stdin=node)
    local_cluster.run("create", "namespace", "exported")
    text = local_cluster.run("get", "namespace/exported", "node/of-a-file", "-o", "yaml")
    local_cluster.run("replace", "--force", "-f", "-", stdin=text)
    local_cluster.run("delete", "-f", "-", stdin=text)
    assert local_cluster.run("create", "-f", "-", stdin=text).count(" created\n") == 2
    local_cluster.run("delete", "-f", "-", stdin=text)
    assert "kind: Pod" in exported  # the pod produces the events that are used below
    events = local_cluster.eventually("involvedObject", "get", "events", "-o", "yaml")
    text = yaml.safe_dump(yaml.safe_load(events)["items"][0])
    assert " replaced\n" in local_cluster.run("replace", "--force", "-f", "-", stdin=text)


def test_nothing_is_deleted_if_any_new_object_would_be_rejected(
    local_cluster: HollowCluster,
) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.config("kept"))
    invalid = objects.config("other").replace("name: other", "name: other\n  labels: {a: b c}")
    result = local_cluster.attempt(
        "replace", "--force", "-f", "-", stdin=objects.config("kept", "blue") + "---\n" + invalid
    )
    assert result.code == 1 and "metadata.labels" in result.err
    assert "Nothing was deleted." in result.err
    assert "red" in local_cluster.run("get", "cm", "kept", "-o", "yaml")
    duplicated = "---\n".join([objects.config("kept")] * 2)
    assert "is in the files twice" in local_cluster.refused(
        "replace", "--force", "-f", "-", stdin=duplicated
    )


def test_a_pod_keeps_its_grace_period(local_cluster: HollowCluster) -> None:
    """The pod's node has no agent, so nothing completes the deletion early."""
    local_cluster.run(
        "create", "-f", "-", stdin="apiVersion: v1\nkind: Node\nmetadata: {name: silent}\n"
    )
    slow = objects.pod("slow") + "  nodeName: silent\n"
    local_cluster.run("create", "-f", "-", stdin=slow)
    error = local_cluster.refused("replace", "--force", "--timeout=0.1s", "-f", "-", stdin=slow)
    assert "not created again yet" in error and "not deleted yet: pod/slow" in error
    path = "jsonpath={.metadata.deletionGracePeriodSeconds}"
    assert local_cluster.run("get", "pod/slow", "-o", path) == "30"
    local_cluster.run("delete", "pod/slow", "node/silent", "--force")


def test_old_object_is_restored_if_the_new_one_is_rejected(
    local_cluster: HollowCluster, files: Path
) -> None:
    """While a finalizer holds the old Service, another Service takes the new one's node port.

    The ports are in the lowest band, from which the cluster's other Services get none at random.
    """

    def node_port_service(name: str, node_port: int) -> str:
        text = NODE_PORT.replace("name: web\n", f"name: {name}\n  finalizers: [a.io/b]\n", 1)
        return text.replace("port: 80,", f"port: 80, nodePort: {node_port},")

    local_cluster.run("apply", "-f", "-", stdin=node_port_service("moving", 30011))
    (files / "moving.yaml").write_text(node_port_service("moving", 30012))
    remove_finalizers = ("--type=merge", "-p", '{"metadata":{"finalizers":null}}')
    with local_cluster.process("replace", "--force", "-f", "moving.yaml") as command:
        local_cluster.eventually("deletionTimestamp", "get", "svc/moving", "-o", "yaml")
        local_cluster.run("apply", "-f", "-", stdin=node_port_service("faster", 30012))
        local_cluster.run("patch", "svc/moving", *remove_finalizers)
        out, err = command.communicate(timeout=20)
    assert (command.returncode, out) == (1, "")
    assert "was restored as it was" in err and "30012: provided port is already" in err
    path = "jsonpath={.spec.ports[0].nodePort}"
    assert local_cluster.run("get", "svc/moving", "-o", path) == "30011"
    for name in ("moving", "faster"):
        local_cluster.run("patch", f"svc/{name}", *remove_finalizers)
    local_cluster.run("delete", "svc/moving", "svc/faster")


def test_interrupted_replace_lists_the_objects_not_yet_recreated(
    local_cluster: HollowCluster, files: Path
) -> None:
    with_finalizer = objects.config("held").replace(
        "name: held\n", "name: held\n  finalizers: [a.io/b]\n", 1
    )
    (files / "held.yaml").write_text(with_finalizer)
    local_cluster.run("apply", "-f", "held.yaml")
    with local_cluster.process("replace", "--force", "-f", "held.yaml") as command:
        local_cluster.eventually("deletionTimestamp", "get", "cm/held", "-o", "yaml")
        command.send_signal(signal.SIGINT)
        _, err = command.communicate(timeout=20)
    assert command.returncode == 130
    assert "not created again yet" in err and "configmap/held" in err
    local_cluster.run("patch", "cm/held", "--type=merge", "-p", '{"metadata":{"finalizers":null}}')


def test_namespace_is_recreated_with_its_contents(
    local_cluster: HollowCluster, files: Path
) -> None:
    namespaced = objects.config("inside").replace("name: inside", "name: inside\n  namespace: anew")
    namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: anew}\n"
    (files / "n.yaml").write_text(f"{namespace}---\n{namespaced}")
    for _ in range(2):
        out = local_cluster.run("replace", "--force", "-f", "n.yaml")
        assert out == "namespace/anew replaced\nconfigmap/inside replaced\n"
    local_cluster.run("delete", "-f", "n.yaml")


def test_replace_updates_the_last_applied_configuration(local_cluster: HollowCluster) -> None:
    """A field that `replace` added is removed when the next applied manifest lacks it."""
    local_cluster.run("apply", "-f", "-", stdin=objects.config("known"))
    text = local_cluster.run("get", "cm", "known", "-o", "yaml")
    local_cluster.run(
        "replace", "-f", "-", stdin=text.replace("color: red", "color: red\n  size: big")
    )
    local_cluster.run("apply", "-f", "-", stdin=objects.config("known"))
    assert local_cluster.run("get", "cm", "known", "-o", "jsonpath={.data}") == '{"color":"red"}'
