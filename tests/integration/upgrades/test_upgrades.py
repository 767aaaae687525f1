"""Upgrade a cluster from the last release, under a database's writes and HTTP requests.

The programs restart in the order of docs/guides/upgrade.md. The requests go to a Service and to an
Ingress.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api import release
from tests.integration.upgrades import database
from tests.integration.upgrades.installation import CONTROL_NODES, NODES, UpgradableCluster
from tests.integration.versions import builds
from tests.machines.light import public_images, traffic
from tests.support.cluster import HOLDFAST, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]

INGRESS_ADDRESS = "192.0.2.240"
INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules:
  - http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
"""
REQUESTS_PER_S = 20
WAIT_S = 180


class LoadedCluster:
    """A cluster with the example "web", a database, and the clients of both."""

    def __init__(self, lab: UpgradableCluster, clients: contextlib.ExitStack) -> None:
        self.lab = lab
        self.database = database.WrittenDatabase(lab)
        self.requests: list[traffic.TrafficOutcomes] = []
        self._clients = clients

    def serve_web(self, manifest: Path) -> None:
        self.lab.holdfast("apply", "-f", str(manifest))
        self.lab.holdfast("rollout", "status", "deployment/web")
        self._send_requests(database.cluster_ip(self.lab, "web"))

    def serve_ingress(self) -> None:
        pool = f"holdfast.dev/load-balancer-pool={INGRESS_ADDRESS}/32"
        self.lab.holdfast("annotate", "namespace", "kube-system", pool, "--overwrite")
        self.lab.apply(INGRESS)
        self._send_requests(INGRESS_ADDRESS)

    def _send_requests(self, address: str) -> None:
        self.lab.wait_for_success("curl", "--fail", "--noproxy", "*", "--max-time", "2", address)
        clients = traffic.requests([self.lab.home], address, REQUESTS_PER_S)
        self.requests.append(self._clients.enter_context(clients))

    def assert_serving(self, step: str) -> None:
        """Wait until every client has had further answers, and assert that no request failed."""

        def counts() -> list[int]:
            answered = (outcomes.answered for outcomes in self.requests)
            return [len(self.database.logged("acknowledged")), *answered]

        wanted = [count + 15 for count in counts()]
        until(lambda: all(map(int.__ge__, counts(), wanted)), f"answers {step}", WAIT_S, 0.5)
        assert not [failure for outcomes in self.requests for failure in outcomes.failed], step

    def containers(self) -> set[str]:
        """Return the IDs of the pods' current containers."""
        pods = self.lab.items("pods")
        return {item["containerID"] for pod in pods for item in pod["status"]["containerStatuses"]}


@pytest.fixture
def loaded(tmp_path: Path) -> Iterator[LoadedCluster]:
    with cluster() as local, node_address(local), contextlib.ExitStack() as clients:
        yield LoadedCluster(UpgradableCluster(local, tmp_path), clients)


def restart_programs(loaded: LoadedCluster) -> None:
    lab = loaded.lab
    for name in CONTROL_NODES:
        lab.holdfast("member", "wait", "--spare", name)
        lab.restart("control", name)
        lab.holdfast("member", "wait", name)
        loaded.assert_serving(f"after the upgrade of {name}")
    for node, pod in zip(NODES, ("service/db", "writer"), strict=True):
        for program in ("node", "netproxy", "gateway"):
            lab.restart(program, node)
            loaded.assert_serving(f"after the upgrade of {node}'s {program}")
        lab.wait_for_success(HOLDFAST, "exec", pod, "--", "true")


@pytest.mark.parametrize("commit", [builds.RELEASED])
def test_an_upgrade_loses_no_row_and_no_request(
    commit: str, loaded: LoadedCluster, tmp_path_factory: pytest.TempPathFactory
) -> None:
    lab, old = loaded.lab, builds.released(tmp_path_factory.mktemp("release"), commit)
    lab.install(old)
    assert str(old.tree) in lab.run(sys.executable, "-c", "import holdfast; print(holdfast)")
    lab.up()
    lab.import_image(public_images.archive(database.IMAGE))
    loaded.database.create()
    loaded.serve_web(old.tree / "examples/web.yaml")
    loaded.serve_ingress()
    loaded.assert_serving("before the upgrade")
    containers = loaded.containers()

    lab.install(builds.IMPATIENT)
    restart_programs(loaded)
    newest = f"(format {release.KNOWN})"
    until(lambda: newest in lab.holdfast("cluster", "status"), newest, poll_s=1)
    lab.restart_supervisor()
    loaded.assert_serving("after the upgrade")
    assert loaded.containers() == containers
    assert not loaded.database.logged("failed")

    # The new release replaces the pods that the old one started.
    lab.holdfast("rollout", "restart", "deployment/web")
    lab.holdfast("rollout", "status", "deployment/web")
    loaded.database.replace_server()
    loaded.assert_serving("from new pods")
    assert loaded.database.logged("acknowledged") <= loaded.database.stored()
