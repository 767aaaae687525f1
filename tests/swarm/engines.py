"""Three nodes of Docker Swarm, and three of Holdfast, behind the few commands that a run needs."""

from __future__ import annotations

import contextlib
import json
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from pathlib import Path

from holdfast.applications.commands import app
from tests.differential.forks import ForkedCommands
from tests.machines.bridges import Bridge
from tests.machines.claims import claim
from tests.machines.namespaces import Namespace, command
from tests.support import waiting
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.docker import DockerDaemon, started_docker
from tests.swarm import probes
from tests.swarm.probes import ProbeServer
from tests.swarm.stacks import NODES, DrawnStack

COMMAND_S = 400.0
LOST_NODE = "node-3"


class StackEngine(ABC):
    """Something that runs stacks on the nodes `NODES`. Its commands may return before they act."""

    def __init__(self, server: ProbeServer, directory: Path) -> None:
        self.server = server
        self._directory = directory

    def write(self, stack: DrawnStack, version: int) -> Path:
        """Write a stack's file, and return its path."""
        (folder := self._directory / stack.name).mkdir(exist_ok=True)
        (path := folder / "compose.yaml").write_text(stack.document(version))
        return path

    @abstractmethod
    def deploy(self, stack: DrawnStack, version: int) -> None:
        """Deploy a version of a stack."""

    @abstractmethod
    def roll_back(self, stack: DrawnStack, services: Sequence[str]) -> None:
        """Return to the previous version, in which these services differ."""

    @abstractmethod
    def has_given_up(self, stack: DrawnStack, service: str) -> bool:
        """Return whether a service with one replica has ended, and is not to run again."""

    @abstractmethod
    def remove(self, stack: DrawnStack) -> None:
        """Remove a stack."""

    @abstractmethod
    def cut_off(self) -> contextlib.AbstractContextManager[None]:
        """Take `LOST_NODE` off the network for the duration of a block."""


class SwarmEngine(StackEngine):
    """`docker stack`, on the manager."""

    def __init__(self, server: ProbeServer, daemons: Sequence[DockerDaemon]) -> None:
        super().__init__(server, daemons[0].directory)
        self._manager, self._lost = daemons[0], daemons[[*NODES].index(LOST_NODE)]

    def deploy(self, stack: DrawnStack, version: int) -> None:
        file = str(self.write(stack, version))
        self._manager.docker("stack", "deploy", "--resolve-image=never", "-c", file, stack.name)

    def roll_back(self, stack: DrawnStack, services: Sequence[str]) -> None:
        for name in (f"{stack.name}_{service}" for service in services):
            waiting.until(lambda n=name: self._is_updated(n), f"{name} is updated", COMMAND_S)
            self._manager.docker("service", "rollback", "--detach", name)

    def _is_updated(self, name: str) -> bool:
        (service,) = json.loads(self._manager.docker("service", "inspect", name))
        return bool(service["UpdateStatus"]["State"] == "completed")

    def has_given_up(self, stack: DrawnStack, service: str) -> bool:
        listing = ("service", "ps", "--format={{.DesiredState}}", f"{stack.name}_{service}")
        return {*self._manager.docker(*listing).split()} == {"Shutdown"}

    def remove(self, stack: DrawnStack) -> None:
        self._manager.attempt("docker", "stack", "rm", stack.name)

    def cut_off(self) -> contextlib.AbstractContextManager[None]:
        return _without_link(self._lost.home.name)


class HoldfastStackEngine(StackEngine):
    """`holdfast deploy`, as an administrator, with a namespace for each stack."""

    def __init__(self, server: ProbeServer, lab: Cluster) -> None:
        super().__init__(server, lab.data_dir.parent)
        self._lab, self._commands = lab, ForkedCommands(lab, app)

    def _run(self, stack: DrawnStack, *arguments: str) -> str:
        folder = self._directory / stack.name
        result = self._commands.run(("-n", stack.name, *arguments), COMMAND_S, folder)
        return result.require_success().strip()

    def deploy(self, stack: DrawnStack, version: int) -> None:
        self._run(stack, "deploy", "-f", str(self.write(stack, version)))

    def roll_back(self, stack: DrawnStack, services: Sequence[str]) -> None:
        self._run(stack, "app", "undo", "-a", stack.name)

    def has_given_up(self, stack: DrawnStack, service: str) -> bool:
        return self._run(stack, "get", "deployment", service, "-o=jsonpath={.spec.replicas}") == "0"

    def remove(self, stack: DrawnStack) -> None:
        self._run(stack, "delete", "namespace", stack.name, "--wait=false", "--ignore-not-found")

    def cut_off(self) -> contextlib.AbstractContextManager[None]:
        (agent,) = (pid for pid in self._lab.pids("holdfast.node") if _is_of_lost_node(pid))
        return _without_link(command("ip", "netns", "identify", str(agent)).strip())


def _is_of_lost_node(pid: int) -> bool:
    return f"/{LOST_NODE}".encode() in Path(f"/proc/{pid}/cmdline").read_bytes()


@contextlib.contextmanager
def _without_link(namespace: str) -> Iterator[None]:
    """Drop all that a node sends and receives. Taking its link down would lose its routes."""
    chains = "".join(
        f"chain {hook} {{ type filter hook {hook} priority -500; {side} eth0 drop; }}\n"
        for hook, side in (("prerouting", "iifname"), ("postrouting", "oifname"))
    )
    nft = ("nsenter", f"--net=/run/netns/{namespace}", "nft", "-f", "-")
    command(*nft, stdin=f"table inet cut {{\n{chains}}}\n")
    try:
        yield
    finally:
        command(*nft, stdin="delete table inet cut\n")


@contextlib.contextmanager
def swarm() -> Iterator[SwarmEngine]:
    """Yield a new swarm. Each daemon has a network namespace, and a bridge connects them."""
    with claim() as directory, contextlib.ExitStack() as stack:
        (lan := Namespace(directory.name, "lan")).make()
        (bridge := Bridge(lan, "lan")).make(f"{probes.ADDRESS}/24")
        (image := directory / "image.tar").write_bytes(probes.archive())
        daemons = [stack.enter_context(started_docker(name)) for name in NODES]
        addresses = [f"{probes.ADDRESS}{number}" for number in range(len(daemons))]
        for daemon, address in zip(daemons, addresses, strict=True):
            bridge.plug(daemon.home, f"{address}/24")
            daemon.docker("load", "--input", str(image))
            stack.callback(daemon.attempt, "docker", "swarm", "leave", "--force")
        daemons[0].docker("swarm", "init", "--advertise-addr", addresses[0])
        token = daemons[0].docker("swarm", "join-token", "--quiet", "worker").strip()
        for daemon in daemons[1:]:
            daemon.docker("swarm", "join", "--token", token, f"{addresses[0]}:2377")
        for name, labels in NODES.items():
            flags = (f"--label-add={key}={value}" for key, value in labels.items())
            daemons[0].docker("node", "update", *flags, name)
        yield SwarmEngine(stack.enter_context(probes.serving(lan)), daemons)


@contextlib.contextmanager
def holdfast() -> Iterator[HoldfastStackEngine]:
    """Yield a new cluster."""
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach", "--nodes", str(len(NODES)))
        (image := lab.data_dir.parent / "image.tar").write_bytes(probes.archive())
        lab.holdfast("image", "import", str(image))
        for name, labels in NODES.items():
            lab.holdfast("label", "node", name, *(f"{key}={labels[key]}" for key in labels))
        with probes.serving(lab.home) as server:
            yield HoldfastStackEngine(server, lab)
