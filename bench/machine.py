"""Measure everyday operations with real containers, as a user would experience them.

- `up`: the time until the node is Ready.
- `apply`: the time until three replicas are ready.
- A killed container: the time until its pod is ready again.
- A killed control process: the number of requests that fail meanwhile.
- A killed agent: the time until its status is correct again, with the same containers.

Each of three runs uses a new cluster in its own network namespace. `up` imports the images.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from typing import Any

from bench.results import emit
from tests.machines.namespaces import ROOT
from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.support.waiting import POLL_S, until

RUNS = 3
REQUEST_LOOP = """
good=0 bad=0
while [ ! -e "$2" ]; do
    if curl -sf -m 2 -o /dev/null "http://$1/"; then good=$((good + 1)); else bad=$((bad + 1)); fi
    sleep 0.01
done
echo $good $bad
"""
"""A shell script that polls the address $1 until the file $2 exists.

It then prints the numbers of successful and failed requests.
"""


def timed(work: Callable[[], Any]) -> float:
    """Return how many seconds `work` takes."""
    started = time.monotonic()
    work()
    return time.monotonic() - started


def pods(local_cluster: Cluster) -> list[dict[str, Any]]:
    """Return the pods of examples/web.yaml."""
    text = local_cluster.holdfast("get", "pods", "-l", "app=web", "-o", "json")
    items: list[dict[str, Any]] = json.loads(text)["items"]
    return items


def containers(local_cluster: Cluster) -> dict[str, str]:
    """Return the container ID of each pod, by pod name."""
    return {
        pod["metadata"]["name"]: pod["status"]["containerStatuses"][0].get("containerID", "")
        for pod in pods(local_cluster)
    }


def apply(local_cluster: Cluster) -> None:
    local_cluster.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
    local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")


def container_killed(local_cluster: Cluster) -> float:
    """Kill a container, and return the seconds until its pod is ready with a new one."""
    pod = pods(local_cluster)[0]
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    before = containers(local_cluster)[name]
    for pid in local_cluster.processes_of(uid, b"httpd"):
        os.kill(pid, signal.SIGKILL)
    started = time.monotonic()
    until(
        lambda: containers(local_cluster)[name] not in ("", before),
        "a new container",
        poll_s=POLL_S,
    )
    local_cluster.holdfast("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=60s")
    return time.monotonic() - started


def control_killed(local_cluster: Cluster) -> tuple[int, int]:
    """Kill the control process, and return the counts of successful and failed Service requests."""
    address = local_cluster.holdfast("get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
    stop = local_cluster.data_dir / "stop"
    argv = [*local_cluster.home.entering, "sh", "-c", REQUEST_LOOP, "sh"]
    before = containers(local_cluster)
    with subprocess.Popen([*argv, address, str(stop)], stdout=subprocess.PIPE, text=True) as probe:
        (pid,) = local_cluster.pids("holdfast.control")
        os.kill(pid, signal.SIGKILL)
        until(
            lambda: local_cluster.attempt(HOLDFAST, "get", "pods").returncode == 0,
            "a response from the API",
        )
        time.sleep(1)
        stop.touch()
        output, _ = probe.communicate()
    stop.unlink()
    if containers(local_cluster) != before:
        raise RuntimeError("a container was restarted")
    succeeded, failed = output.split()
    return int(succeeded), int(failed)


def agent_killed(local_cluster: Cluster) -> float:
    """Kill the agent, and return the seconds until the node is Ready with the same containers."""
    before = containers(local_cluster)
    (pid,) = local_cluster.pids("holdfast.node")
    os.kill(pid, signal.SIGKILL)
    started = time.monotonic()
    until(
        lambda: local_cluster.pids("holdfast.node") not in ([], [pid]), "a new agent", poll_s=POLL_S
    )
    local_cluster.holdfast("wait", "--for=condition=Ready", "node/node-1", "--timeout=60s")
    until(lambda: containers(local_cluster) == before, "the same containers", poll_s=POLL_S)
    return time.monotonic() - started


def run(samples: dict[str, list[float]]) -> None:
    """Take every measurement once on a new cluster."""

    def record(name: str, value: float) -> None:
        samples.setdefault(name, []).append(value)

    with cluster() as local_cluster:
        record("up_to_ready_s", timed(lambda: local_cluster.holdfast("up", "--detach")))
        record("apply_to_ready_s", timed(lambda: apply(local_cluster)))
        record("container_killed_to_ready_s", container_killed(local_cluster))
        succeeded, failed = control_killed(local_cluster)
        record("control_killed_requests_answered", succeeded)
        record("control_killed_requests_failed", failed)
        record("agent_killed_to_right_s", agent_killed(local_cluster))
        record("down_s", timed(lambda: local_cluster.holdfast("down")))
        record("up_again_s", timed(lambda: local_cluster.holdfast("up", "--detach")))


def main() -> None:
    samples: dict[str, list[float]] = {}
    for _ in range(RUNS):
        run(samples)
    for name, values in samples.items():
        emit(f"machine.{name}", values, "s" if name.endswith("_s") else "requests")


if __name__ == "__main__":
    main()
