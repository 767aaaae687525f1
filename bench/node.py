"""Measure pod startup time, exit reporting latency and agent overhead on one real node.

Startup times are compared with a reference, which starts the same pods directly through
containerd's CRI. Holdfast and the reference take turns within one run. A pod is timed from before
its create request until a watch delivers its status. Each `load` result is the number of cores that
were busy just before the measurement of the same name.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

import psutil
import uvloop

from bench.load import percentile
from bench.results import emit
from holdfast.api import kubeconfig
from holdfast.api.client import Client, EventType, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.agent import sandboxes
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.main import NodeConfig, build_dependencies
from holdfast.node.specs import builder
from holdfast.node.specs.environment import EnvSources
from holdfast.node.timers import SteadyClock
from tests.support.cluster import Cluster, cluster

IMAGE = "localhost/holdfast-demo:1"
CONCURRENT_PODS = 30
"""The number of pods that start concurrently."""
SEQUENTIAL_PODS = 60
"""The number of pods that start one at a time."""
IDLE_S = 60.0
SETTLE_S = 5.0
WAIT_S = 60.0
QUIET_PERCENT, QUIET_S_MAX = 15.0, 15.0
"""The CPU usage below which the machine counts as idle, and how long to wait for that."""


def pod(name: str) -> core.Pod:
    """Return a minimal pod with one container."""
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace = name, "default"
    pod.spec.containers.add(name="main", image=IMAGE)
    return pod


class Pods:
    """The cluster's pods, kept up to date by a watch."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._by_name: dict[str, core.Pod] = {}
        self._changed = asyncio.Event()

    async def follow(self) -> None:
        """Watch the pods until cancelled."""
        async for batch in self._client.watch("pods", "default"):
            for event in batch:
                if event.object is None:
                    continue
                name = event.object.metadata.name
                if event.type == EventType.DELETED:
                    self._by_name.pop(name, None)
                else:
                    self._by_name[name] = event.object
            self._changed.set()

    async def when(
        self, names: Iterable[str], predicate: Callable[[core.Pod | None], bool]
    ) -> float:
        """Wait until `predicate` holds for all named pods, and return the monotonic time."""
        pending = list(names)
        async with asyncio.timeout(WAIT_S):
            while pending := [name for name in pending if not predicate(self._by_name.get(name))]:
                self._changed.clear()
                await self._changed.wait()
        return time.monotonic()

    def __getitem__(self, name: str) -> core.Pod:
        return self._by_name[name]

    @property
    def names(self) -> list[str]:
        return list(self._by_name)

    async def create(self, names: Iterable[str]) -> float:
        """Create the pods and return the seconds until all are ready."""
        names = list(names)
        started = time.monotonic()
        await self._write([Write(WriteVerb.CREATE, "pods", pod(name)) for name in names])
        return await self.when(names, is_ready) - started

    async def remove(self, names: Iterable[str]) -> None:
        """Delete the pods and wait until they are gone."""
        names = list(names)
        await self._write(
            [
                Write(WriteVerb.DELETE, "pods", None, "default", name, grace_period_s=0)
                for name in names
            ]
        )
        await self.when(names, lambda pod: pod is None)

    async def _write(self, writes: list[Write]) -> None:
        for outcome in await self._client.batch(writes):
            if outcome.error:
                raise outcome.error


def is_ready(pod: core.Pod | None) -> bool:
    return pod is not None and any(
        condition.type == "Ready" and condition.status == "True"
        for condition in pod.status.conditions
    )


class Reference:
    """Starts the same pods directly through CRI."""

    def __init__(self, node: Path, directory: Path) -> None:
        directory.mkdir()
        socket = node / "containerd" / "containerd.sock"
        # Use the node's name, so that the cgroups are removed with the node.
        config = NodeConfig(node.name, directory, directory, socket=socket)
        self._dependencies: NodeDependencies = build_dependencies(config, SteadyClock())

    async def create(self, names: Iterable[str]) -> float:
        """Start the pods and return the seconds until all are running."""
        started = time.monotonic()
        await asyncio.gather(*map(self._start, names))
        return time.monotonic() - started

    async def _start(self, name: str) -> None:
        """Create and start one pod's sandbox and container."""
        runtime, node_context = self._dependencies.runtime, self._dependencies.node_context
        new_pod = pod(name)
        new_pod.metadata.uid = name
        main = new_pod.spec.containers[0]
        sandbox_config = builder.build_sandbox_spec(new_pod, 0, node_context)
        (Path(sandbox_config.log_directory) / main.name).mkdir(parents=True)
        image = await runtime.image_status(main.image)
        assert image is not None
        env_sources = EnvSources(node_context.host_ip, node_context.host_ip, {}, {}, (), {})
        spec = builder.container(new_pod, main, 0, env_sources, node_context, {}, image)
        sandbox_id = await runtime.run_sandbox(sandbox_config)
        await runtime.start_container(
            await runtime.create_container(sandbox_id, spec, sandbox_config)
        )

    async def remove(self, names: Iterable[str]) -> None:
        await asyncio.gather(*(sandboxes.clean(self._dependencies, name) for name in names))

    async def close(self) -> None:
        await self._dependencies.runtime.close()


