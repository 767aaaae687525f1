"""The cluster that the node scenarios run on, and builders for their manifests.

A scenario is an integration test written as an async function that takes a `ScenarioCluster`. It
runs real containers.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.codec import decode_object
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc
from holdfast.cli.cluster.plan import EVICTION
from holdfast.node.streams import logformat
from tests.support import async_waiting, waiting

IMAGE = "localhost/holdfast-demo:1"
SLEEP = "trap 'exit 0' TERM; while :; do sleep 1 & wait; done"
"""A script that idles until it receives SIGTERM."""
PORT = 6444
"""The control node's gRPC port. Nodes join through the next port."""
WAIT_S = 120.0
POLL_S = 0.05


class ScenarioCluster:
    """A control node and one node agent (Holdfast's kubelet), as processes.

    They keep their files under `directory`, where a containerd must already be running.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.node_directory = directory / "node"
        self.socket = directory / "containerd" / "containerd.sock"
        self.processes: dict[str, Any] = {}
        self.client: Client

    def spawn(self, name: str, *argv: str) -> None:
        """Start a process, keep it in `processes[name]`, and append its output to NAME.log."""
        with (self.directory / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(argv, stdout=log, stderr=log)

    async def start(self) -> None:
        config = self.directory / "admin.kubeconfig"
        self.start_control()
        await until(lambda: _exists(config), "kubeconfig")
        endpoint = kubeconfig.load((config,), None)
        self.client = Client.connect(endpoint)
        stub: Any = cluster_pb2_grpc.AccessStub(self.client.channel)
        reply = await stub.CreateToken(cluster_pb2.CreateTokenRequest())
        (self.directory / "token").write_text(reply.token)
        self.start_agent()
        await until(lambda: self.node_condition("True"), "the node to be ready")

    def start_control(self) -> None:
        config = str(self.directory / "admin.kubeconfig")
        data = str(self.directory / "control")
        flags = ("--data-dir", data, "--port", str(PORT), "--kubeconfig", config)
        self.spawn("control", sys.executable, "-m", "holdfast.control", *flags)

    def start_agent(self) -> None:
        self.spawn("agent", *self.agent_command())

    def agent_command(self) -> list[str]:
        return [
            *(sys.executable, "-m", "holdfast.node"),
            *("--name", "node-1", "--dir", str(self.node_directory)),
            *("--join-file", str(self.directory / "token"), "--server", f"127.0.0.1:{PORT + 1}"),
            *("--containerd", str(self.socket), "--bridge", "hf0"),
            *("--cgroup-root", f"/{self.directory.name}/pods"),
            *("--eviction-hard", EVICTION),  # The default needs 15% of the host's disk to be free.
        ]

    async def stop(self) -> None:
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            process.wait(60)
        await self.client.close()  # Last, because there is no client if the start failed.

    async def node_condition(self, status: str) -> bool:
        """Return whether the node's Ready condition has the status."""
        try:
            node = await self.client.get("nodes", "node-1")
        except ApiError:
            return False
        return any(c.type == "Ready" and c.status == status for c in node.status.conditions)

    async def create(self, tree: dict[str, Any]) -> None:
        """Create the object that the manifest `tree` describes."""
        kind, message = decode_object(tree)
        await self.client.create(kind.resource, message, "default" if kind.namespaced else "")

    async def pod(self, name: str) -> core.Pod | None:
        try:
            current: core.Pod = await self.client.get("pods", name, "default")
        except ApiError as error:
            if error.reason is Reason.NOT_FOUND:
                return None
            raise
        return current

    async def wait_for_pod(
        self,
        name: str,
        predicate: Callable[[core.Pod], object],
        description: str,
        wait_s: float = WAIT_S,
    ) -> core.Pod:
        """Wait until the pod satisfies `predicate`, and return the pod."""
        return await async_waiting.eventually(
            lambda: self.pod(name),
            lambda current: current is not None and predicate(current),
            f"{name} is {description}",
            wait_s,
            POLL_S,
        )

    async def wait_deleted(self, name: str) -> None:
        async def absent() -> bool:
            return await self.pod(name) is None

        await until(absent, f"{name} to be gone")

    async def wait_for_stdout(self, pod: core.Pod, text: str, container: str = "main") -> str:
        """Wait until a container has printed `text`, and return all of its standard output.

        A container without a readiness probe is ready before it has run its first command.
        """

        async def has_printed() -> bool:
            return text in self.stdout(pod, container)

        await until(has_printed, f"{pod.metadata.name} to print {text!r}")
        return self.stdout(pod, container)

    async def wait_for_event(self, name: str, text: str, reason: str = "") -> None:
        """Wait until an Event of the pod contains `text`, and has the `reason` if one is given."""

        async def has_event() -> bool:
            return any(
                event.involvedObject.name == name
                and text in event.message
                and reason in ("", event.reason)
                for event in (await self.client.list("events", "default")).objects
            )

        await until(has_event, f"an event of {name} with: {reason} {text}")

    def containerd_pid(self) -> int:
        return int((self.directory / "containerd.pid").read_text())

    def _cgroup_dir(self, pod: core.Pod) -> Path:
        """Return the pod's directory in the cgroup v1 CPU hierarchy."""
        root = Path("/sys/fs/cgroup/cpu")
        return root / self.directory.name / "pods" / f"pod{pod.metadata.uid}"

    def cpu_shares(self, pod: core.Pod) -> str:
        """Return the CPU shares of the pod's cgroup, or "" without cgroup v1."""
        file = self._cgroup_dir(pod) / "cpu.shares"
        return file.read_text().strip() if file.exists() else ""

    def leftovers(self, pod: core.Pod) -> list[str]:
        """Return the files, mounts and cgroups that are left of a pod. Its logs are archived."""
        uid = pod.metadata.uid
        paths = self.node_directory.glob(f"*/*{uid}*")
        remnants = [str(path) for path in paths if path.parent.name != "log-archive"]
        remnants += [
            line for line in Path("/proc/self/mounts").read_text().split("\n") if uid in line
        ]
        return [
            *remnants,
            *([str(self._cgroup_dir(pod))] if self._cgroup_dir(pod).exists() else []),
        ]

    def log(self, pod: core.Pod, container: str = "main", attempt: int = 0) -> str:
        """Return the raw CRI log file of a container. `attempt` is its restart count."""
        meta = pod.metadata
        folder = f"{meta.namespace}_{meta.name}_{meta.uid}"
        path = self.node_directory / "logs" / folder / container / f"{attempt}.log"
        return path.read_text()

    def stdout(self, pod: core.Pod, container: str = "main") -> str:
        """Return the container's standard output. If it has exited, wait for the complete log."""
        for status in (
            *pod.status.initContainerStatuses,
            *pod.status.containerStatuses,
            *pod.status.ephemeralContainerStatuses,
        ):
            if status.name == container and status.state.HasField("terminated"):
                self._wait_for_complete_log(status.containerID.rpartition("/")[2])
        lines = map(logformat.parse, self.log(pod, container).encode().splitlines())
        return b"".join(line.text for line in lines if line and line.stream == b"stdout").decode()

    def _wait_for_complete_log(self, container_id: str) -> None:
        """Wait until containerd drops the task, which happens after it has written the log."""
        if not Path(f"{self.socket}.ttrpc").exists():  # Through CRI, an exit follows the log.
            return
        tasks = ("ctr", "-a", str(self.socket), "-n", "k8s.io", "tasks", "ls", "-q")
        waiting.until(
            lambda: container_id not in subprocess.check_output(tasks, text=True).split(),
            f"the task {container_id} is gone",
            WAIT_S,
        )


async def _exists(path: Path) -> bool:
    return await asyncio.to_thread(path.exists)


async def until(
    check: Callable[[], Awaitable[bool]], description: str, wait_s: float = WAIT_S
) -> None:
    await async_waiting.until(check, description, wait_s, POLL_S)


def pod(name: str, *containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return the manifest of a pod."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"containers": list(containers), "terminationGracePeriodSeconds": 2, **spec},
    }


def container(name: str = "main", script: str = "", **fields: Any) -> dict[str, Any]:
    """Return a container that runs the shell `script`, or else the demo image's own command."""
    command = {"command": ["sh", "-c", script]} if script else {}
    return {"name": name, "image": IMAGE, **command, **fields}


def ready(pod: core.Pod) -> bool:
    return any(c.type == "Ready" and c.status == "True" for c in pod.status.conditions)


def first_container(pod: core.Pod) -> Any:
    """Return the status of the pod's first container, which is empty until the node reports it."""
    return next(iter(pod.status.containerStatuses), core.ContainerStatus())
