"""Run Kubernetes client libraries in a real pod, with their in-cluster configuration.

No test image contains Python, so the pod mounts the host's Python read-only.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

from tests.clients import kubectl
from tests.machines.namespaces import ROOT
from tests.support.cluster import Cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]
PROGRAMS = ROOT / "tests/clients/programs"
KUBECTL = kubectl.host_program()
BINDING = """
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: programs}
roleRef: {kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: default}]
"""


def _pod() -> str:
    """Return the manifest of the pod "inside", which mounts the host's Python and kubectl."""
    paths = ["/usr", "/lib", "/lib64", sys.base_prefix, sys.prefix, str(PROGRAMS)]
    paths += [str(KUBECTL.resolve().parent)] if KUBECTL else []
    host_paths = {
        f"v{n}": path for n, path in enumerate(dict.fromkeys(paths)) if Path(path).exists()
    }
    container = {
        "name": "main",
        "image": "localhost/holdfast-demo:1",
        "command": ["/bin/sleep", "600"],
        "env": [{"name": "USER", "value": "root"}],
        "volumeMounts": [
            {"name": n, "mountPath": p, "readOnly": True} for n, p in host_paths.items()
        ],
    }
    spec = {
        "terminationGracePeriodSeconds": 0,
        "containers": [container],
        "volumes": [
            {"name": name, "hostPath": {"path": path}} for name, path in host_paths.items()
        ],
    }
    return json.dumps(
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "inside"}, "spec": spec}
    )


@pytest.fixture(scope="module")
def local_cluster(one_node: Cluster) -> Cluster:
    one_node.apply(BINDING)
    one_node.apply(_pod())
    one_node.holdfast("wait", "pod/inside", "--for=condition=Ready", "--timeout=90s")
    return one_node


@pytest.mark.parametrize("library", ["kr8s", "kubernetes", "kubernetes_asyncio", "lightkube"])
def test_a_python_library(local_cluster: Cluster, library: str) -> None:
    local_cluster.holdfast(
        "exec", "inside", "--", sys.executable, str(PROGRAMS / "in_cluster.py"), library
    )
    local_cluster.holdfast("get", "configmap", library.replace("_", "-"))


def test_client_go(local_cluster: Cluster) -> None:
    """kubectl is built on client-go, so running it in the pod tests that library."""
    if KUBECTL is None:
        pytest.skip("no kubectl here: put one on the PATH, or name it in HOLDFAST_KUBECTL")
    output = local_cluster.holdfast("exec", "inside", "--", str(KUBECTL.resolve()), "get", "pods")
    assert "inside" in output


def test_an_operator_made_with_kopf(local_cluster: Cluster) -> None:
    local_cluster.holdfast("create", "configmap", "one", "--from-literal=a=1")
    local_cluster.holdfast("label", "configmap", "one", "tended=yes")
    operator = (sys.executable, "-m", "kopf", "run", "--standalone", "-n", "default")
    background = ("/bin/sh", "-c", '"$@" >/dev/null 2>&1 &', "sh")
    local_cluster.holdfast(
        "exec", "inside", "--", *background, *operator, str(PROGRAMS / "operator_with_kopf.py")
    )
    annotation = ("get", "configmap", "one", "-o", "jsonpath={.metadata.annotations}")
    until(lambda: '"was":"1"' in local_cluster.holdfast(*annotation), "kopf's annotation", 120)
