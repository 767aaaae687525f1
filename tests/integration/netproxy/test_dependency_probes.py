"""Break what pods and clients depend on, and test that the probes of two netproxies find it."""

from __future__ import annotations

import contextlib
import socket
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api.objects import network_probes
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.network_probes import DEVICE, ProbedPod
from holdfast.netproxy import snapshot
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.policy import checkpoint
from holdfast.netproxy.policy.state import PolicyState
from tests.integration.netproxy.topology import Topology, create_topology, stream_socket
from tests.machines.light.programs import Program
from tests.netproxy.builders import endpoints, node, service
from tests.netproxy.policy import updates

pytestmark = pytest.mark.integration

QUICK_NETPROXY = """
from holdfast.netproxy.__main__ import command
from holdfast.netproxy.dependencies import prober
prober.INTERVAL_S = prober.SUSPECT_INTERVAL_S = 0.2
command()
"""


class ProbedNodes:
    """n1 has a gateway, the API, and a pod with a host port that a policy isolates."""

    def __init__(self, lab: Topology, directory: Path, is_ipv6: bool) -> None:
        self.lab, self.directory, self.is_ipv6 = lab, directory, is_ipv6
        self.lan, self.pods, self.services = (
            ("fd99::", "fd44:0:0:{}::", "fd96::")
            if is_ipv6
            else ("10.99.0.", "10.244.{}.", "10.96.0.")
        )
        self.pod = f"{self.pods.format(1)}2"
        self.probed = {"n1": [ProbedPod(self.pod, (("", 8089, 8080), ("", 8090, 9)))]}
        self.iptables = "ip6tables" if is_ipv6 else "iptables"
        self.programs: dict[str, Program] = {}

    def shell(self, script: str, place: str = "n1") -> str:
        return self.lab[place].run("sh", "-ec", script)

    def objects(self) -> Iterator[tuple]:
        for number in (1, 2):
            pods = f"{self.pods.format(number)}0/{64 if self.is_ipv6 else 24}"
            entry = node(f"n{number}", pods, f"{self.lan}{number}")
            entry.metadata.labels[GATEWAY_NODE_LABEL] = "true"
            entry.status.conditions.add(type="Ready", status="True")
            entry.status.conditions.add(type="NetworkUnavailable", status="False")
            yield NODES, entry
        gateway = service("gateway", f"{self.services}5", node_port=30080)
        gateway.spec.type, gateway.spec.externalTrafficPolicy = "LoadBalancer", "Local"
        gateway.spec.healthCheckNodePort = 30081
        gateway.status.loadBalancer.ingress.add(ip=f"{self.lan}1")
        for entry, port in ((gateway, 30080), (service("kubernetes", f"{self.services}1"), 6443)):
            backends = endpoints(entry.metadata.name, f"{self.lan}1", ports=[("", port)])
            backends.endpoints[0].nodeName = "n1"
            yield from ((SERVICES, entry), (ENDPOINT_SLICES, backends))

    def start(self, name: str, mode: str) -> Program:
        ((folder := self.directory / name) / "credentials").mkdir(parents=True)
        snapshot.save(folder / "netproxy.snapshot", list(self.objects()))
        policies, pods = PolicyState(), [updates.pod("a", [self.pod], "deny")]
        policies.apply(updates.update(policies=[updates.ingress("deny")], pods=pods))
        checkpoint.save(folder, checkpoint.encode(policies))
        argv = [sys.executable, "-c", QUICK_NETPROXY, f"--name={name}", f"--dir={folder}"]
        argv += [f"--proxy-mode={mode}", f"--dns={self.services}10"]
        argv += ["--cluster-cidr=fd44::/56", "--service-cidr=fd96::/112"] if self.is_ipv6 else []
        self.programs[name] = Program(self.lab[name], argv, folder / "log", announces=True)
        self.programs[name].start()
        return self.programs[name]

    def failing(self, name: str) -> str:
        """Send the pods as the agent does, and return the kinds of probe that fail."""
        with socket.socket(socket.AF_UNIX) as agent:
            agent.connect(str(self.directory / name / "credentials" / network_probes.SOCKET))
            agent.sendall(network_probes.encode_pods(self.probed.get(name, [])))
            agent.shutdown(socket.SHUT_WR)
            assert agent.recv(1)
        *_, last = {"failing": []}, *self.programs[name].log_entries("network probes changed")
        return " ".join(sorted(text.split()[0] for text in last["failing"]))

    def expect(self, own: str, observed: str = "") -> None:
        deadline = time.monotonic() + 30
        while (found := (self.failing("n1"), self.failing("n2"))) != (own, observed):
            assert time.monotonic() < deadline, (found, (self.directory / "n1/log").read_text())
            time.sleep(0.1)

    def firewall(self, hook: str, rule: str) -> None:
        chain = f"chain c {{ type filter hook {hook} priority -150; {rule}; }};"
        self.shell(f"nft 'add table inet own; delete table inet own; table inet own {{ {chain} }}'")


