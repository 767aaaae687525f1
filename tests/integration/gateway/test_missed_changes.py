"""Test a rollout on two gateway nodes, while the agent of one gateway does not run."""

from __future__ import annotations

import os
import signal

import pytest

from holdfast.api.features.gateway.gateway import INGRESS_SERVICE, SERVICE_LABEL
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from tests.machines.light import traffic
from tests.machines.namespaces import ROOT
from tests.support.cluster import Cluster, started_cluster
from tests.support.ingress_world import backend, ingress
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

WAIT_S = 120
ROLLOUT_STATUS = ("rollout", "status", "deployment/web", f"--timeout={WAIT_S}s")


def get(local: Cluster, *arguments: str):
    return local.get("-n", "kube-system", *arguments)


def ready_gateways(local: Cluster) -> int:
    slices = get(local, "endpointslices", "-l", SERVICE_LABEL)["items"]
    counts = (sum(item["conditions"]["ready"] for item in tree["endpoints"]) for tree in slices)
    return min(counts, default=0)


def assert_serves(local: Cluster) -> None:
    address = get(local, "service", INGRESS_SERVICE)["spec"]["clusterIP"]
    with traffic.requests([local.home], address, 100) as outcomes:
        until(lambda: outcomes.answered >= 100 or outcomes.failed, "responses", WAIT_S)
    assert not outcomes.failed


def test_requests_avoid_a_gateway_that_missed_a_rollout() -> None:
    with started_cluster("--nodes=2") as local:
        for node in ("node-1", "node-2"):
            local.holdfast("label", "node", node, f"{GATEWAY_NODE_LABEL}=true", "--overwrite")
        local.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
        local.holdfast(*ROLLOUT_STATUS)
        tree = ingress("web", rules=[], defaultBackend=backend("web"))
        tree |= {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress"}
        local.apply(tree)
        until(lambda: ready_gateways(local) == 2, "both gateways", WAIT_S)

        agent, _ = local.pids("holdfast.gateway")
        os.kill(agent, signal.SIGSTOP)
        try:
            local.holdfast("rollout", "restart", "deployment/web")
            local.holdfast(*ROLLOUT_STATUS)
            pods = ("get", "pods", "-l", "app=web", "-o", "name")
            until(lambda: len(local.holdfast(*pods).split()) == 3, "the old pods' end", WAIT_S)
            until(lambda: ready_gateways(local) == 1, "the gateway's removal", WAIT_S)
            assert_serves(local)
        finally:
            os.kill(agent, signal.SIGCONT)
        until(lambda: ready_gateways(local) == 2, "the gateway's return", WAIT_S)
        assert_serves(local)
