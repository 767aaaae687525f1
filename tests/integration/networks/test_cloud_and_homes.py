"""A server behind 1:1 NAT, and two machines in different homes that have the same LAN address."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from holdfast.api import kubeconfig
from holdfast.api.tls import credentials
from tests.integration.networks import workloads
from tests.machines.networks import nat, topologies
from tests.machines.networks.clusters import NetworkCluster
from tests.support.cluster import HOLDFAST
from tests.support.ingress_world import backend, ingress, path
from tests.support.waiting import eventually, until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NetworkCluster]:
    with topologies.vpc(1) as network:
        for number, kind in enumerate(nat.NatKind, 40):
            nat.add_home(network, kind, "192.168.1", f"11.0.{number}.1")
            nat.change_lan_address(network.machines[-1], "192.168.1.50")
        with contextlib.ExitStack() as stack:
            running = NetworkCluster(network)
            both = f"--server={running.server.address},{running.server.public_address}"
            for node in running.nodes:
                node.agent.argv = (*node.agent.argv, both)
                stack.callback(node.remove)
            stack.callback(running.control.kill)
            stack.callback(shutil.copytree, running.logs, tmp_path_factory.mktemp("homes") / "logs")
            running.boot()
            workloads.start_servers(running, (1, 2, 3))
            yield running


@pytest.mark.parametrize("pod", ["web-2", "web-3"])
def test_pods_at_home_reach_all_pods_and_the_api(cluster: NetworkCluster, pod: str) -> None:
    workloads.wait_for_answers(cluster, pod, {f"web-{n}.default": f"web-{n}" for n in (1, 2, 3)})
    connect = "import socket; socket.create_connection(('kubernetes', 443), 3)"
    argv = (HOLDFAST, "exec", pod, "--", "python3", "-c", connect)
    eventually(lambda: cluster.attempt(*argv), lambda run: not run.returncode, "the API")


@pytest.mark.parametrize("number", [2, 3])
def test_the_api_reaches_pods_and_metrics_at_home(
    cluster: NetworkCluster, number: int, tmp_path: Path
) -> None:
    admin, curl = kubeconfig.load((cluster.data_dir / "admin.kubeconfig",), None), ["curl", "-sSm9"]
    pems = {"cacert": admin.ca_pem, "cert": admin.certificate_pem, "key": admin.key_pem}
    for flag, pem in pems.items():
        (tmp_path / flag).write_bytes(pem or b"")
        curl += [f"--{flag}", str(tmp_path / flag)]
    api = f"https://{cluster.server.public_address}:6443/api/v1"
    for url, text in (
        (f"{api}/namespaces/default/services/web-{number}:tcp/proxy/", f"web-{number}\n"),
        (f"{api}/nodes/node-{number}/proxy/metrics/resource", f'pod="web-{number}"'),
    ):
        fetch = partial(cluster.network.visitor.attempt, *curl, url)
        eventually(fetch, lambda run, text=text: text in run.stdout, url)


def test_pods_reach_the_gateway_at_its_public_address(cluster: NetworkCluster) -> None:
    kind, public = (
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress"},
        cluster.server.public_address,
    )
    cluster.apply(kind | ingress("web", path("/", "Prefix", backend("web-2")), host=""))
    cluster.start_gateway()
    workloads.wait_for_output(cluster, "get ingress web", public)
    for pod in ("web-1", "web-3"):
        workloads.wait_for_answers(cluster, pod, {public: "web-2"})


def test_a_home_that_joins_again_keeps_to_the_public_address(cluster: NetworkCluster) -> None:
    """The private address now answers too, through WireGuard."""
    node, probe = cluster.nodes[1], ("curl", "-km3", f"https://{cluster.server.address}:6443/")
    until(lambda: not node.machine.namespace.attempt(*probe).returncode, "the private address")
    node.agent.stop()
    shutil.rmtree(node.directory / "credentials")
    (node.directory / "token").write_text(cluster.holdfast("token", "create"))
    cluster.start(node.agent)
    saved = credentials.read(node.directory / "credentials")
    assert saved.addresses[0] == f"{cluster.server.public_address}:6444"
