"""Guards the StoragePool, its Secret, and the Nodes that it needs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.storagepool import disruption, pools
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import readiness
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.control.features.network.admission import set_annotation
from holdfast.control.features.network.nodes import is_behind_nat
from holdfast.control.features.storagepool import snapshot_limits
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, Secret
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool


class StoragePoolStrategy(Strategy):
    """Admits only disks that can work, and keeps the pool while it holds data."""

    def admit(self, new: StoragePool, old: StoragePool | None, context: RequestContext) -> None:
        taken = None if old else context.view.get(claims.CLASSES, "", replicated.CLASS)
        if taken and taken.message.provisioner != replicated.DRIVER:
            message = f'another provisioner has the storage class "{replicated.CLASS}": delete it'
            raise ApiError(Reason.FORBIDDEN, f"{message} first, which keeps its volumes")
        errors, known = FieldErrors(), {disk.name for disk in old.spec.disks} if old else set()
        for index, disk in enumerate(new.spec.disks):
            if disk.name not in known:
                errors.rule(f"spec.disks[{index}].node", disk.node, _node_rule(disk.node, context))
        if errors:
            raise invalid("StoragePool", replicated.POOL_NAME, errors)

    def content_warnings(self, new: StoragePool, _context: RequestContext) -> tuple[str, ...]:
        limit = 100 - new.spec.reservePercent
        for item in new.status.disks:
            is_over = item.usedBytes * 100 > item.capacityBytes * limit > 0
            if is_over and item.disk in new.spec.disks:
                return (f"writes wait while {item.disk.name} is more than {limit}% full",)
        return ()

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast can write it")
        return errors

    def check_delete(self, old: StoragePool, context: RequestContext) -> None:
        is_deleted = old.metadata.HasField("deletionTimestamp")
        if not is_deleted and (message := _deletion_obstacle(old, context)):
            raise ApiError(Reason.FORBIDDEN, message, replicated.POOLS, replicated.POOL_NAME)


def _deletion_obstacle(pool: StoragePool, context: RequestContext) -> str:
    if held := [*_contents(context)]:
        message = (
            f"the storage pool still holds {' and '.join(held)}: delete what you do not need, "
            "and take the other volumes out with `holdfast volume move`"
        )
    elif records := deleted.listed_in(pool.metadata, is_node=False):
        message = (
            f"the storage pool still holds {format_count(len(records), 'deleted volume')}, which "
            "`holdfast volume list` shows: take back what you need, and erase the rest with "
            "`holdfast volume discard --all -A --replicated`"
        )
    elif pool.status.unknownVolumes:
        message = (
            "the storage pool holds data that the cluster does not know: `holdfast storage status` "
            "lists it, and says how to adopt or discard it"
        )
    else:
        message = pool.status.inventoryMessage and f"{pool.status.inventoryMessage}: try again"
    if not (message and disruption.may_be_lost(pool)):
        return message
    way_out = "If the pool will never work again, `holdfast storage disable --lost` erases it all"
    return "" if disruption.is_declared_lost(pool) else f"{message}. {way_out}"


def _node_rule(name: str, context: RequestContext) -> str:
    if (node := context.view.get("nodes", "", name)) is None:
        return "the cluster has no such node"
    if pools.NODE_FEATURE not in node.message.status.declaredFeatures:
        return "the node does not support replicated volumes: upgrade it to this release"
    if is_behind_nat(node.message):
        return "the node is behind NAT, so the other nodes could not reach its disk"
    return ""


def _contents(context: RequestContext) -> Iterator[str]:
    view = context.view
    if count := sum(replicated.is_replicated(each.message) for each in view.list(claims.VOLUMES)):
        yield format_count(count, "PersistentVolume")
    contents = (snapshots.read_content(each.message) for each in view.list(snapshots.CONTENTS))
    if count := sum(content.driver == replicated.DRIVER for content in contents):
        yield format_count(count, "VolumeSnapshotContent")


def _protect_secret(old: Secret, context: RequestContext) -> None:
    name = old.metadata.name
    is_ours = (
        name in (replicated.POOL_SECRET, replicated.ROTATION_SECRET)
        and old.metadata.namespace == "kube-system"
    )
    if is_ours and not context.caller.is_controller and context.view.get(*replicated.POOL_KEY):
        message = "this Secret holds the keys of the storage pool, and must stay as it is"
        raise ApiError(Reason.FORBIDDEN, message, "secrets", name)


def _validate_secret(new: Secret, old: Secret | None, context: RequestContext) -> None:
    if old is None and new.metadata.name == replicated.ROTATION_SECRET:
        _protect_secret(new, context)
    # Through an owner, a user could have the garbage collector delete it.
    if old and (
        new.data != old.data or new.metadata.ownerReferences != old.metadata.ownerReferences
    ):
        _protect_secret(old, context)


def _keep_annotation(new: Node, old: Node | None, context: RequestContext) -> bool:
    """Undo a change of the annotation that is not the leader's. Return whether there was one."""
    value = old.metadata.annotations.get(pools.NODE_ANNOTATION, "") if old else ""
    return not context.caller.is_controller and set_annotation(new, pools.NODE_ANNOTATION, value)


def _annotate(_: str, new: Node, old: Node | None, context: RequestContext) -> tuple[str, ...]:
    if not _keep_annotation(new, old, context):
        return ()
    return (f"Holdfast maintains the annotation {pools.NODE_ANNOTATION}, so it is not changed",)


def _protect_node(old: Node, context: RequestContext) -> None:
    """Keep the Node of a running member. A drain, which waits for the pool, lifts that."""
    pool = context.view.get(*replicated.POOL_KEY)
    if pool is None or old.spec.unschedulable or not readiness.node_ready(old):
        return
    if obstacle := disruption.leave_obstacle(pool.message, old.metadata.name):
        message = f"{obstacle}, or drain the node to delete it anyway"
        raise ApiError(Reason.FORBIDDEN, message, "nodes", old.metadata.name)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy, and the plugins for Secrets, Nodes and VolumeSnapshots."""
    admission.add_strategies({replicated.POOLS: StoragePoolStrategy()})
    secrets = AdmissionPlugin(validate=_validate_secret, check_delete=_protect_secret)
    nodes = AdmissionPlugin(
        annotate=_annotate,
        annotate_status=lambda new, old, _sent, context: _keep_annotation(new, old, context),
        check_delete=_protect_node,
    )
    admission.add_plugin(["secrets"], secrets)
    admission.add_plugin(["nodes"], nodes)
    admission.add_plugin([snapshots.SNAPSHOTS], AdmissionPlugin(validate=snapshot_limits.validate))
