"""Test Operations on real containers, also while node agents and leaders are killed."""

from __future__ import annotations

import base64
import json
import os
import signal
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.cluster import Cluster, cluster, node_address
from tests.support.control_nodes import leader, pid_of
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

OPERATIONS, ROUNDS = 100, 5
WORKERS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  replicas: 2
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      volumes: [{name: data, emptyDir: {}}]
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command:
        - sh
        - -c
        - >-
          trap 'echo hup >> /data/log' HUP; trap 'echo term >> /data/log; exit 0' TERM;
          echo start >> /data/log; while true; do sleep 3600 & wait $!; done
        lifecycle: {preStop: {exec: {command: [sh, -c, echo prestop >> /data/log]}}}
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: worker}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: worker}}}
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    """Yield a cluster with three control nodes, and two pods under a disruption budget."""
    with cluster() as instance, node_address(instance):
        instance.holdfast("up", "--detach", "--control", "3")
        instance.apply(WORKERS)
        instance.holdfast("rollout", "status", "deployment/worker", "--timeout=120s")
        yield instance


def status_of(lab: Cluster, name: str) -> Any:
    return lab.get("operation", name)["status"]


def lines_by_pod(lab: Cluster, path: str) -> dict[str, list[str]]:
    names = [pod["metadata"]["name"] for pod in lab.items("pods")]
    return {name: lab.holdfast("exec", name, "--", "cat", path).split() for name in names}


def test_commands_report_output_exit_codes_and_timeouts(lab: Cluster) -> None:
    run = ("operation", "run", "deployment/worker")
    output = lab.holdfast(*run, "--", "echo", "hello")
    assert output.count(" Succeeded\n  hello\n") == 2
    script = r"head -c 100000 /dev/zero; printf '\377end'; exit 3"
    assert "1 failed, 1 skipped" in lab.refused(*run, "--name=binary", "--", "sh", "-c", script)
    first = status_of(lab, "binary")["pods"][0]
    kept = base64.b64decode(first["binaryOutput"])
    assert (first["exitCode"], len(kept) + first["omittedBytes"]) == (3, 100_004)
    assert kept.endswith(b"\0\xffend")
    assert "because 1 s passed" in lab.refused(*run, "--timeout=1s", "--", "sleep", "600")


def test_cancelling_hangs_up_the_command(lab: Cluster) -> None:
    script = "touch /data/began; sleep 600"
    lab.holdfast(
        "operation", "run", "-l", "app=worker", "--name=long", "--no-wait", "--", "sh", "-c", script
    )
    until(lambda: any("began" in files for files in listings(lab)), "the command runs")
    lab.holdfast("operation", "cancel", "long")
    lab.holdfast("wait", "operation/long", "--for=condition=Finished", "--timeout=120s")
    status = status_of(lab, "long")
    assert (status["phase"], status["failed"], status["skipped"]) == ("Cancelled", 1, 1)


def listings(lab: Cluster) -> list[str]:
    names = [pod["metadata"]["name"] for pod in lab.items("pods")]
    return [lab.holdfast("exec", name, "--", "ls", "/data") for name in names]


def test_signals_and_restarts_are_graceful_and_within_the_budget(lab: Cluster) -> None:
    lab.holdfast("operation", "signal", "HUP", "deployment/worker")
    lab.holdfast("operation", "restart", "deployment/worker", "--parallelism=2", "--name=restart")
    first, second = status_of(lab, "restart")["pods"]
    assert first["completionTime"] <= second["startTime"]
    expected = ["start", "hup", "prestop", "term", "start"]
    until(lambda: [*lines_by_pod(lab, "/data/log").values()] == [expected] * 2, "both restarted")
    for pod in lab.items("pods"):
        (container,) = pod["status"]["containerStatuses"]
        assert (container["restartCount"], container["ready"]) == (1, True)
        assert container["lastState"]["terminated"]["reason"] == "RestartedByOperation"


def marking_operation(number: int) -> str:
    """Return an Operation that appends its name to a file, and then runs for up to two seconds."""
    script = f"echo mark-{number} >> /data/marks; sleep {number % 3}"
    spec = {
        "selector": {"matchLabels": {"app": "worker"}},
        "command": ["sh", "-c", script],
        "failurePolicy": "Continue",
    }
    metadata = {"name": f"mark-{number}", "labels": {"test": "kills"}}
    return json.dumps(
        {"apiVersion": "holdfast.dev/v1", "kind": "Operation", "metadata": metadata, "spec": spec}
    )


def test_no_operation_runs_twice_while_agents_and_leaders_are_killed(lab: Cluster) -> None:
    began, kills = time.monotonic(), Counter[str]()
    for turn in range(ROUNDS):
        until(lambda: len(lab.pids("holdfast.control")) == 3, "all control nodes run")
        until(lambda: bool(lab.pids("holdfast.node")), "the agent runs")
        victims = {"leader": pid_of(lab, leader(lab)), "agent": lab.pids("holdfast.node")[0]}
        manifests = map(marking_operation, range(turn, OPERATIONS, ROUNDS))
        lab.apply(*manifests)
        time.sleep(0.5 + turn * 0.4)  # Each round hits another stage. Every outcome is allowed.
        for role in (("leader",), ("agent",), ("leader", "agent"))[turn % 3]:
            os.kill(victims[role], signal.SIGKILL)
            kills[role] += 1
        until(lambda: all_finished(lab), "the Operations have finished")
        if not kills["agent"]:  # The agent knows every result, so the next leader learns it.
            assert not any(item["status"].get("unknown") for item in lab.items("operations"))
    lab.apply("\n---\n".join(map(marking_operation, range(OPERATIONS))))
    marks = {pod: Counter(lines) for pod, lines in lines_by_pod(lab, "/data/marks").items()}
    outcomes = Counter(
        (pod["result"], marks[pod["name"]][operation["metadata"]["name"]])
        for operation in lab.items("operations", "-l", "test=kills")
        for pod in operation["status"]["pods"]
    )
    elapsed_s = time.monotonic() - began
    print(f"killed {dict(kills)} in {elapsed_s:.0f} s; (result, runs): {outcomes}")  # noqa: T201
    assert outcomes.total() == 2 * OPERATIONS
    assert set(outcomes) <= {("Succeeded", 1), ("Unknown", 0), ("Unknown", 1), ("Skipped", 0)}
    assert outcomes["Succeeded", 1] >= OPERATIONS // ROUNDS


def all_finished(lab: Cluster) -> bool:
    return all("completionTime" in item["status"] for item in lab.items("operations"))
