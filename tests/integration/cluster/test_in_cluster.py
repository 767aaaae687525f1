"""Test that a pod can reach the API with its in-cluster configuration, as client libraries do.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import sys

import pytest

from tests.support.cluster import Cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(240)]
POD = """
apiVersion: v1
kind: Pod
metadata: {name: inside}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - {name: main, image: "localhost/holdfast-demo:1", command: [sleep, "600"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewers}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: default}]
"""
CLIENT = """
import os, ssl, sys, urllib.request
host, port, token, authority = sys.argv[1:]
request = urllib.request.Request(
    f"https://{host}:{port}/api/v1/namespaces/default/pods/inside",
    headers={"Authorization": f"Bearer {token}"},
)
context = ssl.create_default_context(cadata=authority)
opener = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
)
print(opener.open(request, timeout=60).status)
"""


def test_pod_reaches_the_api_with_its_in_cluster_configuration(one_node: Cluster) -> None:
    """No test image contains a client, so the host's Python runs in the pod's network namespace."""
    one_node.apply(POD)
    one_node.holdfast("wait", "pod/inside", "--for=condition=Ready", "--timeout=60s")

    def exec_in_pod(script: str) -> str:
        return one_node.holdfast("exec", "inside", "--", "sh", "-c", script).strip()

    token_dir = "/var/run/secrets/kubernetes.io/serviceaccount"
    client_arguments = [
        exec_in_pod("echo $KUBERNETES_SERVICE_HOST"),
        exec_in_pod("echo $KUBERNETES_SERVICE_PORT"),
        exec_in_pod(f"cat {token_dir}/token"),
        exec_in_pod(f"cat {token_dir}/ca.crt"),
    ]
    uid = one_node.holdfast("get", "pod", "inside", "-o", "jsonpath={.metadata.uid}")
    pid = one_node.processes_of(uid, b"sleep")[0]
    network = f"--net=/proc/{pid}/ns/net"
    status = one_node.run("nsenter", network, sys.executable, "-c", CLIENT, *client_arguments)
    assert status.strip() == "200"
