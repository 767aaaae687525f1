"""Run a real proxy on each machine of a test network, without a control plane or containers.

Each proxy has a thread and an event loop in its machine's namespace. `MeshLab` plays the control
plane: it copies the proxies' reports to the Nodes, and the Nodes to the proxies. Machine N has the
pod range 10.244.N.0/24, and one pod at its second address.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from holdfast.api.objects import node_network
from holdfast.api.objects.node_network import EncryptionStage, NetworkReport
from holdfast.api.rpc.v1.network_paths_pb2 import MeasuredPath, NodePaths
from holdfast.netproxy import main, modes, snapshot
from holdfast.netproxy.agent import ProxyAgent
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.config import NetproxyConfig, ProxyMode
from holdfast.system.process.concurrency import in_background
from tests.machines.bridges import Bridge
from tests.machines.namespaces import Namespace
from tests.netproxy.builders import endpoints, node, service
from tests.support.waiting import until

SERVICE, NODE_PORT, PORT = "10.96.1.1", 30080, 8080
"""A Service whose endpoint is the pod of machine 2."""
MARKER = b"this text is in the clear " * 400
TIMEOUT_S = 60.0


@dataclass
class MeshMachine:
    host: Namespace
    pod: Namespace
    config: NetproxyConfig
    agent: ProxyAgent | None = None
    thread: threading.Thread | None = None
    stopping: threading.Event = field(default_factory=threading.Event)


@dataclass
class OpenConnection:
    """Both ends of a TCP connection."""

    client: socket.socket
    server: socket.socket

    def exchange(self) -> str:
        """Send the marker each way, and return the client's address as the server sees it."""
        for sender, receiver in ((self.client, self.server), (self.server, self.client)):
            sender.sendall(MARKER)
            with receiver.makefile("rb") as stream:
                assert stream.read(len(MARKER)) == MARKER
        return self.server.getpeername()[0]


