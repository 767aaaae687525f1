"""Test `holdfast why` on real containers: a crash, a failing liveness probe and a failed pull.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import pytest

from tests.support.cluster import Cluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

TIMEOUT_S = 90.0
OBJECTS = """
apiVersion: v1
kind: Pod
metadata: {name: live}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: c
      image: localhost/holdfast-demo:1
      command: [sleep, "999"]
      livenessProbe: {tcpSocket: {port: 81}, periodSeconds: 1}
---
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec:
  containers:
    - name: c
      image: localhost/holdfast-demo:1
      command: [sh, -c, 'echo starting; echo "fatal: DATABASE_URL is not set" >&2; exit 3']
---
apiVersion: v1
kind: Pod
metadata: {name: pull}
spec: {containers: [{name: c, image: "127.0.0.1:1/app:nope"}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: no-logs}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: no-logs}
roleRef: {kind: Role, name: no-logs}
subjects: [{kind: User, name: no-logs}]
"""


def why(cluster: Cluster, pod: str, *parts: str, flags: tuple[str, ...] = ()) -> str:
    """Repeat `holdfast why` until its output contains all `parts`, and return that output.

    The parts come from the pod's status, its log and its Events, which arrive separately.
    """
    return eventually(
        lambda: cluster.holdfast("why", f"pod/{pod}", *flags),
        lambda output: all(part in output for part in parts),
        f"`why` says {parts}",
        TIMEOUT_S,
    )


def test_why_names_the_cause(one_node: Cluster) -> None:
    one_node.apply(OBJECTS)
    why(one_node, "crash", "| fatal: DATABASE_URL is not set", "container c ended with exit code 3")
    hidden = why(one_node, "crash", "you may not read it", flags=("--as=no-logs",))
    assert "DATABASE_URL" not in hidden
    why(one_node, "pull", "cannot be pulled", "connection refused")
    why(one_node, "live", "restarted", "the liveness probe (TCP port 81) of container c failed: ")
