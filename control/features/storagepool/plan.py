"""Reports for `holdfast plan` what a change of the pool would start, and claims that it stops.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import disks
from holdfast.api.objects.storage import claims, replicated
from holdfast.control.features.storagepool.health import outage_of
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.simulation.hooks import PlanHooks

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool


def _remarks(context: DiagnosisContext, written: Collection[tuple[str, str, str]]) -> Iterator[str]:
    if replicated.POOL_KEY in written and (pool := context.get(*replicated.POOL_KEY)):
        yield from (
            f"storagepool/{replicated.POOL_NAME}: {text}" for text in _effects(pool.message)
        )
    for key in written:
        claim = context.get(*key) if key[0] == claims.CLAIMS else None
        if claim and (outage := outage_of(context, claim.message)):
            yield outage.about(context.object_name(claim)).cause


def _effects(pool: StoragePool) -> Iterator[str]:
    known, wanted = [item.disk for item in pool.status.disks], pool.spec.disks
    if added := format_names(disks.title(disk) for disk in wanted if disk not in known):
        yield f"these disks would be formatted, unless they hold anything: {added}"
    if removed := format_names(disks.title(disk) for disk in known if disk not in wanted):
        yield f"these disks would be erased, once the others have their data: {removed}"
        if shortage := disks.room_shortage(pool):
            yield f"the removal would not finish, because {shortage}"


def register(hooks: PlanHooks) -> None:
    """Add the remarks."""
    hooks.add_remarks(_remarks)
