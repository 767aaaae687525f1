"""Has a real node's agent report its machine. Hollow nodes have none."""

from __future__ import annotations

import contextlib
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.features.machines import reporter
from holdfast.api.features.machines.host import HostObserver
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.runtime.interface import ContainerRuntimeError, Runtime

if TYPE_CHECKING:
    from holdfast.api.client import Client, Event
    from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport, MachineReportReply


def register(hooks: NodeHooks) -> None:
    """Report with each certificate of the node, and keep the disks' samples across them."""
    runtimes: dict[Path, Runtime] = {}
    observer_of = cache(partial(HostObserver, is_node=True))

    def attach(agent: AgentParts) -> None:
        directory = agent.deps.node_context.data
        runtimes[directory] = agent.deps.runtime
        agent.on_stop.callback(runtimes.pop, directory, None)

    hooks.on_agent.append(attach)
    hooks.connected_tasks.append(
        lambda client, _ca, path: AgentMachineReporter(
            client, observer_of(path), runtimes.get(path)
        )
    )


class AgentMachineReporter:
    """Reports the machine with one client. It is a `ConnectedTask`."""

    def __init__(self, client: Client, host: HostObserver, runtime: Runtime | None) -> None:
        self._client = client
        self._host = host
        self._runtime = runtime

    async def run(self) -> None:
        """Run until cancelled."""
        await reporter.report_forever(self._host, self._send)

    async def _send(self, report: MachineReport) -> MachineReportReply:
        if self._runtime is not None and len(self._host.directories) == 1:
            with contextlib.suppress(ContainerRuntimeError):
                self._host.directories.append(await self._runtime.image_directory())
        return await reporter.send_report(self._client, report)

    def on_node(self, batch: list[Event]) -> None:
        """Do nothing, because the report does not depend on the Node."""

    def refresh(self) -> None:
        """Do nothing, because the client follows the control nodes."""
