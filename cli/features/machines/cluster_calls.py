"""Blocking calls of the API for `init`, `join` and `leave`. They raise ApiError.

They use this machine's own credentials, never those that $KUBECONFIG selects.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.tls import credentials
from holdfast.cli import quorum
from holdfast.cli.features.machines import layout
from holdfast.cli.progress import StatusLine

ENROLLMENT = "/holdfast.api.rpc.v1.Enrollment/"
WAIT_S = 300.0
_POLL_S = 0.5
_Result = TypeVar("_Result")


def as_admin() -> Endpoint:
    """Return the administrator's credentials, which only a control node has."""
    return kubeconfig.load((layout.KUBECONFIG,), None)


def as_node() -> Endpoint:
    """Return the node's credentials."""
    return credentials.load(layout.CREDENTIALS)


def call(endpoint: Endpoint, work: Callable[[Client], Awaitable[_Result]]) -> _Result:
    """Run `work` with a client, and return its result."""

    async def connected() -> _Result:
        async with Client.connect(endpoint) as client:
            return await work(client)

    return asyncio.run(connected())


def wait(endpoint: Callable[[], Endpoint], obstacle: Callable[[Client], Awaitable[str]]) -> None:
    """Wait for at most WAIT_S until `obstacle` returns "", and show what it returns meanwhile."""

    async def attempt() -> str:
        try:
            async with Client.connect(endpoint()) as client:
                return await obstacle(client)
        except ApiError as error:
            if error.reason not in (*quorum.TRANSIENT_REASONS, Reason.NOT_FOUND):
                raise
            return error.message

    async def poll() -> None:
        deadline = time.monotonic() + WAIT_S
        async with StatusLine("waiting for the cluster") as line:
            while reason := await attempt():
                if time.monotonic() > deadline:
                    raise ApiError(Reason.TIMEOUT, f"{reason}; repeat this command to continue")
                line.text(reason)
                await asyncio.sleep(_POLL_S)

    asyncio.run(poll())
