"""Prepares a delete, which either marks the object for deletion or removes it.

A marked object has a deletionTimestamp. It is removed once it has no finalizers and its grace
period is 0. The rules follow Kubernetes' rest.BeforeDelete and generic registry store.

This module turns an intent (a requested write) into a draft (the store writes that carry it out).
The module `preparation` calls it, and so does an update that removes the last finalizer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import holdfast.control.registry.metadata as metadata
import holdfast.control.registry.plugins as plugins
import holdfast.control.registry.strategies as strategies
import holdfast.control.registry.templates as templates
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.control.registry.drafts import Draft, RequestContext, unchanged
from holdfast.control.registry.intents import Intent, Propagation
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite

if TYPE_CHECKING:
    from holdfast.control.registry.updates import WriteTarget

FOREGROUND = "foregroundDeletion"
ORPHAN = "orphan"
_PROPAGATION_FINALIZERS = {
    Propagation.BACKGROUND: (),
    Propagation.FOREGROUND: (FOREGROUND,),
    Propagation.ORPHAN: (ORPHAN,),
}


def delete(target: WriteTarget, intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    """Return the draft for a delete. Raises ApiError."""
    strategy = strategies.strategy_of(kind)
    if intent.grace_period_s is not None and intent.grace_period_s < 0:
        message = f"the grace period must not be negative, not {intent.grace_period_s} s"
        raise ApiError(Reason.BAD_REQUEST, message, kind.kind, target.key.name)
    strategy.check_delete(target.old, context)
    for plugin in plugins.for_resource(kind.resource):
        plugin.check_delete(target.old, context)
    if draft := strategy.replace_deleted(target.old, target.entry.revision, context):
        return replace(draft, base=target.entry, pinned=target.pinned)
    budget_writes: list[StoreWrite] = []
    if intent.uses_disruption_budget:
        budget_writes = strategy.charge_budgets(target.old, context)
    grace_s = strategy.grace_s(intent, target.old)
    if (
        grace_s == 0
        and not _PROPAGATION_FINALIZERS[intent.propagation]
        and not strategy.blocks_removal(target.old)
    ):
        return remove(target, kind, context, budget_writes)  # a shortcut that avoids the copy below
    new = target.copy()
    meta = new.metadata
    if intent.drop_finalizer in meta.finalizers:
        meta.finalizers.remove(intent.drop_finalizer)
    _set_propagation_finalizer(meta, intent.propagation)
    if meta.HasField("deletionTimestamp"):
        grace_s = min(grace_s, meta.deletionGracePeriodSeconds)
    if grace_s == 0 and not strategy.blocks_removal(new):
        return remove(target, kind, context, budget_writes)
    _mark_for_deletion(new, strategy, grace_s, context.now)
    strategy.fail_abandoned_pod(new, intent, context)
    if intent.disruption:
        strategy.mark_disrupted(new, intent.disruption, context.now)
    if new.SerializeToString(deterministic=True) == target.entry.data:
        return unchanged(target.entry)
    return target.draft(new, kind, budget_writes)


def can_remove(new: Any, strategy: Strategy) -> bool:
    """Return whether a marked object has no finalizers and no grace period left."""
    return not strategy.blocks_removal(new) and new.metadata.deletionGracePeriodSeconds == 0


def remove(
    target: WriteTarget,
    kind: Kind,
    context: RequestContext,
    budget_writes: Sequence[StoreWrite] = (),
) -> Draft:
    """Return the draft that removes an object and releases its ClusterIP, ports or pod CIDR.

    `budget_writes` holds the writes to disruption budgets that go into the same commit.
    """
    strategy = strategies.strategy_of(kind)
    strategy.check_removal(target.old, context)
    write = StoreWrite(target.key, None, target.entry.revision)
    release_writes = templates.release(strategy, kind.resource, target.old, context)
    return Draft(
        target.key, (write, *release_writes, *budget_writes), b"", target.entry, target.pinned
    )


def _set_propagation_finalizer(meta: Any, propagation: Propagation) -> None:
    """Set the finalizer that asks the garbage collector for this propagation policy."""
    finalizers = [name for name in meta.finalizers if name not in (FOREGROUND, ORPHAN)]
    meta.finalizers[:] = [*finalizers, *_PROPAGATION_FINALIZERS[propagation]]


def _mark_for_deletion(new: Any, strategy: Strategy, grace_s: int, now: float) -> None:
    meta = new.metadata
    marked = meta.HasField("deletionTimestamp")
    if marked and meta.deletionGracePeriodSeconds == grace_s:
        return
    if marked:
        meta.deletionTimestamp.seconds -= meta.deletionGracePeriodSeconds - grace_s
    else:
        metadata.set_time(meta.deletionTimestamp, now + grace_s)
        strategy.mark_deleted(new)
        if meta.HasField("generation"):
            meta.generation += 1
    meta.deletionGracePeriodSeconds = grace_s
