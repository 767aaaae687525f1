"""Run a cluster with real containers on a network's machines, without any network setting.

The first machine runs the control node and the gateway, and every machine is a node. Nothing
restarts a program, so one that crashes fails the test. Files are where `holdfast up` has them.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil

from holdfast.cli.cluster.plan import EVICTION
from holdfast.cli.program_table import GATEWAY
from holdfast.cli.programs import module_argv
from holdfast.netproxy.routes import kernel
from tests.machines.light import runtimes
from tests.machines.light.programs import Program
from tests.machines.namespaces import command
from tests.machines.networks.internet import MachineNetwork, NetworkMachine
from tests.machines.networks.wireguard import SOCKETS
from tests.support.cluster import Cluster
from tests.support.waiting import until

WAIT_S = 110
TIMEOUT = f"--timeout={WAIT_S}s"


class MachineNode:
    """The programs of one node."""

    def __init__(self, cluster: NetworkCluster, machine: NetworkMachine) -> None:
        self.machine = machine
        self.name = name = machine.name
        self.directory = cluster.data_dir / "nodes" / name
        runtime, own = self.directory / "containerd", (f"--name={name}", f"--dir={self.directory}")
        self.socket = runtime / "containerd.sock"
        self.containerd = cluster.program(
            machine, "runtime", "containerd", f"--dir={runtime}", f"--hostname={name}"
        )
        if cluster.runtime:
            self.containerd.argv = runtimes.command(cluster.runtime, runtime, name)
        self.agent = cluster.program(
            *(machine, "node", *own, f"--runtime-endpoint=unix://{self.socket}"),
            *(f"--join-file={self.directory}/token", f"--server={cluster.server.address}"),
            f"--cgroup-root=/{cluster.network.directory.name}/{name}",
            f"--eviction-hard={EVICTION}",
        )
        self.netproxy = cluster.program(machine, "netproxy", *own)
        self.gateway = cluster.program(machine, "gateway", *own)
        self._network_pids = self._pids()
        self._network_links = self._links()

    def processes(self) -> list[psutil.Process]:
        """Return what the node has started, including containers and detached processes."""
        processes = []
        for pid in self._pids() - self._network_pids:
            with contextlib.suppress(psutil.NoSuchProcess):
                process = psutil.Process(pid)
                processes += [process, *process.children(recursive=True)]
        return processes

    def power_off(self) -> None:
        """Kill the node's processes, and remove what they have put into the network stack."""
        for program in (self.agent, self.netproxy, self.gateway, self.containerd):
            program.kill()
        until(lambda: not self._kill_processes(), f"the processes of {self.name} exit")
        namespace = self.machine.namespace
        namespace.run("sysctl", "net.ipv4.ip_forward=0")
        for link in self._links() - self._network_links:
            namespace.attempt("ip", "link", "delete", link)  # A pod's link may be gone already.
            (SOCKETS / f"{link}.sock").unlink(missing_ok=True)
        namespace.ip("route", "flush", "protocol", str(kernel.PROTOCOL))
        namespace.attempt("ip", "rule", "delete", "table", str(kernel.PROTOCOL))
        namespace.run("nft", "flush", "ruleset")
        namespace.run("conntrack", "--flush")

    def remove(self) -> None:
        """Remove the pods, of which containerd keeps files on the host, and power off."""
        self.agent.kill()
        try:
            if self.containerd.runs:
                arguments = ("remove-pods", f"--socket={self.socket}", "--grace-period=0")
                command(*module_argv("holdfast.runtime", arguments))
        finally:
            self.power_off()

    def _kill_processes(self) -> int:
        processes = self.processes()
        for process in processes:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
        return len(processes)

    def _pids(self) -> set[int]:
        return set(map(int, command("ip", "netns", "pids", self.machine.namespace.name).split()))

    def _links(self) -> set[str]:
        return {link["ifname"] for link in json.loads(self.machine.namespace.ip("-j", "link"))}


class NetworkCluster(Cluster):
    """A cluster on a network. Commands run on its first machine, `server`."""

    def __init__(self, network: MachineNetwork, runtime: str = "") -> None:
        """`runtime` is one of `runtimes.NAMES`, or "" for the installed containerd."""
        self.runtime = runtime
        self.network = network
        self.server = network.machines[0]
        super().__init__(self.server.namespace, network.directory / "data")
        self.logs = self.data_dir / "logs"
        self.logs.mkdir(parents=True)
        self.control = self.program(
            *(self.server, "control", f"--data-dir={self.data_dir}/control"),
            *(f"--listen={self.server.address}", f"--kubeconfig={self.data_dir}/admin.kubeconfig"),
        )
        self.nodes = [MachineNode(self, machine) for machine in network.machines]

    def program(self, machine: NetworkMachine, name: str, *arguments: str) -> Program:
        """Return one of Holdfast's programs on a machine, not yet started."""
        argv = module_argv(f"holdfast.{name}", arguments)
        log = self.logs / f"{name}-{machine.name}.log"
        return Program(machine.namespace, argv, log, announces=name != "runtime")

    def start(self, *programs: Program) -> None:
        """Start programs, and wait until they are ready."""
        for program in programs:
            program.start({**os.environ, "HOLDFAST_DMI_DIR": str(self.network.dmi_dir)})
        for program in programs:
            program.wait_ready()

    def boot(self) -> None:
        """Create the cluster, and wait until its nodes are Ready."""
        self.start(self.control, *(node.containerd for node in self.nodes))
        token = self.holdfast("token", "create", f"--uses={len(self.nodes)}")
        for node in self.nodes:
            until(node.socket.exists, "containerd listens")
            (node.directory / "token").write_text(token)
        self.start(*(node.agent for node in self.nodes))
        self.start(*(node.netproxy for node in self.nodes))
        names = [f"node/{node.name}" for node in self.nodes]
        # An agent first reports readiness when it has credentials, before it registers its Node.
        self.holdfast("wait", "--for=create", "--for=condition=Ready", *names, TIMEOUT)

    def start_gateway(self) -> None:
        """Run the gateway on ports 80 and 443 of the server, as `init` does. It needs a route."""
        ports = "holdfast.dev/gateway-host-ports=80,443"
        self.holdfast("annotate", "namespace", "kube-system", ports)
        self.holdfast("label", "node", self.server.name, "holdfast.dev/gateway=true")
        node = self.nodes[0]
        until((node.directory / GATEWAY.joined_marker).exists, "the gateway has a certificate")
        self.start(node.gateway)


@contextlib.contextmanager
def cluster_on(
    network: MachineNetwork, logs: Path | None = None, runtime: str = ""
) -> Iterator[NetworkCluster]:
    """Yield a running cluster. When it ends, its logs are copied to the directory `logs`."""
    cluster = NetworkCluster(network, runtime)
    try:
        cluster.boot()
        yield cluster
    finally:
        if logs:
            shutil.copytree(cluster.logs, logs, dirs_exist_ok=True)
        cluster.control.kill()
        with ThreadPoolExecutor() as pool:
            list(pool.map(MachineNode.remove, cluster.nodes))