@pytest.fixture(params=["iptables", "nftables", "nftables-ipv6"])
def nodes(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[ProbedNodes]:
    mode, _, ipv6 = request.param.partition("-")
    with create_topology() as lab, contextlib.ExitStack() as cleanup:
        nodes = ProbedNodes(lab, tmp_path, bool(ipv6))
        for number in (1, 2):
            nodes.shell(
                "sysctl -q net.ipv4.conf.all.rp_filter=1 net.ipv6.conf.all.disable_ipv6=0;"
                f"ip address add fd99::{number}/64 dev eth0 nodad;"
                f"ip address add fd44:0:0:{number}::1/64 dev pods nodad",
                f"n{number}",
            )
            cleanup.callback(nodes.start(f"n{number}", mode).kill)
        nodes.shell("ip address add fd44:0:0:1::2/64 dev eth0 nodad", "a")
        nodes.shell("ip route add default via fd44:0:0:1::1", "a")
        for program in nodes.programs.values():
            program.wait_ready()
        yield nodes


def test_faults_are_found(nodes: ProbedNodes, request: pytest.FixtureRequest) -> None:
    servers = []
    for place, port in (("n1", 30080), ("n1", 6443), ("a", 8080)):
        servers.append(server := stream_socket(nodes.lab[place], nodes.pod))
        request.addfinalizer(server.close)
        server.bind(("", port))
        server.listen()
    nodes.expect("host-ports")
    pod = f"[{nodes.pod}]" if nodes.is_ipv6 else nodes.pod
    for hook in ("PREROUTING", "OUTPUT"):
        for port in ("tcp --dport 8089", "udp --dport 53"):  # As the portmap plugin does it.
            rule = f"-m addrtype --dst-type LOCAL -p {port} -j DNAT --to '{pod}:8080'"
            nodes.shell(f"{nodes.iptables} -t nat -A {hook} {rule}")
    with nodes.lab["n1"].socket(socket.SOCK_DGRAM) as resolver:
        resolver.settimeout(10)
        resolver.bind(("127.0.0.53", 53))
        resolver.sendto(b"query", ("127.0.0.53", 53))
        assert resolver.recv(16) == b"query"
    nodes.shell(f"ip link delete {DEVICE}")
    nodes.firewall("input", "iif != lo th dport { 53, 6443, 30080 } drop")
    nodes.expect("api dns gateway", "api gateway")
    nodes.firewall("forward", "drop")
    nodes.expect("host-ports pods services")
    nodes.firewall("prerouting", "iif eth0 tcp dport 80 drop")
    nodes.expect("", "gateway")
    nodes.firewall("input", "accept")
    nodes.expect("")
    for server in servers:
        with pytest.raises(BlockingIOError):  # No probe has opened a connection.
            server.accept()
        server.close()
    nodes.shell("ip link set pods down")
    nodes.expect("gateway pods", "gateway")
    nodes.probed.clear()  # A failure also ends when its target is gone.
    nodes.expect("gateway", "gateway")
