"""Connects node pools to a real control node. Their simulation test replaces only this module."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from holdfast.api import drain
from holdfast.api.bulk.replacements import replace_last_pods
from holdfast.api.client import Client
from holdfast.api.client.endpoint import for_joining, token_listener
from holdfast.api.features.enrollment import removal
from holdfast.control.features.machines.setup import reboot_holds
from holdfast.control.features.nodepools import certificate_records
from holdfast.control.features.nodepools.autoscaler import NodeAutoscaler
from holdfast.control.features.nodepools.providers import PROGRAMS, ProcessProvider
from holdfast.control.features.nodepools.provisioner import NodePoolDependencies

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm


def create_autoscaler(manager: ControlManager, term: LeaderTerm) -> NodeAutoscaler:
    """Return the autoscaler of one term."""

    def connect() -> AbstractAsyncContextManager[Client]:
        return Client.connect(manager.admin_endpoint(), manager="node-pool")

    async def evict(pods: list[Pod]) -> None:
        async with connect() as client:
            await drain.evict_pods(client, pods, drain.DrainOptions(), removal.DrainObstacle())

    async def replace(pods: list[Pod]) -> None:
        async with connect() as client:
            await replace_last_pods(client, pods, lambda _: None)

    async def forget_node(name: str) -> None:
        async with connect() as client:
            await removal.forget_node(client, name)
        await certificate_records.prune(manager.cache, name, manager.clock(), term.number)

    def join_addresses() -> list[str]:
        members = (status.member.endpoints for status in manager.group.members())
        known = filter(None, (manager.config.endpoints, *members))
        return [*dict.fromkeys(for_joining(map(token_listener, each)) for each in known)]

    deps = NodePoolDependencies(
        cache=manager.cache,
        registry=manager.registry,
        term=term.number,
        cluster_id=manager.engine.status().cluster_id,
        clock=manager.clock,
        record=term.recorder.record,
        provider=ProcessProvider(manager.cache, PROGRAMS, manager.config.data_dir / "providers"),
        tokens=manager.join_tokens,
        join_addresses=join_addresses,
        evict=evict,
        replace=replace,
        forget_node=forget_node,
        hold=lambda: next(filter(None, (hold() for hold in manager.shared(reboot_holds))), ""),
    )
    return NodeAutoscaler(deps, term.node_table, manager.new_rng())
