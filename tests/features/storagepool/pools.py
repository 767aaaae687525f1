"""A storage pool in an in-memory cluster, and the leader's part in it."""

from __future__ import annotations

from types import SimpleNamespace

from holdfast.api.core.v1.core_pb2 import Node, Secret
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolObservation, StorageReport
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.control.features.storagepool.assignments import (
    SECRET_FIELD,
    SECRET_KEY,
    assignment_for,
)
from holdfast.control.features.storagepool.keeper import PoolKeeper
from holdfast.control.features.storagepool.reports import StorageReports
from holdfast.control.features.storagepool.status import next_status
from holdfast.control.registry import Intent, IntentVerb
from tests.features.storagepool.samples import NODES, healthy, send, world_with


async def leader_of(cluster_id):
    pool = healthy((*NODES, "n4"))
    pool.status.clusterID, pool.status.ownerID = "pool", "original"
    world = await world_with(pool)
    await send(world, Intent(IntentVerb.CREATE, *SECRET_KEY, Secret(data={SECRET_FIELD: b"s"})))
    engine = SimpleNamespace(status=lambda: SimpleNamespace(cluster_id=cluster_id))
    manager = SimpleNamespace(
        cache=world.cache, registry=world.registry, engine=engine, clock=lambda: world.now
    )
    return world, PoolKeeper(manager, SimpleNamespace(number=0))


class ScriptedPool:
    """A pool with a disk on each node, whose nodes report what a test tells them to."""

    def __init__(self, nodes="abcd"):
        disks = [{"name": node, "node": node, "size": "2Gi"} for node in nodes]
        self.pool = StoragePool(metadata={"uid": "id"}, spec={"disks": disks})
        self.status = self.pool.status
        self.addresses = {node: f"10.0.0.{ord(node)}" for node in nodes}
        self.now = 1000.0
        self.reports = StorageReports(self.now)

    def step(self, silent="", local=None, quorum=True, purged="", after_s=20):
        self.now += after_s
        disks, monitors = self.status.disks, self.status.monitors
        observation = PoolObservation(
            monitors=[each.name for each in monitors if each.node not in purged],
            quorum=[each.name for each in monitors if each.node not in silent + purged],
            ok_to_stop=self.addresses,
            purged=[disk.uid for disk in disks if disk.disk.node in purged],
            data={"sharedVolumesAvailable": True, "usedBytes": 10**9 + int(self.now)},
        )
        for disk in disks:
            observation.disks.add(uid=disk.uid, state="Down" if disk.disk.node in silent else "Up")
        for node in sorted(set(self.addresses) - set(silent)):
            report = StorageReport(
                boot_id="1", observation=observation if quorum and monitors else None
            )
            for disk in self.assignment(node).disks:
                state = (local or {}).get(node, "Up")
                report.disks.add(uid=disk.uid, state=state, formatted=state != "Rejected")
            self.reports.add(node, report, 2, self.now)
        self.derive()

    def derive(self):
        self.reports.expire(self.now)
        self.status.CopyFrom(next_status(self.pool, self.reports, self.addresses, self.now))

    def assignment(self, node):
        return assignment_for(Node(metadata={"name": node}), self.pool, b"secret", {})

    def monitors(self):
        return "".join(each.node for each in self.status.monitors if not each.removing)

    def may_stop(self):
        return "".join(node.name for node in self.status.nodes if node.okToStop)
