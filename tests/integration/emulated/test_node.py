"""Test an emulated Debian 13 node with cgroup v2, the systemd cgroup driver and AppArmor.

Holdfast runs there in its hardened systemd units. `cluster.node` is that node, and
`cluster.machines` holds the cluster's other machines, such as node-1. The scenarios share one
cluster and are independent; select one with `-k`.
"""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Iterator
from typing import Any

import pytest

from holdfast.node.specs import slices
from tests.integration.ansible.playbooks import fetch_by_port_forward
from tests.integration.emulated.clusters import IMAGE, WAIT_S, MixedCluster, mixed_cluster
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(5400)]

MIB = 1 << 20
READY = "condition=Ready"
FAILED = "jsonpath={.status.phase}=Failed"
PROFILE = """
profile holdfast-test flags=(attach_disconnected) {
  file,
  network,
  signal,
  deny /tmp/denied w,
}
"""
# Its container records SIGTERM and keeps running, so only SIGKILL stops it.
SELF_FENCING = f"""
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: db}}
spec:
  selector: {{matchLabels: {{app: db}}}}
  template:
    metadata:
      labels: {{app: db}}
      annotations: {{holdfast.dev/self-fencing: "true"}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{{name: notes, hostPath: {{path: /run/fencing-test, type: DirectoryOrCreate}}}}]
      containers:
        - name: main
          image: {IMAGE}
          command: [sh, -c, "trap 'echo TERM >/notes/signal' TERM; while :; do sleep 9 & wait; done"]
          resources: {{requests: {{memory: 16Mi}}}}
          volumeMounts: [{{name: notes, mountPath: /notes}}]
"""  # noqa: E501


@pytest.fixture(scope="module")
def cluster() -> Iterator[MixedCluster]:
    with mixed_cluster() as installed:
        yield installed


def guaranteed_resources(cpu: str, memory: str) -> dict[str, Any]:
    amounts = {"cpu": cpu, "memory": memory}
    return {"resources": {"requests": amounts, "limits": amounts}}


def slice_of(cluster: MixedCluster, pod: Any) -> str:
    return slices.pod_slice_name(f"/holdfast/{cluster.node.name}", pod["metadata"]["uid"])


def cgroups_of(cluster: MixedCluster, pod: Any) -> tuple[str, str]:
    """Return the directories of the pod's cgroup and its container's."""
    group = f"/sys/fs/cgroup/{slices.cgroup_path(slice_of(cluster, pod))}"
    container_id = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
    return group, f"{group}/cri-containerd-{container_id}.scope"


def processes_of(cluster: MixedCluster, pod: Any) -> list[str]:
    scope = cgroups_of(cluster, pod)[1]
    return cluster.node.run(f"[ ! -d {scope} ] || cat {scope}/cgroup.procs").split()


