"""The class `Leader` of release 0.2.0 can still lead a control node."""

from __future__ import annotations

import contextlib
from pathlib import Path

from holdfast._compat.removed_leader import Leader
from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.control.manager import Component
from tests.ports import free_port


class ControlNodeWithOldLeader(ControlNode):
    async def _build_leader(self, deps):
        current = await super()._build_leader(deps)
        shared = deps.cache, deps.registry, deps.sessions, deps.member_list
        old = Leader(*shared, deps.clock, deps.new_recorder, deps.new_rng)
        old.authority, old.catalog, old.encryption = deps.ca, deps.catalog, deps.encryption
        old.gateways, old.planner, old.moves_per_minute = current._api_endpoints, deps.planner, 1
        current.components = lambda: [Component("old", run=old.lead, needs_leadership=True)]
        return current


async def test_its_controllers_publish_the_ca(tmp_path: Path) -> None:
    file = tmp_path / "kubeconfig"
    config = ControlConfig(tmp_path, port=free_port(), rest_port=free_port(), kubeconfig=file)
    async with contextlib.AsyncExitStack() as stack:
        await ControlNodeWithOldLeader(config, stack).start()
        client = await stack.enter_async_context(Client.connect(kubeconfig.load((file,))))
        watch = client.watch("configmaps", fields="metadata.name=kube-root-ca.crt")
        async for batch in await stack.enter_async_context(contextlib.aclosing(watch)):
            if any(event.object for event in batch):
                return
