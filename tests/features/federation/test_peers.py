"""Test the work that runs for each other member."""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api.client import Client, Endpoint
from holdfast.control.features.federation.members import FederationView, MemberCluster, PeerState
from holdfast.control.features.federation.peers import Peers


def _view(*peers: MemberCluster) -> FederationView:
    members = {member.name: member for member in (MemberCluster("eu"), *peers)}
    return FederationView("eu", "eu", 1, members)


async def test_work_survives_silence_and_restarts_after_a_restore() -> None:
    steps: asyncio.Queue[str] = asyncio.Queue()

    async def work(name: str, _client: Any) -> None:
        steps.put_nowait(f"start {name}")
        try:
            await asyncio.Event().wait()
        finally:
            steps.put_nowait(f"stop {name}")

    peers = Peers(_view(MemberCluster("us")), lambda _: Client.connect(Endpoint(("unused:1",))))
    async with asyncio.TaskGroup() as group:
        task = group.create_task(peers.for_each_peer(work))
        assert await steps.get() == "start us"
        peers.publish(_view(MemberCluster("us", state=PeerState.SILENT), MemberCluster("asia")))
        assert await steps.get() == "start asia"
        peers.publish(_view(MemberCluster("us", cluster_id="restored")))
        assert [await steps.get() for _ in range(3)] == ["stop us", "stop asia", "start us"]
        task.cancel()
    assert steps.get_nowait() == "stop us"