def load(name: str) -> None:
    """Print how many cores are busy, as the result `node.NAME.load`."""
    busy = psutil.cpu_percent(interval=1.0) / 100 * (os.cpu_count() or 1)
    emit(f"node.{name}.load", busy, "cores")


async def wait_until_idle() -> None:
    """Wait until the agent and the kernel have finished cleaning up deleted pods."""
    ends_at = time.monotonic() + QUIET_S_MAX
    while time.monotonic() < ends_at:
        if await asyncio.to_thread(psutil.cpu_percent, 1.0) < QUIET_PERCENT:
            return


async def measure_single_pods(pods: Pods, reference: Reference) -> None:
    """Measure the startup of one pod at a time."""
    load("one_pod")
    our_times: list[float] = []
    reference_times: list[float] = []
    for number in range(SEQUENTIAL_PODS):
        for samples, starter in ((our_times, pods), (reference_times, reference)):
            samples.append(await starter.create([f"one-{number}"]))
            await starter.remove([f"one-{number}"])
    for share in (0.5, 0.99):
        name = f"p{share * 100:.0f}_s"
        emit(f"node.one_pod.{name}", percentile(our_times, share), "s")
        emit(f"node.one_pod.reference_{name}", percentile(reference_times, share), "s")


async def measure_concurrent_pods(pods: Pods, reference: Reference) -> None:
    """Measure the startup of many pods at once, and leave the last Holdfast pods running."""
    names = [f"many-{number}" for number in range(CONCURRENT_PODS)]
    load("together")
    our_times, reference_times = [], []
    for last in (False, False, True):
        await wait_until_idle()
        reference_times.append(await reference.create(names))
        await reference.remove(names)
        await wait_until_idle()
        our_times.append(await pods.create(names))
        if not last:
            await pods.remove(names)
    emit(f"node.together.{CONCURRENT_PODS}_ready_s", our_times, "s")
    emit(f"node.together.reference_{CONCURRENT_PODS}_run_s", reference_times, "s")


async def idle(local_cluster: Cluster) -> None:
    """Measure the agent's CPU and memory usage with idle pods."""
    await asyncio.sleep(SETTLE_S)
    load("idle")
    (pid,) = local_cluster.pids("holdfast.node")
    agent = psutil.Process(pid)
    before, started = agent.cpu_times(), time.monotonic()
    await asyncio.sleep(IDLE_S)
    after, took_s = agent.cpu_times(), time.monotonic() - started
    used_s = after.user + after.system - before.user - before.system
    emit("node.idle.agent_cpu_percent", used_s / took_s * 100, "% of a core")
    emit("node.idle.agent_memory_mb", agent.memory_info().rss / 1e6, "MB")


async def time_exit_report(local_cluster: Cluster, pods: Pods, name: str) -> float:
    """Kill a container, and return the milliseconds until a watch reports its exit or restart."""
    before = pods[name].status.containerStatuses[0].containerID

    def has_exited(pod: core.Pod | None) -> bool:
        assert pod is not None
        status = pod.status.containerStatuses[0]
        return status.containerID != before or not status.state.HasField("running")

    (pid,) = local_cluster.processes_of(pods[name].metadata.uid, b"/serve")
    started = time.monotonic()
    os.kill(pid, signal.SIGKILL)
    return (await pods.when([name], has_exited) - started) * 1e3


async def measure_exits(local_cluster: Cluster, pods: Pods) -> None:
    """Measure how soon container exits are reported.

    The series "end" waits for each restart before the next kill, and "ends_in_a_row" does not. Both
    use new pods, whose first restart has no backoff.
    """
    for series, waits_for_restart in (("end", True), ("ends_in_a_row", False)):
        names = [f"{series.replace('_', '-')}-{number}" for number in range(CONCURRENT_PODS)]
        await pods.remove(pods.names)
        await pods.create(names)
        await wait_until_idle()
        load(series)
        delays = []
        for name in names:
            delays.append(await time_exit_report(local_cluster, pods, name))
            if waits_for_restart:
                await pods.when([name], is_ready)
        emit(f"node.{series}.seen_p50_ms", percentile(delays, 0.5), "ms")
        emit(f"node.{series}.seen_p99_ms", percentile(delays, 0.99), "ms")


async def measure(local_cluster: Cluster) -> None:
    reference = Reference(
        local_cluster.data_dir / "nodes" / "node-1", local_cluster.data_dir / "reference"
    )
    async with Client.connect(
        kubeconfig.load((local_cluster.data_dir / "admin.kubeconfig",))
    ) as client:
        pods = Pods(client)
        watch_task = asyncio.create_task(pods.follow())
        steps: list[Callable[[], Awaitable[None]]] = [
            lambda: measure_single_pods(pods, reference),
            lambda: measure_concurrent_pods(pods, reference),
            lambda: idle(local_cluster),
            lambda: measure_exits(local_cluster, pods),
        ]
        for step in steps:
            await step()
        watch_task.cancel()
    await reference.close()


def main() -> None:
    with cluster() as local_cluster:
        local_cluster.holdfast("up", "--detach")
        with local_cluster.home.entered():
            uvloop.run(measure(local_cluster))


if __name__ == "__main__":
    main()
