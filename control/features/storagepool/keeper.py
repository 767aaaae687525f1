"""Keeps the StoragePool during one term: answers the nodes, and writes what follows from that."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import structlog

from holdfast.api import identity
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.storagepool import disruption, faults, keys, pools
from holdfast.api.features.storagepool.pools import PoolPhase
from holdfast.api.messages import copy_of
from holdfast.api.objects import events, owners
from holdfast.api.objects.storage import replicated
from holdfast.api.objects.storage.replicated import PoolSpace
from holdfast.api.rpc.v1.storage_reports_pb2 import (
    PoolUsageReply,
    StorageAssignment,
    StorageReport,
    VolumeKey,
)
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool, StoragePoolStatus
from holdfast.control.controllers import updates
from holdfast.control.features.storagepool import (
    assignments,
    classes,
    loss,
    mounts,
    rotation,
    status,
    usage,
)
from holdfast.control.features.storagepool.inventory import InventoryTracker
from holdfast.control.features.storagepool.reports import StorageReports
from holdfast.control.features.storagepool.snapshot_limits import SnapshotGate
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.cluster.manager import ControlManager, LeaderTerm

IDENTITY = identity.for_controller("storage-pool")
SOURCE = events.EventSource("storage-pool")
SYNC_S = 0.5
INTERVAL_S = 2.0
"""The time between the reports of a node with a disk or a monitor."""
REPORTS_PER_S_MAX = 50
"""The rate of all other nodes' reports together."""
REPORT_BYTES_MAX = 128 << 10
_WRITES_MAX = 100

log = structlog.get_logger()