class MeshLab(contextlib.ExitStack):
    """The machines and their Nodes, by number. Leaving it stops and cleans up the proxies."""

    def __init__(
        self, network, mode: ProxyMode = ProxyMode.NFTABLES, *, ipv6: bool = False
    ) -> None:
        super().__init__()
        self.has_control_plane = True
        self.machines: dict[int, MeshMachine] = {}
        self.nodes = {}
        self._mode = mode
        for number, machine in enumerate(network.machines, 1):
            host, pod = machine.namespace, Namespace(network.directory.name, f"pod{number}")
            pod.make()
            bridge = Bridge(host, "pods")
            bridge.make(f"10.244.{number}.1/24")
            bridge.plug(pod, f"10.244.{number}.2/24")
            pod.ip("route", "add", "default", "via", f"10.244.{number}.1")
            entry = self.nodes[number] = node(
                f"n{number}", f"10.244.{number}.0/24", machine.address
            )
            entry.status.conditions.add(type="Ready", status="True")
            entry.status.conditions.add(type="NetworkUnavailable", status="False")
            ranges = {}
            if ipv6:
                host.ip("address", "add", f"fd44:{number}::1/64", "dev", "pods", "nodad")
                pod.ip("address", "add", f"fd44:{number}::2/64", "dev", "eth0", "nodad")
                pod.ip("route", "add", "default", "via", f"fd44:{number}::1")
                entry.spec.podCIDRs.extend([entry.spec.podCIDR, f"fd44:{number}::/64"])
                ranges = {
                    "cluster_cidr": "10.244.0.0/16,fd44::/16",
                    "service_cidr": "10.96.0.0/16,fd96::/112",
                }
            directory = network.directory / f"n{number}"
            config = NetproxyConfig(f"n{number}", directory, directory, dns_address="", **ranges)
            self.machines[number] = MeshMachine(host, pod, config)
            self.callback(self.clean_up, number)

    def start(self, *numbers: int) -> None:
        """Start proxies, and wait for their first sync."""
        machines = {number: self.machines[number] for number in numbers or self.machines}
        objects = [
            (SERVICES, service("web", SERVICE, node_port=NODE_PORT)),
            (ENDPOINT_SLICES, endpoints("web", "10.244.2.2")),
            *((NODES, entry) for entry in self.nodes.values()),
        ]
        for number, machine in machines.items():
            if not machine.config.snapshot.exists():
                snapshot.save(machine.config.snapshot, objects)
            packet_filter = modes.filter_for(self._mode, machine.config.families)
            machine.agent = ProxyAgent(machine.config, packet_filter)
            machine.stopping.clear()
            machine.thread = threading.Thread(
                target=machine.host.call, args=(lambda n=number: asyncio.run(self._run(n)),)
            )
            machine.thread.start()
        until(lambda: all(m.agent.ready.is_set() for m in machines.values()), "the proxies start")

    async def _run(self, number: int) -> None:
        machine = self.machines[number]
        agent = machine.agent
        async with in_background(agent.watch_kernel()), in_background(agent.run()) as running:
            while not machine.stopping.is_set():
                await asyncio.sleep(0.05)
                if running.done():
                    running.result()
                if not self.has_control_plane:
                    continue
                nodes = dict(self.nodes)
                if number in nodes and (report := agent._publisher._text) is not None:
                    nodes[number].metadata.annotations[node_network.REPORT] = report
                changes = [agent.state.put(NODES, entry) for entry in nodes.values()]
                if agent.state.retain(NODES, [("", f"n{n}") for n in nodes]) or any(changes):
                    agent._wake()

    def stop(self, number: int) -> None:
        machine = self.machines[number]
        machine.stopping.set()
        if machine.thread:
            machine.thread.join()

    def clean_up(self, number: int) -> None:
        """Stop a proxy and remove what it has put into the kernel, as a reboot would."""
        self.stop(number)
        machine = self.machines[number]
        machine.host.call(lambda: asyncio.run(main.cleanup(machine.config)))

    def annotate(self, key: str, value: str) -> None:
        for entry in self.nodes.values():
            entry.metadata.annotations[key] = value

    def reports(self) -> list[NetworkReport]:
        return [node_network.report_of(entry.metadata.annotations) for entry in self.nodes.values()]

    def wait_for_reports(self, condition: Callable[[NetworkReport], object]) -> None:
        until(lambda: all(map(condition, self.reports())), "all nodes report it", TIMEOUT_S)

    def move_to(self, stage: EncryptionStage) -> None:
        self.annotate(node_network.STAGE, stage.text)
        self.wait_for_reports(lambda report: report.stage is stage and not report.unreachable)

    def rotate_keys(self, rotation: str) -> None:
        before = {report.public_key for report in self.reports()}
        self.annotate(node_network.KEY_ROTATION, rotation)
        self.wait_for_reports(lambda r: r.rotation == rotation and r.public_key not in before)

    def restored(self) -> list[str]:
        """Return the proxies' reports of repairs, which no node agent has taken."""
        return [text for it in self.machines.values() for text in it.agent._reporter._restored]

    def measure(self, number: int) -> dict[str, MeasuredPath]:
        path = self.machines[number].config.credentials / node_network.MEASUREMENT_SOCKET
        with socket.socket(socket.AF_UNIX) as client, client.makefile("rb") as stream:
            client.connect(str(path))
            client.shutdown(socket.SHUT_WR)
            return {entry.peer: entry for entry in NodePaths.FromString(stream.read()).paths}

    def connect(
        self, client: Namespace, server: Namespace, address: str, port: int = PORT
    ) -> OpenConnection:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with server.call(lambda: socket.create_server(("", PORT), family=family)) as listener:
            outgoing = client.call(lambda: socket.create_connection((address, port), TIMEOUT_S))
            self.enter_context(outgoing)
            listener.settimeout(TIMEOUT_S)
            accepted = self.enter_context(listener.accept()[0])
        accepted.settimeout(TIMEOUT_S)
        return OpenConnection(outgoing, accepted)

    def between_pods(self, client: int, server: int) -> OpenConnection:
        pods = self.machines[client].pod, self.machines[server].pod
        return self.connect(*pods, f"10.244.{server}.2")

    @contextlib.contextmanager
    def capturing(self, number: int, *, finds_marker: bool) -> Iterator[None]:
        """Assert whether the marker passes a machine's network interface during the block."""
        with self.machines[number].host.entered():
            capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
            capture.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE
            capture.bind(("eth0", 3))  # ETH_P_ALL
        with capture:
            yield
            frames = []
            with contextlib.suppress(BlockingIOError):
                while True:
                    frames.append(capture.recv(2000))
        assert any(MARKER[:26] in frame for frame in frames) == finds_marker
