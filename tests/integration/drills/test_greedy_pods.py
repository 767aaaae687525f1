"""One pod takes all processes, memory or CPU of its machine, or floods its log (accident H)."""

from __future__ import annotations

import time

import pytest

from holdfast.api.values import quantity
from holdfast.node.agent import allocatable, log_rotation
from holdfast.node.eviction.thresholds import EvictionSettings
from tests.integration.drills.drill import EFFECT_S, Drill, DrillOutcome, say
from tests.support.installed_cluster import FIRST
from tests.support.objects import demo_pod_spec, deployment_manifest
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]

MACHINE_PIDS = 2000
HOG = "pods/default/hog-"
_DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
_WAIT = "until [ -e /tmp/go ]; do sleep 0.2; done"


@pytest.fixture
def start_hog(single: Drill):
    """Yield a function that has a Deployment's first pod run a script. Later pods do nothing."""

    def start(script: str) -> None:
        pod = demo_pod_spec(command=["sh", "-c", f"{_WAIT}; {script}"])
        single.observer.request("POST", _DEPLOYMENTS, deployment_manifest("hog", pod))
        single.cluster.run(FIRST, "holdfast", "rollout", "status", "deployment/hog")
        single.cluster.run(FIRST, "holdfast", "exec", "deployment/hog", "--", "touch", "/tmp/go")

    yield start
    single.observer.request("DELETE", f"{_DEPLOYMENTS}/hog")
    # A node keeps a pressure condition, and its taint, for the transition period.
    single.wait_until_well(EFFECT_S + EvictionSettings(()).transition_s)


def read_pods_limit(drill: Drill, controller: str, *names: str) -> str:
    """Return the first of these files that the cgroup of all pods has."""
    roots = (f"/sys/fs/cgroup/{hierarchy}/holdfast/{FIRST}" for hierarchy in (controller, ""))
    paths = [f"{root}/{name}" for root in roots for name in names]
    return drill.cluster.attempt(FIRST, "cat", *paths).stdout.strip()


def test_a_pod_takes_all_processes(single: Drill, start_hog):
    single.is_reusable = False
    single.cluster.machines.limit_processes(FIRST, MACHINE_PIDS)
    until(
        lambda: read_pods_limit(single, "pids", "pids.max") == "1500",
        "the agent to notice the machine's limit",
        4 * allocatable.EVERY_S,
    )
    start_hog("(while :; do sleep 1000 & done); while :; do read -t 1000 line <>/dev/ptmx; done")
    assert single.wait_for_report("PIDLimitReached").subject.startswith(HOG)
    assert not single.observer.symptoms()
    assert single.recover([f"{HOG}*"]) is DrillOutcome.CURED


def test_a_pod_takes_all_memory(single: Drill, start_hog):
    node = single.observer.request("GET", f"/api/v1/nodes/{FIRST}")["status"]
    sizes = (node[kind]["memory"] for kind in ("capacity", "allocatable"))
    capacity, share = (quantity.to_int(size) for size in sizes)
    assert capacity - share == 768 << 20, "for the node, the control node and the gateway"
    single.is_reusable = False
    flags = "--capacity=memory=1500Mi --log-level"
    unit = "/etc/systemd/system/holdfast-node.service"
    single.cluster.run(FIRST, "sed", "-i", f"s/--log-level/{flags}/", unit)
    single.cluster.run(
        FIRST, "sh", "-c", "systemctl daemon-reload; systemctl restart holdfast-node"
    )
    single.wait_until_well()
    start_hog("dd if=/dev/zero bs=1540M count=1 | sleep 1000")
    report = until(
        lambda: [each for each in single.reports() if "hog" in each.subject + each.cause],
        "a report that names the pod",
        60,
    )
    say(str(report))
    single.observer.write_row()
    single.observer.check_rows()


def test_a_pod_takes_all_cpus(single: Drill, start_hog):
    start_hog("for _ in $(seq $((4 * $(nproc)))); do while :; do :; done & done; wait")
    assert single.wait_for_report("ExcessiveCPU", 120).subject.startswith(HOG)
    assert not single.observer.symptoms()
    assert [report.reason for report in single.reports()] == ["ExcessiveCPU"]


def test_a_pod_floods_its_log(single: Drill, start_hog):
    line = "x" * 999
    start_hog(f"for _ in $(seq 450); do yes {line} | head -n 2300; sleep 0.05; done; sleep 1000")
    largest, ends_at = 0, time.monotonic() + 30
    while time.monotonic() < ends_at:
        usage = single.cluster.attempt(FIRST, "du", "-sb", "/var/lib/holdfast/node/logs").stdout
        largest = max(largest, int(usage.split()[0]))
        time.sleep(0.5)
    say(f"the logs took at most {largest >> 20} MiB")
    assert single.wait_for_report("LogFlood").subject.startswith(HOG)
    assert largest < 3 * log_rotation.FILES_MAX * log_rotation.LOG_BYTES_MAX
    assert not single.observer.symptoms()