class PoolKeeper:
    """The leader's side of one pool."""

    def __init__(self, manager: ControlManager, term: LeaderTerm) -> None:
        self._manager = manager
        self._cache = manager.cache
        self._term = term
        self._owner_id = manager.engine.status().cluster_id
        self._monotonic = asyncio.get_running_loop().time
        self.reports = StorageReports(self._monotonic())
        self.meter = usage.PoolUsageMeter(int(manager.clock() * 1e6))
        self.snapshot_gate = SnapshotGate()
        self.inventory = InventoryTracker(int(manager.clock() * 1e6))
        self._growth_gate = assignments.DiskGrowthGate(manager.clock())
        self._uses_reserve = False
        self._last_errors: list[str] = []

    def receive(self, name: str, report: StorageReport, pool: StoragePool) -> StorageAssignment:
        """Take a node's report, and return its assignment. Raises ApiError."""
        if report.ByteSize() > REPORT_BYTES_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"the report exceeds {REPORT_BYTES_MAX} bytes")
        node, interval_s = self._cache.get("nodes", "", name), INTERVAL_S
        if node is None:
            raise ApiError(Reason.FORBIDDEN, f'node "{name}" does not exist')
        if name not in status.members(pool.status):
            interval_s = max(2 * INTERVAL_S, self._cache.count("nodes") / REPORTS_PER_S_MAX)
        has_monitor = any(monitor.node == name for monitor in pool.status.monitors)
        if not has_monitor or report.cluster_id != pool.status.clusterID:
            report.ClearField("observation")
        self.reports.add(name, report, interval_s, self._monotonic())
        osd_ids = dict(self.reports.observation.osd_ids) if self.reports.observation else {}
        for disk in pool.status.disks:
            # A node formats a disk once it has the number, and reports disks once it has Ceph.
            is_new = disk.disk.node == name and not disk.formatted
            if is_new and (
                not report.disks or status.version_obstacle(name, pool.status, self.reports)
            ):
                osd_ids.pop(disk.uid, None)
        assignment = assignments.assignment_for(node.message, pool, self._secret(pool), osd_ids)
        assignment.interval_s = interval_s
        assignments.add_key_state(assignment, name, assignments.key_state(self._cache))
        if request := self.inventory.request_for(name, report.inventory):
            assignment.inventory.CopyFrom(request)
        assignment.operates = name == min(self.reports.observed_at, default="")
        assignment.measurement_id = self.meter.receive(name, report.measurement, self._monotonic())
        if any(disk.growthBytes for disk in report.disks):
            now = self._manager.clock()
            uid = assignments.growing_disk(self._cache, pool, now)
            if uid and self._growth_gate.allow(uid, now):
                assignment.growing_disk = uid
        if self._uses_reserve:
            assignment.reserve_percent = max(4, assignment.reserve_percent // 2)
        return assignment

    def usage_of(self, namespace: str) -> PoolUsageReply:
        """Return the usage of a namespace, or of all for "". Raises ApiError."""
        meter, now = self.meter, self._monotonic()
        is_possible = meter.request(self.reports, usage.ASKED_PAUSE_S, now)
        if not is_possible and self.reports.is_complete:
            message = "no node with this release of Holdfast reaches the storage pool's monitors"
            raise ApiError(Reason.CONFLICT, f"the volumes cannot be measured: {message}")
        rows = usage.by_volume(self._cache, meter.result.used_bytes)
        return PoolUsageReply(
            volumes=[row for row in rows if namespace in ("", row.namespace)],
            measuring=bool(meter.node) or not is_possible,
            age_s=now - meter.ended_at if meter.result.id else 0,
            error="" if namespace else meter.result.error,
        )

    def volume_key(self, name: str, volume_id: str, pool: StoragePool) -> VolumeKey:
        """Return the key of a volume that is attached to a node. Raises ApiError."""
        attachment = assignments.find_attachment(self._cache, volume_id, name)
        if attachment is None or attachment.metadata.HasField("deletionTimestamp"):
            raise ApiError(Reason.FORBIDDEN, f'the volume is not attached to node "{name}"')
        user = keys.attachment_user(volume_id, attachment.metadata.uid)
        key = VolumeKey(user=user, key=keys.derive_for_attachment(self._secret(pool), user))
        if claim := mounts.attached_claim(self._cache, attachment):
            key.repair = mounts.due_repair(self._cache, claim.message, volume_id)
            if faults.fault_of(claim.message) in faults.NEED_REPAIR:
                key.damage = faults.message_of(claim.message)
        return key

    def _secret(self, pool: StoragePool) -> bytes:
        secret = assignments.root_secret(self._cache)
        is_usable = secret or pool.status.phase == PoolPhase.DELETING
        if pool.status.ownerID != self._owner_id or not is_usable:
            raise ApiError(Reason.CONFLICT, "this cluster does not run the storage pool yet")
        return secret

    async def run(self, uid: str) -> None:
        """Return when the pool with this UID is gone. Each round repeats any failed writes."""
        while (
            entry := self._cache.get(*replicated.POOL_KEY)
        ) and entry.message.metadata.uid == uid:
            self.reports.expire(self._monotonic())
            if entry.message.status.data.space in (PoolSpace.NEARLY_FULL, PoolSpace.FULL):
                self.meter.request(self.reports, usage.SHORTAGE_PAUSE_S, self._monotonic())
            self._uses_reserve = assignments.needs_reserve(
                self._cache, entry.message, has_it=self._uses_reserve
            )
            await self._commit(self._writes(entry))
            await self.list_deleted_volumes()
            for writes in list(loss.handovers(self._cache)):
                await self._commit(writes, atomic=True)
            await asyncio.sleep(SYNC_S)

    async def list_deleted_volumes(self) -> None:
        """Bring the pool's annotation up to date. The next round repeats a failed write."""
        entry = self._cache.get(*replicated.POOL_KEY)
        if entry and (write := self.inventory.deleted.annotation_write(entry)):
            await self._commit([write])

    def _writes(self, entry: CacheEntry[StoragePool]) -> Iterator[Intent]:
        pool = entry.message
        if not entry.is_deleting and pools.FINALIZER not in pool.metadata.finalizers:
            yield from (
                each.intent for each in updates.add_finalizer(entry, pools.FINALIZER).actions
            )
            return
        if entry.is_deleting and disruption.is_declared_lost(pool):
            writes, is_done = self._loss_writes(pool)
            yield from writes
            if not is_done:
                return
        is_ours = self._is_ours(pool)
        if entry.is_deleting and not (is_ours and status.members(pool.status)):
            decision = updates.remove_finalizer(entry, pools.FINALIZER)
            yield from (action.intent for action in decision.actions)
        elif not pool.status.clusterID and (creation := self._secret_write(pool)):
            yield creation
        else:
            yield from self._status_writes(entry, is_ours=is_ours)
            yield from self._evictions()
            yield from self._volume_writes(pool)

    def _loss_writes(self, pool: StoragePool) -> tuple[list[Intent], bool]:
        """Return the writes for a pool that was declared lost, and whether it can be erased now."""
        now, reporting = self._manager.clock(), self.reports.by_node
        writes = list(itertools.islice(loss.abandonment(self._cache, now), _WRITES_MAX))
        if writes or not self.reports.is_complete:
            return writes, False
        pods = {pod.key: pod for pod in loss.stranded_pods(self._cache, pool)}.values()
        writes += (Intent.deletion_of(pod) for pod in pods if not pod.is_deleting)
        if self._is_ours(pool):
            writes += loss.absent_node_writes(self._cache, pool, reporting)
        is_waiting = writes or any(pod.message.spec.nodeName in reporting for pod in pods)
        is_overdue = now > pool.metadata.deletionTimestamp.seconds + loss.STOP_S
        return writes, is_overdue or not is_waiting

    def _volume_writes(self, pool: StoragePool) -> Iterator[Intent]:
        if pool.status.ownerID == self._owner_id:
            now = self._manager.clock()
            yield from self.inventory.claim_writes(self._cache, now)
            space = pool.status.data.space
            if erasure := self.inventory.deleted.next_erasure(self._cache, space, now):
                yield erasure
            for name, report in self.reports.by_node.items():
                for result in report.mounts:
                    yield from mounts.writes(self._cache, name, result, now)

    def _is_ours(self, pool: StoragePool) -> bool:
        """Return false in a restored copy, which must not act on the original's machines (I14)."""
        reports = (self.reports.by_node.get(monitor.node) for monitor in pool.status.monitors)
        joined = sum(bool(each and each.cluster_id == pool.status.clusterID) for each in reports)
        is_owner = pool.status.ownerID == self._owner_id or not pool.status.monitors
        # A pool that is deleted before its inventory may hold volumes that the copy does not know.
        may_take = disruption.is_declared_lost(pool) or not pool.metadata.HasField(
            "deletionTimestamp"
        )
        return is_owner or (may_take and 2 * joined > len(pool.status.monitors))

    def _secret_write(self, pool: StoragePool) -> Intent | None:
        """Return the next step towards a new Secret, or None if the pool has one."""
        if entry := self._cache.get(*assignments.SECRET_KEY):
            references = entry.message.metadata.ownerReferences
            is_own = any(owner.uid == pool.metadata.uid for owner in references)
            return None if is_own else Intent.deletion_of(entry)
        data = {assignments.SECRET_FIELD: self._manager.random_bytes(keys.SECRET_BYTES)}
        secret = core.Secret(data=data, immutable=True)
        pools.set_owner(secret.metadata, pool)
        return Intent(IntentVerb.CREATE, *assignments.SECRET_KEY, secret)

    def _status_writes(self, entry: CacheEntry[StoragePool], *, is_ours: bool) -> Iterator[Intent]:
        pool = copy_of(entry.message)
        is_lost = entry.is_deleting and disruption.is_declared_lost(pool)
        addresses = {
            name: assignments.address_of(node.message)
            for name in status.members(pool.status)
            if (node := self._cache.get("nodes", "", name))
            if name in self.reports.by_node or not is_lost
        }
        new = status.next_status(pool, self.reports, addresses, self._manager.clock())
        if pool.status.ownerID == self._owner_id and new.phase in disruption.IN_SERVICE:
            self.inventory.sync(self._cache, self.reports, self._monotonic())
            yield from self._rotation_writes(pool, new)
        if is_ours:
            if pool.status.ownerID != self._owner_id and new.initialized:
                self.inventory.distrust()
            new.ownerID = self._owner_id
        self.inventory.describe(new)
        if new.phase not in (PoolPhase.CREATING, PoolPhase.DELETING):
            yield from classes.creations(self._cache, pool)
        if new != pool.status:
            pool.status.CopyFrom(new)
            yield Intent.update_of(entry, pool, "status")

    def _rotation_writes(self, pool: StoragePool, new: StoragePoolStatus) -> Iterator[Intent]:
        """Yield the writes of the keys' next step, and describe that in the new status."""

        def draw() -> bytes:
            return self._manager.random_bytes(keys.SECRET_BYTES)

        if (state := assignments.key_state(self._cache)).root:
            current = StoragePool(spec=pool.spec, status=new)
            step = rotation.next_step(self._cache, current, self.reports, draw)
            rotation.record(new.keys, state, step, self._manager.clock())
            yield from rotation.secret_writes(self._cache, pool, step.state)

    def _evictions(self) -> Iterator[Intent]:
        """Delete the pods whose mounts are broken, if a controller will replace them."""
        text = (
            "Its replicated volume has lost its connection, and only a new pod can mount it again"
        )
        for name, report in self.reports.by_node.items():
            pods = self._cache.by_index("pods", "spec.nodeName", name) if report.broken_pods else ()
            for entry in pods:
                meta = entry.message.metadata
                if meta.uid in report.broken_pods and not entry.is_deleting:
                    event = updates.event_about(SOURCE, entry, "VolumeBroken", text, warning=True)
                    self._term.recorder.record(event)
                    if owners.controller_of(meta):
                        yield Intent.deletion_of(entry)
            del report.broken_pods[:]

    async def _commit(self, writes: Iterable[Intent], *, atomic: bool = False) -> None:
        if intents := list(itertools.islice(writes, _WRITES_MAX)):
            results = await self._manager.registry.commit(
                intents, IDENTITY, term=self._term.number, atomic=atomic
            )
            failed = (each for each in results if isinstance(each, ApiError))
            errors = [each.message for each in failed if each.reason is not Reason.CONFLICT]
            if errors and errors != self._last_errors:
                log.warning("a write for the storage pool failed", why=errors[0])
            self._last_errors = errors
