"""Control nodes and hollow nodes in this process, and the calls of the Rotation service."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.rotation import rotations
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.api.rpc.v1 import rotation_pb2 as wire
from holdfast.control.cluster import backends, joiner
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.node import main
from holdfast.node.config import NodeConfig
from holdfast.runtime.hollow import HollowTimings
from holdfast.system.process.concurrency import in_background
from tests.support.async_waiting import until
from tests.support.ports import free_port


def new_config(directory: Path, **settings: Any) -> ControlConfig:
    file = directory / "kubeconfig"
    return ControlConfig(
        directory / "control", port=free_port(), rest_port=0, kubeconfig=file, **settings
    )


@contextlib.asynccontextmanager
async def running(config: ControlConfig) -> AsyncIterator[ControlNode]:
    async with contextlib.AsyncExitStack() as stack:
        node = ControlNode(config, stack, await backends.join_if_needed(config, secrets.randbelow))
        await node.start()
        joiner.mark_complete(config.data_dir)
        yield node


def admin(config: ControlConfig) -> Endpoint:
    assert config.kubeconfig is not None
    return kubeconfig.load((config.kubeconfig,))


async def join_target(config: ControlConfig, *, control: bool = False) -> str:
    async with Client.connect(admin(config)) as client:
        reply = await client.unary(
            "/holdfast.api.rpc.v1.Access/CreateToken",
            cluster_pb2.CreateTokenRequest(control=control),
            cluster_pb2.CreateTokenReply.FromString,
        )
    return f"{reply.token}@127.0.0.1:{config.port + 1}"


@contextlib.asynccontextmanager
async def hollow_node(control: ControlNode, directory: Path) -> AsyncIterator[Path]:
    """Run the node "n-0", and yield the directory of its credentials."""
    config = NodeConfig(
        name="n",
        directory=directory,
        credentials=directory / "credentials",
        join=await join_target(control.config),
        hollow=1,
        hollow_timings=HollowTimings().faster(100),
        seed=1,
    )
    async with in_background(main.run(config)):
        await until(lambda: asyncio.sleep(0, control.cache.count("nodes")), "the node")
        yield config.credentials / "n-0"


async def rotate(endpoint: Endpoint, key: str, *skip: str, overlap_s: int = 0) -> None:
    async with Client.connect(endpoint) as client:
        request = wire.RotateRequest(key=key, skip=skip, overlap_s=overlap_s)
        await client.unary(rotations.ROTATE, request, wire.KeyRotation.FromString)


async def inventory(endpoint: Endpoint) -> wire.ListCredentialsReply:
    async with Client.connect(endpoint) as client:
        reply: wire.ListCredentialsReply = await client.unary(
            rotations.LIST, wire.ListCredentialsRequest(), wire.ListCredentialsReply.FromString
        )
        return reply


async def reaches(config: ControlConfig, key: str, phase: str, *reasons: str) -> str:
    """Wait until a rotation is in a phase and waits for just these reasons. Return the messages."""
    state = None
    for _ in range(600):
        with tolerating(Reason.UNAVAILABLE, Reason.UNAUTHORIZED):  # The file has just changed.
            state = next(
                item for item in (await inventory(admin(config))).rotations if item.key == key
            )
            if state.phase == phase and {wait.reason for wait in state.waits} == set(reasons):
                return "\n".join(wait.message for wait in state.waits)
        await asyncio.sleep(0.1)
    raise AssertionError(f"expected {phase} {reasons}, but found {state}")
