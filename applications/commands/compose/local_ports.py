"""Make a project's ports on 127.0.0.1 answer on this machine while `compose up` is attached."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.applications.commands.app import containers
from holdfast.applications.model import published_ports

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec, ServicePort
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService


async def forward(
    application: ApplicationClient,
    spec: ApplicationSpec,
    deployed: Iterable[DeployedService],
    warn: Callable[[str], None],
) -> None:
    """Listen for the ports of `deployed` that no node binds, until cancelled."""
    bound = {each.name: {port.hostPort for port in each.container.ports} for each in deployed}
    wanted = [
        (service.name, port)
        for service in spec.services
        for port in service.ports
        if service.name in bound and port.hostPort not in bound[service.name]
        if published_ports.is_forwardable(port)
    ]
    with contextlib.ExitStack() as listening:
        for name, port in wanted:
            serve = partial(_serve, application, name, port, warn)
            try:
                server = await asyncio.start_server(serve, port.hostIP, port.hostPort)
            except OSError as error:
                command = f"holdfast app forward {name} :{port.port} {application.flags}"
                problem = f"{published_ports.text_of(port)} is not forwarded: {error.strerror}"
                warn(f"services.{name}.ports: {problem}. For a free port, run `{command}`")
            else:
                listening.callback(server.close)
        await asyncio.Event().wait()


async def _serve(
    application: ApplicationClient,
    name: str,
    port: ServicePort,
    warn: Callable[[str], None],
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    forwarder = containers.forwarder_of(application, name)
    with contextlib.closing(writer):
        try:
            await forwarder.choose()
            await forwarder.relay(str(port.port), reader, writer)
        except ApiError as error:
            warn(f"services.{name}.ports: {published_ports.text_of(port)}: {error.message}")
        except OSError:
            pass  # The local client has disconnected.
