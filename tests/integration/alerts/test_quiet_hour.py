"""Test that healthy releases, drains and scaling cause no alert with the default settings.

HOLDFAST_QUIET_MINUTES sets the length, which is 60 by default. Each kind of change happens at least
once. One real fault at the end shows that an alert would have arrived.
"""

from __future__ import annotations

import itertools
import os
import sys
import time
from collections.abc import Iterator

import pytest

from holdfast.api.objects import rollouts
from tests.integration.alerts.faults import apply
from tests.integration.alerts.inboxes import FIRING, WAIT_S, inboxes
from tests.integration.observability.failures import IMAGE, Manifest, deployment, ingress, shell
from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.support.gateway_clients import GatewayClients
from tests.support.objects import manifest, service_manifest
from tests.support.waiting import until

LENGTH_S = 60 * float(os.environ.get("HOLDFAST_QUIET_MINUTES", "60"))
PAUSE_S = 10
"""The time between two changes. It is too short for a pending alert to be forgotten."""
SERVER = """mkdir -p /tmp/cgi-bin; cd /tmp; echo ok >index.html
printf '#!/bin/sh\\necho; echo ok' >cgi-bin/item; chmod +x cgi-bin/item
sleep 2; exec httpd -f -p 8080"""
SITES = ("web", "single", "canary")

pytestmark = [pytest.mark.integration, pytest.mark.timeout(LENGTH_S + 1500)]


def server(name: str, replicas: int, version: int, annotations: Manifest | None = None) -> Manifest:
    workload = deployment(
        name,
        replicas,
        annotations=annotations,
        command=shell(SERVER),
        env=[{"name": "VERSION", "value": str(version)}],
        resources={"requests": {"cpu": "50m"}},
        readinessProbe={"tcpSocket": {"port": 8080}, "periodSeconds": 3, "timeoutSeconds": 10},
    )
    del workload["spec"]["template"]["spec"]["nodeSelector"]
    return workload


def release(version: int) -> list[Manifest]:
    steps = {rollouts.CANARY_STEPS: "50%:10s", "holdfast.dev/rollback-window": "10s"}
    return [
        server("web", 3, version),
        server("single", 1, version),
        server("canary", 2, version, steps),
        server("queue", 2, version) | {"kind": "StatefulSet"},
    ]


def companions() -> Iterator[Manifest]:
    for name in SITES:
        yield from (service_manifest(name, name), ingress(name, name))
    budget = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    yield manifest("policy/v1", "PodDisruptionBudget", "web", spec=budget)
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "canary"}
    scaler = {"minReplicas": 2, "maxReplicas": 3, "scaleTargetRef": target}
    yield manifest("autoscaling/v2", "HorizontalPodAutoscaler", "canary", spec=scaler)
    goal = {"selector": {"app": "web"}, "latency": "5s", "percent": "99%", "mode": "Report"}
    yield manifest("holdfast.dev/v1", "ServiceLevelObjective", "web", spec=goal)
    pod = {
        "restartPolicy": "Never",
        "containers": [{"name": "app", "image": IMAGE, "command": ["true"]}],
    }
    runs = {"schedule": "*/2 * * * *", "jobTemplate": {"spec": {"template": {"spec": pod}}}}
    yield manifest("batch/v1", "CronJob", "report", spec=runs)


def change_everything(lab: Cluster, version: int) -> None:
    node = f"node-{version % 2 + 1}"
    apply(lab, *release(version), wait=True)
    for command in (
        "scale deployment/web statefulset/queue --replicas=4",
        f"drain {node} --ignore-daemonsets --timeout={WAIT_S}s",
        "scale deployment/web --replicas=2",
        f"uncordon {node}",
        "scale statefulset/queue --replicas=0",
    ):
        lab.run(HOLDFAST, *command.split(), timeout_s=2 * WAIT_S)
        time.sleep(PAUSE_S)


def test_healthy_changes_cause_no_alert() -> None:
    with cluster() as lab:
        lab.run(HOLDFAST, "up", "--detach", "--nodes=2", timeout_s=WAIT_S)
        with inboxes(lab) as received:
            apply(lab, *release(0), *companions(), wait=True)
            clients, end_at = GatewayClients(lab), time.monotonic() + LENGTH_S
            until(lambda: all(clients.get(name) == 200 for name in SITES), "the sites", poll_s=1)
            with clients.load([(name, 2) for name in SITES]):
                for version in itertools.count(1):
                    change_everything(lab, version)
                    assert [alert.text for alert in received.webhook.received] == []
                    if time.monotonic() >= end_at:
                        break
                apply(lab, deployment("broken", command=shell("exit 3")))
                received.wait_for(FIRING, ["default/deployment/broken"])
            failed = sum(status != 200 for _, status in clients.responses)
            sys.stdout.write(f"{version} rounds; {failed} of {len(clients.responses)} failed\n")
            assert len(received.mail.received) == len(received.webhook.received) == 1
