"""The entry points of `holdfast gateway`, and the list of its components.

`run` serves until it is cancelled or the gateway retires, and `cleanup` stops HAProxy and erases
the keys. `api.local.gateway_files` describes how the gateway is started.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol

import structlog

from holdfast.api.client import Client
from holdfast.api.local import gateway_files, machine_identity
from holdfast.api.local.directory_lock import locked_by
from holdfast.api.tls.connection import keep_connected
from holdfast.gateway.agent import RoutingAgent
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy.plane import HaproxyDataPlane, stop
from holdfast.gateway.metrics.reporter import TrafficReporter
from holdfast.system.metrics import unix_socket
from holdfast.system.process import ready

POLL_S = 0.25
"""The interval between checks for credentials, while there are none."""
CHECK_S = 2.0
"""The interval between checks for renewed or withdrawn credentials."""

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class GatewayConfig:
    """The settings of `holdfast gateway`."""

    name: str
    """The name of the node."""
    directory: Path
    """The node's directory."""
    haproxy: str
    """The path of HAProxy's executable, or its name in PATH. "haproxy" means the best copy."""

    @property
    def credentials(self) -> Path:
        """The directory of the gateway's certificate."""
        return self.directory / gateway_files.CREDENTIALS

    @property
    def data_plane(self) -> Path:
        """The data plane's directory."""
        return self.directory / gateway_files.DATA_PLANE


class GatewayComponent(Protocol):
    """A part of the gateway. All parts share one connection to the control plane."""

    async def run(self) -> None:
        """Do the work that needs no control plane, until cancelled."""

    async def serve(self, client: Client) -> None:
        """Talk to the leader until cancelled, for example with `leader.follow_leader`.

        It is called again with a new client whenever the credentials are renewed.
        """


async def run(config: GatewayConfig) -> None:
    """Serve until cancelled, which leaves HAProxy running, or until the gateway has retired.

    Raises ApiError or OSError.
    """
    work, stop_haproxy = partial(_run_locked, config), partial(stop, config.data_plane)
    await machine_identity.run_unless_clone(config.data_plane.parent, work, stop_haproxy)


async def _run_locked(config: GatewayConfig) -> None:
    with locked_by("gateway", config.data_plane.parent):
        log.info("gateway started", node=config.name, haproxy=config.haproxy)
        while not gateway_files.is_in_use(config.directory):
            ready.announce()
            await asyncio.sleep(POLL_S)
        reason = await _serve_until_retired(config)
        ready.announce()  # systemd counts an exit before this as a failure.
        log.info("gateway retires", why=reason)
        await _erase(config)


async def cleanup(config: GatewayConfig) -> None:
    """Stop HAProxy, and erase the saved table and the credentials. Raises ApiError or OSError."""
    if gateway_files.is_in_use(config.directory):
        with locked_by("gateway", config.data_plane.parent):
            await _erase(config)


async def _serve_until_retired(config: GatewayConfig) -> str:
    """Run the components, and return why the gateway retires."""
    plane = HaproxyDataPlane(config.data_plane, config.haproxy)
    routing = RoutingAgent(plane)
    traffic = TrafficReporter(plane, config.data_plane / LOG_SOCKET)
    components: list[GatewayComponent] = [routing, traffic]
    async with asyncio.TaskGroup() as group:
        jobs = (
            *(component.run() for component in components),
            _announce_when_started(plane),
            keep_connected(config.credentials, partial(_serve, components), POLL_S, CHECK_S),
            _retire_when_withdrawn(config.directory / gateway_files.WITHDRAWN, routing),
            unix_socket.serve(
                config.directory / gateway_files.METRICS_SOCKET, "gateway", routing.collect_metrics
            ),
        )
        tasks = [group.create_task(job) for job in jobs]
        reason = await routing.retired
        for task in tasks:
            task.cancel()
    return reason


async def _announce_when_started(plane: HaproxyDataPlane) -> None:
    """Make whoever has restarted the gateway wait while a HAProxy that hangs is replaced."""
    await plane.started.wait()
    ready.announce()


async def _serve(components: Sequence[GatewayComponent], client: Client) -> None:
    async with asyncio.TaskGroup() as group:
        for component in components:
            group.create_task(component.serve(client))


async def _retire_when_withdrawn(marker: Path, routing: RoutingAgent) -> None:
    while not marker.exists():  # noqa: ASYNC110, ASYNC240
        await asyncio.sleep(CHECK_S)
    routing.retire("the Node has lost the gateway label")


async def _erase(config: GatewayConfig) -> None:
    """Stop HAProxy and delete the files, the credentials last."""
    await stop(config.data_plane)
    # The rename is atomic, so the node agent never adds to a half-deleted directory.
    discarded = config.credentials.with_name("discarded")
    shutil.rmtree(discarded, ignore_errors=True)
    with contextlib.suppress(FileNotFoundError):
        config.credentials.rename(discarded)
        shutil.rmtree(discarded)
