"""Test canary steps and automatic rollbacks on real containers, through the real gateway."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from holdfast.api.objects import rollouts
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.gateway_clients import WAIT_S, GatewayClients
from tests.support.objects import (
    DEMO_PROBE,
    demo_pod_spec,
    deployment_manifest,
    documents,
    ingress_manifest,
    service_manifest,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

WORKLOADS, ROUNDS = 10, 5
BUSY_WORKLOADS = 3
SERVER = r"""
mkdir -p /tmp/www/cgi-bin && cd /tmp/www && echo ok >index.html
printf '#!/bin/sh\nprintf "HTTP/1.0 %s\\r\\nContent-Length: 0\\r\\n\\r\\n"\n' "$STATUS" \
    >cgi-bin/item
chmod +x cgi-bin/item
exec httpd -f -p 8080
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    with cluster() as local, node_address(local):
        local.holdfast("up", "--detach")
        yield local


def application(
    name: str, annotations: dict[str, str], version: int = 0, status: str = "200 OK"
) -> str:
    """Return the manifests of a Deployment, its Service and an Ingress for NAME.example."""
    pod = demo_pod_spec(
        command=["sh", "-c", SERVER],
        env=[{"name": "STATUS", "value": status}, {"name": "VERSION", "value": str(version)}],
        readinessProbe=DEMO_PROBE | {"timeoutSeconds": 10},
    )
    deployment = deployment_manifest(name, pod, {"annotations": annotations})
    return documents(deployment, service_manifest(name), ingress_manifest(name, f"{name}.example"))


def test_a_release_that_fails_a_tenth_of_its_requests_is_rolled_back(lab: Cluster) -> None:
    # One long step at the default's first share, so that a slow machine gives the same result.
    annotations = {rollouts.CANARY_STEPS: "5%:10m"}
    lab.apply(application("shop", annotations))
    clients = GatewayClients(lab)
    until(lambda: clients.get("shop") == 200, "the first release to be served", WAIT_S)
    bad = application("shop", annotations, 1, "500 Internal Server Error")
    assert "its canary steps are 5 % for 10m" in lab.holdfast("plan", "-f", "-", stdin=bad)
    with clients.load([("shop", 37), ("shop", 41), ("shop", 43), ("shop", 47)]):
        lab.apply(bad)
        started_at = time.monotonic()
        output = lab.refused("rollout", "status", "deployment/shop", f"--timeout={WAIT_S}s")
        seconds = time.monotonic() - started_at
    statuses = [status for at, status in clients.responses if at >= started_at]
    failed_share = sum(status != 200 for status in statuses) / len(statuses)
    print(  # noqa: T201
        f"{output}rolled back after {seconds:.1f} s; {failed_share:.2%} of {len(statuses)} failed"
    )
    assert "canary step 1 of 1" in output
    assert "% errors, against 0 % before" in output.splitlines()[-1]
    assert failed_share < 0.01
    assert "unchanged" in lab.apply(bad).splitlines()[0]
    for command in (("rollout", "history"), ("get",), ("describe",)):
        assert "rolled back" in lab.holdfast(*command, "deployment/shop")
    assert "rollout retry" in lab.attempt(HOLDFAST, "why", "deployment/shop").stdout
    assert "was rolled back" in lab.refused("rollout", "promote", "deployment/shop")
    lab.holdfast("rollout", "retry", "deployment/shop")
    lab.holdfast(
        "wait", "--for=condition=RolloutAnalysis", "deployment/shop", f"--timeout={WAIT_S}s"
    )
    lab.holdfast("rollout", "abort", "deployment/shop")
    assert "aborted on request" in lab.refused("rollout", "status", "deployment/shop")
    lab.holdfast("rollout", "undo", "deployment/shop")
    lab.holdfast("rollout", "status", "deployment/shop", f"--timeout={WAIT_S}s")
    lab.holdfast("delete", "deployment/shop")


def test_fifty_good_releases_are_never_rolled_back(lab: Cluster) -> None:
    annotations = {rollouts.CANARY_STEPS: "25%:4s, 50%:4s", rollouts.ROLLBACK_WINDOW: "4s"}
    names = [f"good-{number}" for number in range(WORKLOADS)]

    def release(version: int) -> None:
        # The first workload always fails a tenth of its requests.
        manifests = [
            application(name, annotations, version, "500 Error" if name == names[0] else "200 OK")
            for name in names
        ]
        lab.apply(*manifests)
        lab.holdfast("rollout", "status", "deployment", *names, f"--timeout={WAIT_S}s")

    release(0)
    clients = GatewayClients(lab)
    until(lambda: all(clients.get(name) == 200 for name in names), "all to be served", WAIT_S)
    streams = [(name, 20 if n < BUSY_WORKLOADS else 0.2) for n, name in enumerate(names)]
    with clients.load(streams):
        for version in range(1, ROUNDS + 1):
            release(version)
    for name in names:
        history = lab.holdfast("rollout", "history", f"deployment/{name}")
        assert history.count(" good") == ROUNDS + 1, history
