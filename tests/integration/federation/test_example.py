"""Run examples/federation/, whose two clusters share one host."""

from __future__ import annotations

import pytest

from tests.machines.claims import claim
from tests.machines.namespaces import Namespace
from tests.support.cluster import HOLDFAST, Cluster, assert_no_network
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]


def _place_web(east: Cluster, west: Cluster) -> None:
    east.holdfast("apply", "-f", "examples/federation/placement.yaml")
    files = ("-f", "examples/web.yaml", "-f", "examples/federation/export.yaml")
    east.holdfast("apply", "-n", "shop-templates", *files, "--wait")

    kubeconfigs = ":".join(member.environment["KUBECONFIG"] for member in (east, west))

    def has_shares() -> bool:
        get = (HOLDFAST, "get", "deployments", "-n", "shop", "--all-clusters")
        table = east.run("env", f"KUBECONFIG={kubeconfigs}", *get)
        rows = [line.split()[:3] for line in table.splitlines()[1:]]
        return rows == [["east", "web", "2/2"], ["west", "web", "1/1"]]

    until(has_shares, "two replicas in east and one in west")
    wget = ("exec", "deploy/web", "--", "wget", "-qO-", "http://web.shop.svc.clusterset.local/")
    until(lambda: "web-" in east.attempt(HOLDFAST, *wget).stdout, "the shared name")


def test_two_federated_clusters_share_a_host() -> None:
    with claim() as directory:
        host = Namespace(directory.name, "host")
        host.make()
        east, west = (Cluster(host, directory / name) for name in ("east", "west"))

        def script(name: str) -> str:
            argv = ("env", f"HOLDFAST={HOLDFAST}", f"examples/federation/{name}", str(directory))
            return east.run(*argv, timeout_s=600)

        try:
            script("up")
            assert "region=west" in script("up")
            for member in (east, west):
                member.holdfast("apply", "-f", "examples/web.yaml", "--wait")
            query = "jsonpath={.items[0].metadata.name} {.items[0].status.podIP}"
            pod, address = west.holdfast("get", "pods", "-o", query).split()
            wget = ("exec", "deploy/web", "--", "timeout", "5", "wget", "-qO-", f"{address}:8080")
            until(lambda: pod in east.attempt(HOLDFAST, *wget).stdout, "an answer from west")
            service = west.holdfast("get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")
            until(lambda: "web-" in host.attempt("curl", "-sm5", service).stdout, "the Service")
            _place_web(east, west)
        finally:
            script("down")
        assert_no_network(east)
        assert "hf-" not in east.run("iptables-save")