def limits_of(cluster: MixedCluster, pod: Any) -> list[tuple[int, int]]:
    """Return the kernel's CPU limit (millicores) and memory limit (MiB).

    The first pair is the pod's, and the second its container's.
    """
    limits = []
    for path in cgroups_of(cluster, pod):
        quota, period, memory = cluster.node.run(f"cat {path}/cpu.max {path}/memory.max").split()
        limits.append((int(quota) * 1000 // int(period), int(memory) // MIB))
    return limits


def test_machine_is_debian_13_with_cgroup_v2(cluster: MixedCluster) -> None:
    node = cluster.node
    assert node.run("stat -f -c %T /sys/fs/cgroup").strip() == "cgroup2fs"
    assert node.run("/opt/holdfast/current/bin/python3 --version").startswith("Python 3.11.")
    assert node.run("readlink /opt/cni/bin/bridge").strip() == "/usr/lib/cni/bridge"
    assert (
        "Debian GNU/Linux 13" in cluster.get(f"node/{node.name}")["status"]["nodeInfo"]["osImage"]
    )
    # The other checks have time limits that emulation does not meet.
    checks = json.loads(node.attempt("holdfast check -o json").stdout)["checks"]
    passed = {check["check"] for check in checks if check["result"] == "ok"}
    assert passed >= {"python", "kernel", "cgroups", "programs", "files"}, checks


def test_a_node_without_cni_plugins_is_not_ready(cluster: MixedCluster) -> None:
    on_node = functools.partial(cluster.machines.run, "node-1", "sh", "-c")
    on_node("mv /usr/lib/cni/loopback /srv/")
    try:
        conditions = cluster.wait("node/node-1", f"{READY}=False")["status"]["conditions"]
        assert "where the runtime looks: loopback" in json.dumps(conditions)
        assert "link them there from /usr/lib/cni" in on_node("! holdfast check")
    finally:
        on_node("mv /srv/loopback /usr/lib/cni/")
    cluster.wait("node/node-1", READY)


def test_a_pod_is_reached_from_other_machines(cluster: MixedCluster) -> None:
    probe = {"readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 2}}
    with cluster.pod("served", probe) as pod:
        address = cluster.wait(pod, READY)["status"]["podIP"]
        fetch = f"import urllib.request as r; print(r.urlopen('http://{address}:8080').read())"
        assert "served" in cluster.machines.run("node-1", "python3", "-c", fetch)
        assert fetch_by_port_forward(cluster.machines, pod, 8080) == "served\n"


def test_limits_are_set_and_removed_without_a_reload(cluster: MixedCluster) -> None:
    last_reload = "systemctl show --value -p UnitsLoadTimestamp"
    before = cluster.node.run(last_reload)
    with cluster.pod("limited", guaranteed_resources("255m", "64Mi")) as pod:
        running = cluster.wait(pod, READY)
        of_pod, of_container = limits_of(cluster, running)
        assert of_pod == (260, 64)  # systemd counts whole percent
        assert of_container in ((255, 64), (260, 64))
        until(
            lambda: "Mi" in cluster.attempt(FIRST, "holdfast", "top", "pod", "limited").stdout,
            "metrics",
            WAIT_S,
        )
    find_command = f"find /sys/fs/cgroup /run/systemd -name '{slice_of(cluster, running)}*'"
    until(lambda: not cluster.node.attempt(find_command).stdout, "the slice is gone", WAIT_S)
    assert cluster.node.run(last_reload) == before
    assert cluster.node.run("systemctl show --value -p NeedDaemonReload holdfast-node") == "no\n"


def test_a_container_over_its_memory_limit_is_oom_killed(cluster: MixedCluster) -> None:
    hungry = {"command": ["sh", "-c", "sleep 10; dd if=/dev/zero of=/dev/null bs=200M count=1"]}
    with cluster.pod(
        "hungry", hungry | guaranteed_resources("1", "48Mi"), restartPolicy="Never"
    ) as pod:
        terminated = cluster.wait(pod, FAILED)["status"]["containerStatuses"][0]["state"][
            "terminated"
        ]
        assert (terminated["reason"], terminated["exitCode"]) == ("OOMKilled", 137)


def test_a_resize_takes_effect_in_place_and_survives_a_reload(cluster: MixedCluster) -> None:
    with cluster.pod("resized", guaranteed_resources("500m", "64Mi")) as pod:
        cluster.wait(pod, READY)
        for millicores, memory_mib in ((800, 128), (300, 48)):
            container = {
                "name": "main",
                **guaranteed_resources(f"{millicores}m", f"{memory_mib}Mi"),
            }
            patch = json.dumps({"spec": {"containers": [container]}})
            cluster.holdfast("patch", pod, "--subresource=resize", "-p", patch)
            applied_limit_path = "jsonpath={.status.containerStatuses[0].resources.limits.memory}"
            resized = cluster.wait(pod, f"{applied_limit_path}={memory_mib}Mi")
            expected = [(millicores, memory_mib)] * 2
            until(lambda p=resized, e=expected: limits_of(cluster, p) == e, f"{expected}", WAIT_S)
        cluster.node.run("systemctl daemon-reload")
        assert limits_of(cluster, resized) == expected
        assert resized["status"]["containerStatuses"][0]["restartCount"] == 0


def test_memory_pressure_evicts_only_the_pod_over_its_request(cluster: MixedCluster) -> None:
    greedy = {
        "command": ["sh", "-c", "while :; do dd if=/dev/zero bs=1M count=20 >>/m/x; sleep 1; done"],
        "volumeMounts": [{"name": "m", "mountPath": "/m"}],
    }
    volumes = [{"name": "m", "emptyDir": {"medium": "Memory", "sizeLimit": "2Gi"}}]
    with cluster.pod("modest", guaranteed_resources("500m", "32Mi")) as modest:
        before = cluster.wait(modest, READY)["status"]["containerStatuses"]
        with cluster.pod("greedy", greedy, volumes=volumes, restartPolicy="Never") as pod:
            status = cluster.wait(pod, FAILED)["status"]
            assert status.get("reason") == "Evicted", status
            assert "low on resource: memory" in status["message"]
        assert cluster.wait(modest, READY)["status"]["containerStatuses"] == before


@pytest.mark.parametrize(
    ("profile", "label"),
    [
        (None, "cri-containerd.apparmor.d (enforce)"),
        # It inherits the label of runc, for which Debian 13 has a profile that allows everything.
        ({"type": "Unconfined"}, "runc (unconfined)"),
        ({"type": "Localhost", "localhostProfile": "holdfast-test"}, "holdfast-test (enforce)"),
    ],
    ids=["default", "unconfined", "localhost"],
)
def test_apparmor_confines_a_container(cluster: MixedCluster, profile: Any, label: str) -> None:
    cluster.node.run("apparmor_parser --replace", PROFILE)
    script = "cat /proc/self/attr/current; touch /tmp/allowed && ! touch /tmp/denied || echo wrote"
    container = {
        "command": ["sh", "-c", script],
        "securityContext": {"appArmorProfile": profile} if profile else {},
    }
    with cluster.pod("confined", container, restartPolicy="Never") as pod:
        cluster.wait(pod, "jsonpath={.status.phase}=Succeeded")
        lines = cluster.holdfast("logs", pod).splitlines()
    denied = label.startswith("holdfast-test")
    assert set(lines) == {label, "touch: /tmp/denied: Permission denied" if denied else "wrote"}, (
        lines
    )


def test_fencing_stops_a_stateful_pod_before_it_is_replaced(cluster: MixedCluster) -> None:
    node, others = cluster.node, [member.name for member in cluster.machines.members]
    with cluster.pod("bystander", {}) as bystander, contextlib.ExitStack() as cleanup:
        bystander_pod = cluster.wait(bystander, READY)
        cluster.holdfast("cordon", *others)
        cleanup.callback(cluster.holdfast, "uncordon", *others)
        cluster.holdfast("create", "-f", "-", stdin=SELF_FENCING)
        cleanup.callback(cluster.holdfast, "delete", "statefulset", "db")
        cluster.wait("statefulset/db", "jsonpath={.status.readyReplicas}=1")
        cluster.holdfast("uncordon", *others)
        original = cluster.get("pod/db-0")
        assert processes_of(cluster, original)

        for other in others:
            cluster.machines.lan.cut(node.name, other)
            cluster.machines.lan.cut(other, node.name)
        cleanup.callback(cluster.wait, f"node/{node.name}", READY)
        cleanup.callback(cluster.machines.heal)
        placement = ("holdfast", "get", "pod", "db-0", "-o", "jsonpath={.spec.nodeName}")
        until(
            lambda: cluster.attempt(FIRST, *placement).stdout.strip() in others,
            "a replacement",
            WAIT_S,
        )
        assert not processes_of(cluster, original)
        assert node.run("cat /run/fencing-test/signal; rm -r /run/fencing-test") == "TERM\n"
        assert processes_of(cluster, bystander_pod)
