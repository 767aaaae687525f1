"""Talk to the control nodes of `holdfast up` while they start and elect a leader.

After a restart, the first control node serves before a quorum is running, so calls are retried.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import lru_cache, partial
from typing import TypeVar

import orjson

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.client.failover import FailoverProxy
from holdfast.api.client.readyz import ReadinessCheck
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL, MANAGER_LABEL
from holdfast.cli import access
from holdfast.cli.cluster import plan, startup_timeout
from holdfast.cli.cluster.console import print_line
from holdfast.cli.cluster.settings import LocalClusterSettings

RETRY_TIMEOUT_S = 60.0
RETRY_INTERVAL_S = 0.1
READINESS_TIMEOUT_S = 10.0
"""The timeout of a control node's readiness check, generous enough for slow machines.

A long timeout does not delay failover, because the other control nodes are tried after 0.3 s.
"""
JOIN_TOKEN_LIFETIME_S = 600
GATEWAY_DEFAULTED = "holdfast.dev/gateway-defaulted"
"""The annotation of a Node whose gateway label `up` leaves to the administrator from now on."""
Reply = TypeVar("Reply")
_TRANSIENT_REASONS = (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.TIMEOUT, Reason.UNKNOWN_OUTCOME)


def connect(settings: LocalClusterSettings) -> Client:
    """Return a client with the administrator's credentials. The caller must close it."""
    return Client.connect(kubeconfig.load_admin(settings.kubeconfig))


async def create_join_token(client: Client, *, control: bool) -> str:
    """Create a join token for a worker node, or with `control` for a control node."""
    description = "up: a control node" if control else "up"

    async def request_token() -> str:
        return await access.create_token(
            client, description, JOIN_TOKEN_LIFETIME_S, uses=int(control), control=control
        )

    return await _with_retries(request_token)


async def label_gateway_nodes(client: Client, nodes: Iterable[str]) -> None:
    """Allow each node to run a gateway, unless that was decided before, and close the client.

    The first node stands for the control node's machine in the constraints of stacks. A failure
    is only printed, because the cluster works without these labels.
    """
    async with client:
        for index, name in enumerate(nodes):
            keys = (GATEWAY_NODE_LABEL,) if index else (GATEWAY_NODE_LABEL, MANAGER_LABEL)
            try:
                await _with_retries(partial(_label_node, client, name, keys))
            except ApiError as error:
                print_line(f"{name} was not labelled {GATEWAY_NODE_LABEL}=true: {error.message}")


async def _label_node(client: Client, name: str, keys: Iterable[str]) -> None:
    metadata = (await client.get("nodes", name)).metadata
    labels = {key: "true" for key in keys if key not in metadata.labels}
    if GATEWAY_DEFAULTED in metadata.annotations:
        labels.pop(GATEWAY_NODE_LABEL, None)
    if labels or GATEWAY_DEFAULTED not in metadata.annotations:
        patch = {"metadata": {"labels": labels, "annotations": {GATEWAY_DEFAULTED: "true"}}}
        await client.patch("nodes", name, "", "merge", orjson.dumps(patch))


@contextlib.asynccontextmanager
async def failover_port(settings: LocalClusterSettings) -> AsyncIterator[None]:
    """Serve a port that forwards kubectl to a ready control node, out of several.

    Raises ApiError if the port is in use.
    """

    @lru_cache(maxsize=1)
    def load_check(_modified_at_ns: int) -> ReadinessCheck:
        return ReadinessCheck(
            kubeconfig.load_admin(settings.kubeconfig).ca_pem, READINESS_TIMEOUT_S
        )

    check = load_check(0)

    async def is_ready(host: str, port: int) -> bool:
        nonlocal check
        with contextlib.suppress(ApiError, OSError):  # A rotation of the CA rewrites the file.
            check = load_check(settings.kubeconfig.stat().st_mtime_ns)
        return await check.is_ready(host, port)

    # `control_port` is a control node's gRPC port. Its REST API is on the port below that.
    ports = [settings.control_port(number + 1) - 1 for number in range(settings.control)]
    proxy = FailoverProxy([("127.0.0.1", port) for port in ports], is_ready)
    host, port = plan.control_address(settings), settings.failover_port
    async with contextlib.AsyncExitStack() as stack:
        try:
            await stack.enter_async_context(proxy.listening(host, port))
        except OSError as error:
            reason = os.strerror(error.errno or 0)
            message = f"cannot listen on {host}:{port} for kubectl: {reason}"
            raise ApiError(Reason.CONFLICT, message) from None
        yield


async def wait_for_voters(
    client: Client, settings: LocalClusterSettings, pids: Callable[[], Iterable[int]] = tuple
) -> None:
    """Wait until there is a leader and every control node is a voter, printing each as it joins.

    With etcd as the store there are no Raft voters, so a control node counts as soon as it runs.
    `pids` returns the cluster's process IDs, and the timeout is extended while any of those
    processes is busy.
    """
    announced: dict[str, None] = {}
    verb = "runs" if settings.on_etcd else "votes"

    async def poll_voters() -> bool:
        """Print the new voters, and return whether all members vote and one is the leader."""
        try:
            members = (await client.status()).members
        except ApiError as error:
            if error.reason not in _TRANSIENT_REASONS:
                raise
            return False
        for member in sorted(members, key=lambda peer: peer.name):
            is_registered = member.peer or settings.on_etcd
            if member.voter and is_registered and member.name not in announced:
                announced[member.name] = None
                print_line(f"{member.name} {verb}")
        return all(peer.voter for peer in members) and any(peer.leader for peer in members)

    try:
        async with client, startup_timeout.while_progressing(pids, lambda: "a leader") as timer:
            while not await poll_voters():  # noqa: ASYNC110  # There is no event to wait for.
                await asyncio.sleep(RETRY_INTERVAL_S)
    except TimeoutError:
        elapsed = f"{timer.waited_s:.0f} s"
        message = f"the control nodes elected no leader in {elapsed}; see {settings.logs}"
        raise ApiError(Reason.TIMEOUT, message) from None


async def _with_retries(call: Callable[[], Awaitable[Reply]]) -> Reply:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + RETRY_TIMEOUT_S
    while True:
        try:
            return await call()
        except ApiError as error:
            if error.reason not in _TRANSIENT_REASONS or loop.time() >= deadline:
                raise
            await asyncio.sleep(RETRY_INTERVAL_S)
