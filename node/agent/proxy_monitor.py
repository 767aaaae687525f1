"""Send netproxy the pods that it should probe, and notice when it does not answer."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import network_probes
from holdfast.api.objects.network_probes import ProbedPod
from holdfast.api.objects.pods import bandwidth
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle, SandboxState
from holdfast.node.nodestatus import NETWORK_UNAVAILABLE
from holdfast.system.process import concurrency

INTERVAL_S = 10.0
"""The interval between requests. After a miss it is half as long, and so is the timeout."""
MISSES_MAX = 6
_ANSWER_BYTES_MAX = 300


class ProxyMonitor:
    """The state of this node's netproxy. Start `run` as a task.

    `directory` has netproxy's sockets. `on_change` is called when it falls silent or returns.
    """

    def __init__(
        self, directory: Path, machines: Mapping[str, PodMachine], on_change: Callable[[], None]
    ) -> None:
        self.has_proxy = asyncio.Event()
        """Set this once a proxy has connected to the agent."""
        self.staleness = ""
        """Why netproxy's rules are outdated, as it last answered, or ""."""
        self._directory = directory
        self._machines = machines
        self._on_change = on_change
        self._is_silent = False

    def conditions(self, problems: str) -> dict[str, str]:
        """Return the entries for `NodeHealth.problems`, given what netproxy could not set up."""
        if self._is_silent:
            return {network_probes.PROXY_SILENT: "netproxy does not answer the node agent"}
        return {NETWORK_UNAVAILABLE: problems}

    async def run(self, interval_s: float = INTERVAL_S) -> None:
        """Run until cancelled. It counts misses, so a pause of the whole machine is only one."""
        loop, misses = asyncio.get_running_loop(), 0
        await self.has_proxy.wait()
        while True:
            started_at, is_answered = loop.time(), await self._ask(interval_s / 2)
            misses = 0 if is_answered else misses + 1
            if self._is_silent != (misses >= MISSES_MAX):
                self._is_silent = not self._is_silent
                self._on_change()
            await asyncio.sleep(started_at + interval_s / (1 if is_answered else 2) - loop.time())

    async def _ask(self, timeout_s: float) -> bool:
        path = str(self._directory / network_probes.SOCKET)
        try:
            async with concurrency.timeout(timeout_s):
                reader, writer = await asyncio.open_unix_connection(path)
                with contextlib.ExitStack() as cleanup:
                    cleanup.callback(writer.transport.abort)
                    writer.write(network_probes.encode_pods(probed_pods(self._machines.values())))
                    with contextlib.suppress(RuntimeError):  # uvloop's error for a closed socket
                        writer.write_eof()
                    answer = await reader.read(_ANSWER_BYTES_MAX)
        except OSError:
            answer = b""
        self.staleness = answer.decode(errors="replace").strip()
        return bool(answer)


def probed_pods(machines: Iterable[PodMachine]) -> Iterator[ProbedPod]:
    """Yield the running pods whose silence can only be the node's fault."""
    for machine in machines:
        pod = machine.pod
        if not has_live_sandbox(machine) or pod.spec.hostNetwork or may_change_network(pod):
            continue
        spec = pod.spec
        if spec.runtimeClassName or spec.securityContext.sysctls or bandwidth.requested_limits(pod):
            continue
        ports = tuple(
            (port.hostIP, port.hostPort, port.containerPort)
            for container in spec.containers
            for port in container.ports
            if port.hostPort and port.protocol in ("", "TCP")
        )
        for address in filter(None, (machine.ip, *machine.additional_ips)):
            yield ProbedPod(address, ports[: network_probes.HOST_PORTS_MAX])


def has_live_sandbox(machine: PodMachine) -> bool:
    """Return whether a pod's sandbox runs, and is meant to go on running."""
    is_ready = machine.sandbox_state is SandboxState.READY and not machine.sandbox_stopped
    return is_ready and machine.lifecycle is PodLifecycle.LIVE


def may_change_network(pod: core.Pod) -> bool:
    """Return whether a pod can have its own firewall, routes or links, as a VPN client does."""
    contexts = (item.securityContext for item in (*pod.spec.initContainers, *pod.spec.containers))
    return any(
        context.privileged
        or any(name.upper().endswith(("NET_ADMIN", "ALL")) for name in context.capabilities.add)
        for context in contexts
    )
