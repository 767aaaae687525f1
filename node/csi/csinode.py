"""Keep this node's CSINode object in sync with the registered CSI drivers."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterable

import structlog

from holdfast.api.client import Client
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import csi
from holdfast.api.storage.v1 import storage_pb2 as storage
from holdfast.node.csi.registry import CsiDriver, CsiDriverRegistry

log = structlog.get_logger()


def describe(message: storage.CSINode, drivers: Iterable[CsiDriver]) -> None:
    """Replace the drivers in a CSINode message, in place.

    Drivers with a node service are listed in `spec.drivers`. Each driver's capabilities go into an
    annotation, for the control plane to read. If several drivers registered under one name, their
    capabilities are merged, and only the first with a node service is listed.
    """
    annotations = message.metadata.annotations
    for key in [key for key in annotations if key.startswith(csi.CAPABILITIES_PREFIX)]:
        del annotations[key]
    del message.spec.drivers[:]
    capabilities: dict[str, csi.CsiNodeCapabilities] = {}
    for driver in drivers:
        merged_so_far = capabilities.get(driver.name, csi.CsiNodeCapabilities())
        controller = merged_so_far.controller if driver.controller is None else driver.controller
        capabilities[driver.name] = csi.CsiNodeCapabilities(
            controller,
            {**merged_so_far.topology, **driver.topology},
            merged_so_far.endpoint or driver.endpoint,
            merged_so_far.node_expands or csi.EXPAND in driver.node,
        )
        if driver.node_id and csi.find_node_driver(message, driver.name) is None:
            entry = message.spec.drivers.add(name=driver.name, nodeID=driver.node_id)
            entry.topologyKeys.extend(sorted(driver.topology))
            if driver.volumes_max > 0:
                entry.allocatable.count = driver.volumes_max
    for name, driver_capabilities in capabilities.items():
        annotations[csi.CAPABILITIES_PREFIX + name] = driver_capabilities.text()


async def run(client: Client, node: str, registry: CsiDriverRegistry) -> None:
    """Sync the CSINode until cancelled. It is created only once the node has a driver."""
    await registry.scanned.wait()
    backoff = JitteredBackoff(max_s=30.0)
    while True:
        registry.changed.clear()
        try:
            await _write(client, node, registry)
        except ApiError as error:
            log.warning("failed to update the CSINode", why=error.message)
            await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311
            continue
        backoff.reset()
        await registry.changed.wait()


async def _write(client: Client, node: str, registry: CsiDriverRegistry) -> None:
    """Create or update the CSINode. Raises ApiError."""
    try:
        existing = await client.get(csi.NODES, node)
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise
        if not registry.drivers:
            return
        owner = (await client.get("nodes", node)).metadata
        csi_node = storage.CSINode()
        csi_node.metadata.name = node
        csi_node.metadata.ownerReferences.add(
            apiVersion="v1", kind="Node", name=owner.name, uid=owner.uid
        )
        describe(csi_node, registry.drivers)
        await client.create(csi.NODES, csi_node)
        return
    before = existing.SerializeToString(deterministic=True)
    describe(existing, registry.drivers)
    if existing.SerializeToString(deterministic=True) != before:
        await client.update(csi.NODES, existing)
