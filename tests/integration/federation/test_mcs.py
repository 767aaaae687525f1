"""Test a multi-cluster Service through a partition and without a control plane."""

from __future__ import annotations

import os
import signal
from typing import Any

import pytest

from holdfast.netproxy import snapshot
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES
from holdfast.netproxy.forwarding import source_cluster
from tests.machines.light.federations import MemberHost, federated_pair
from tests.support.cluster import HOLDFAST
from tests.support.objects import (
    DEMO_PROBE,
    demo_pod_spec,
    deployment_manifest,
    documents,
    manifest,
    service_manifest,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]


def application(cluster_name: str) -> str:
    """Return an exported Service, a Deployment that is named after its cluster, and a client."""
    server = demo_pod_spec("c", readinessProbe=DEMO_PROBE)
    return documents(
        service_manifest("web"),
        manifest("multicluster.x-k8s.io/v1beta1", "ServiceExport", "web"),
        deployment_manifest("web", server, {"name": cluster_name}),
        manifest("v1", "Pod", "client", spec=demo_pod_spec("c", command=["sleep", "86400"])),
    )


CRDS = ("crd/serviceexports.multicluster.x-k8s.io", "crd/serviceimports.multicluster.x-k8s.io")
SNAPSHOT = "*/netproxy.snapshot"
URL = "http://web.default.svc.clusterset.local/"


def deploy(member: MemberHost) -> None:
    for condition in ("create", "condition=Established"):
        member.holdfast("wait", f"--for={condition}", "--timeout=90s", *CRDS)
    member.holdfast("apply", "--wait", "-f", "-", stdin=application(member.name))


def readiness(member: MemberHost, source: str) -> list[bool]:
    """Return whether each endpoint that was imported from the cluster `source` is ready."""
    selector = f"multicluster.kubernetes.io/source-cluster={source}"
    listed = member.get("endpointslices", "-l", selector)
    endpoints = (endpoint for item in listed["items"] for endpoint in item["endpoints"])
    return [endpoint["conditions"]["ready"] for endpoint in endpoints]


def saved_sources(member: MemberHost) -> set[str]:
    """Return the clusters that have imported endpoints in the snapshot of the node's netproxy."""
    paths = (member.data_dir / "nodes").glob(SNAPSHOT)
    objects: list[tuple[str, Any]] = [item for path in paths for item in snapshot.load(path) or ()]
    return {source_cluster(item) for resource, item in objects if resource == ENDPOINT_SLICES} - {
        ""
    }


def test_a_shared_name_prefers_local_pods_and_survives_failures() -> None:
    with federated_pair() as pair:
        east, west = pair.clusters
        for member in pair.clusters:
            deploy(member)
        uid = east.holdfast("get", "pod/client", "-o", "jsonpath={.metadata.uid}").strip()
        [pid] = east.processes_of(uid, b"sleep\x0086400\x00")[-1:]

        def answer() -> str:
            """Request the name from the client pod, without the API."""
            enter = ("nsenter", "--target", str(pid), "--net", "--mount")
            return east.attempt(*enter, "env", "-i", "timeout", "10", "wget", "-qO-", URL).stdout

        until(lambda: readiness(east, "west") == [True], "west's endpoint is imported")
        until(lambda: "east-" in answer(), "east answers")
        assert all("west-" not in answer() for _ in range(10))

        pair.cut()
        until(lambda: readiness(east, "west") == [False], "west's endpoint gets no traffic")
        assert "west is silent" in east.attempt(HOLDFAST, "why", "serviceimport", "web").stdout
        west.holdfast("scale", "deployment/west", "--replicas=2")
        pair.heal()
        until(lambda: readiness(east, "west") == [True, True], "west's changes are imported")

        east.holdfast("scale", "deployment/east", "--replicas=0")
        until(lambda: "west-" in answer(), "west answers")

        until(lambda: saved_sources(east) == {"west"}, "netproxy has saved the endpoints")
        [control] = east.pids("holdfast.control")
        os.kill(control, signal.SIGSTOP)
        try:
            for proxy in east.pids("holdfast.netproxy"):
                os.kill(proxy, signal.SIGKILL)
            until(lambda: "west-" in answer(), "the name works without a control plane")
        finally:
            os.kill(control, signal.SIGCONT)
