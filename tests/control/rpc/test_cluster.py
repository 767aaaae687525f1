"""Test the node counts in the cluster's status."""

from __future__ import annotations

from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from tests.support.rpc_server import site


async def test_status_follows_the_nodes_and_their_readiness(tmp_path: Path) -> None:
    async with site(tmp_path) as running:
        client = running.client

        async def report(name: str, ready: str) -> None:
            node = await client.get("nodes", name)
            del node.status.conditions[:]
            node.status.conditions.add(type="Ready", status=ready)
            await client.update("nodes", node, subresource="status")

        async def counts() -> tuple[int, int]:
            status = await client.status()
            return status.nodes_ready, status.nodes

        for name in ("a", "b", "c"):
            node = core.Node()
            node.metadata.name = name
            await client.create("nodes", node)
        assert await counts() == (0, 3)
        for name in ("a", "b", "b", "c"):
            await report(name, "True")
        assert await counts() == (3, 3)
        await report("a", "Unknown")
        await client.delete("nodes", "b")
        assert await counts() == (1, 2)
