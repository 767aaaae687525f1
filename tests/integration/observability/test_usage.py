"""Test the usage history and the advice on real pods, across a rollout and a restart."""

from __future__ import annotations

import json
import shlex
from typing import Any

import pytest

from tests.integration.gateway.applications import application, send
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.objects import demo_pod_spec, deployment_manifest
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

GREEDY = deployment_manifest(
    "greedy",
    demo_pod_spec(
        command=["sh", "-c", "sleep 2; x=a; while true; do x=$x$x; done"],
        resources={"limits": {"memory": "32Mi"}},
    ),
)


def top(lab: Cluster, *arguments: str) -> list[Any]:
    return json.loads(lab.holdfast("top", *arguments, "-o", "json"))["items"]


def total(lab: Cluster, reference: str, field: str) -> float:
    return sum(point or 0 for item in top(lab, reference, "--since=30m") for point in item[field])


def deleted_pods(lab: Cluster) -> list[str]:
    pods = top(lab, "pods", "--since=1h", "-l", "app=web")
    return [pod["name"] for pod in pods if pod["deleted"] and any(pod["memoryBytes"])]


def test_history_outlives_pods_and_restarts() -> None:
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.apply(application("web"))
        lab.apply(GREEDY)
        lab.holdfast("wait", "--for=create", "-n", "kube-system", "service/holdfast-ingress")
        until(lambda: send(lab, "web", 20) == ["200"] * 20, "web to be served", 180)
        until(lambda: total(lab, "deploy/web", "memoryBytes"), "a sample", 120)
        until(lambda: total(lab, "deploy/web", "requestsS"), "requests", 120)
        lab.holdfast("rollout", "restart", "deploy/web")
        until(lambda: deleted_pods(lab), "the history of a deleted pod", 120)
        until(lambda: total(lab, "deploy/greedy", "restarts"), "a restart", 120)

        def command() -> str:
            return top(lab, "--advice", "deploy/greedy")[0]["containers"][0]["command"]

        until(command, "advice after an OOM kill", 120)
        assert "--limits=memory=132Mi" in command()
        lab.holdfast(*shlex.split(command())[1:])

        before = deleted_pods(lab)
        lab.holdfast("down")
        lab.holdfast("up", "--detach")
        until(lambda: deleted_pods(lab) == before, "the saved history", 120)
        assert total(lab, "deploy/web", "requestsS")
