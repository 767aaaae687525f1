"""Test which of the pool's volumes are kept after their deletion, and when they are erased."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.api.objects.storage.deleted import DeletionRecord
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolInventory, StorageReport
from holdfast.control.features.storagepool import deleted_volumes
from holdfast.control.features.storagepool.deleted_volumes import SETTLE_S, PoolDeletionList
from holdfast.control.features.storagepool.inventory import InventoryTracker
from holdfast.control.features.storagepool.reports import StorageReports
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.features.storagepool.samples import healthy, send, world_with

OLD = DeletionRecord(
    "block-pvc-a", 5, "shop", "u", "data", "1Gi", "replicated", "ReadWriteOnce", "Filesystem"
)
NEW = OLD._replace(handle="shared-pvc-b", deleted_at=9)


def list_of(*records: DeletionRecord) -> PoolDeletionList:
    (result := PoolDeletionList()).end_inventory(deleted.encode(records))
    return result


def creation(record: DeletionRecord) -> Intent:
    volume = deleted.build_volume(record, record.name, "")
    return Intent(IntentVerb.CREATE, claims.VOLUMES, "", record.name, volume)


async def test_only_a_discarded_volume_is_erased_in_place_of_being_recorded():
    await send(world := await world_with(healthy()), creation(OLD))
    assert deleted_volumes.record_to_keep(world.cache, OLD.handle, 5) == OLD
    await world.change(claims.VOLUMES, OLD.name, deleted.discard)
    assert deleted_volumes.record_to_keep(world.cache, OLD.handle, 5) is None


@pytest.mark.parametrize(
    ("space", "now", "erased"),
    [("Enough", 99, None), ("Enough", OLD.expires_at, OLD), ("NearlyFull", 99, OLD)],
)
async def test_the_oldest_is_erased_after_a_week_or_when_the_pool_fills(space, now, erased):
    world = await world_with(healthy())
    write = list_of(NEW, OLD).next_erasure(world.cache, space, now)
    assert (write and deleted.handle_of(write.message)) == (erased and erased.handle)
    assert write is None or deleted.is_discarded(write.message)


async def test_one_is_erased_at_a_time_and_its_space_is_awaited():
    world, records = await world_with(healthy()), list_of(NEW, OLD)
    await send(world, records.next_erasure(world.cache, "NearlyFull", 100))
    assert records.next_erasure(world.cache, "Full", 200) is None
    records.note(OLD.handle, None)
    await world.change(
        claims.VOLUMES, OLD.name, lambda each: each.metadata.ClearField("finalizers")
    )
    await world.delete(claims.VOLUMES, OLD.name)
    assert records.next_erasure(world.cache, "NearlyFull", 201) is None
    assert records.next_erasure(world.cache, "NearlyFull", 200 + SETTLE_S).name == NEW.name


async def test_a_list_from_a_backup_erases_nothing_and_keeps_the_pool():
    world, records = await world_with(healthy()), PoolDeletionList()
    await send(world, list_of(OLD).annotation_write(world.cache.get(*replicated.POOL_KEY)))
    assert records.annotation_write(world.cache.get(*replicated.POOL_KEY)) is None
    assert records.next_erasure(world.cache, "Full", OLD.expires_at) is None
    with pytest.raises(ApiError, match="holds 1 deleted volume"):
        await world.delete(replicated.POOLS, replicated.POOL_NAME)
    records.end_inventory("")
    await send(world, records.annotation_write(world.cache.get(*replicated.POOL_KEY)))
    await world.delete(replicated.POOLS, replicated.POOL_NAME)


def test_an_inventory_does_not_undo_what_happened_after_its_request():
    (records := list_of(OLD)).begin_inventory()
    records.note(OLD.handle, None)
    records.note(NEW.handle, NEW)
    records.end_inventory(deleted.encode([OLD]))
    assert records.records() == [NEW]


async def test_a_volume_that_was_taken_back_loses_its_record():
    world, tracker = await world_with(healthy()), InventoryTracker(0)

    def sync(now: float, **answer: object) -> None:
        reports = StorageReports(0)
        inventory = PoolInventory(complete=True, **answer)
        report = StorageReport(keys={}, observation={}, inventory=inventory)
        reports.add("n1", report, 2, 0)
        tracker.sync(world.cache, reports, now)

    sync(0)
    sync(10, id=1, deleted=deleted.encode([OLD]))
    await send(world, creation(OLD))
    assert tracker.deleted.next_erasure(world.cache, "Full", OLD.expires_at) is None
    sync(20, id=1)
    assert deleted.decode(tracker.request_for("n1", PoolInventory()).adopted) == [OLD]
    sync(30, id=2)
    assert tracker.deleted.records() == []
    assert tracker.request_for("n1", PoolInventory()) is None
