"""Prepares the writes of a request without blocking the event loop.

Each intent (a requested write) becomes a draft (the store writes that carry it out).

The work is done in time slices, and large objects and kinds that are slow to validate are prepared
in a thread. Each draft is conditional on the revision from which it was prepared.

The caller must pass every draft to `release_reservations`, whatever its outcome. Until then, the
ClusterIPs, node ports and pod CIDRs that it chose stay reserved.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Container, Sequence
from dataclasses import replace

from holdfast.api.crd import definitions
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError
from holdfast.api.kinds import is_custom
from holdfast.control import offload
from holdfast.control.cache import Cache
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.registry import outcomes
from holdfast.control.registry.admission.bound_policies import (
    MUTATING_POLICIES,
    VALIDATING_POLICIES,
)
from holdfast.control.registry.commit_request import WriteBatch
from holdfast.control.registry.drafts import Draft, RegistryView, rejected
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.preparation import Preparer, needs_own_commit
from holdfast.control.registry.replicas import ReplicaDrafter, is_replica
from holdfast.control.registry.spec_cache import PodSpecCache
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import SLICE_S

SLOW_RESOURCES = frozenset((CRD_RESOURCE, MUTATING_POLICIES, VALIDATING_POLICIES))
"""The resources that can take seconds to validate, because of large schemas or CEL expressions."""
_CREATE = IntentVerb.CREATE
_GATEWAY_API = "gateway.networking.k8s.io"


async def prepare(
    positions: Sequence[int],
    request: WriteBatch,
    drafts: list[Draft],
    answered: Container[int],
) -> None:
    """Append a draft for each intent, yielding to the event loop every few milliseconds.

    `positions` are indexes into `request.intents`. Those in `answered` got their result in an
    earlier attempt, and get only a placeholder draft.
    """
    loop = asyncio.get_running_loop()
    preparer = Preparer(request.context)
    repeated: Intent | None = None  # the intent whose pods `replicas` drafts
    replicas: ReplicaDrafter | None = None
    slice_ends_at = loop.time() + SLICE_S
    for position in positions:
        if loop.time() > slice_ends_at:
            await asyncio.sleep(0)
            slice_ends_at = loop.time() + SLICE_S
        if position in answered:
            drafts.append(outcomes.placeholder(request.keys[position]))
            continue
        intent = request.intents[position]
        if replicas is not None and intent is repeated:
            drafts.append(replicas.draft())
            continue
        resource = request.keys[position].resource
        try:
            if is_custom(resource):
                await offload.preload_schema(by_resource(request.context.view, resource))
            if size := _work_bytes(intent, request.keys[position], request.context.view):
                draft = await _prepare_offloaded(position, request, size)
            else:
                draft = _prepare_one(position, request, preparer)
        except ApiError as error:
            # The error is kept as a result. Its traceback would hold this frame in a reference
            # cycle.
            draft = rejected(request.keys[position], error.with_traceback(None))
        if request.id and draft.result is not None:
            draft = make_idempotent(draft, request)
        drafts.append(draft)
        if _is_repeated(position, request) and is_replica(intent, request.keys[position], draft):
            repeated, replicas = intent, ReplicaDrafter(draft, request.context)


def _work_bytes(intent: Intent, key: Key, view: RegistryView) -> int:
    """Return the size of the objects that an intent works on, or 0 if it needs no thread."""
    size: int = 0 if intent.message is None else intent.message.ByteSize()
    if intent.verb is not _CREATE and (entry := view.get(*key)) is not None:
        size += entry.size
    if intent.resource in SLOW_RESOURCES:
        return size + offload.LARGE_BYTES + 1
    # Addresses are reserved on the event loop.
    return size if size > offload.LARGE_BYTES and not needs_own_commit(intent) else 0


async def _prepare_offloaded(position: int, request: WriteBatch, size: int) -> Draft:
    # The cache can change while the thread reads it. If that makes the thread fail, the draft is
    # prepared on the event loop instead.
    with contextlib.suppress(LookupError, RuntimeError):
        return await offload.run_offloaded(size, _prepare_in_thread, position, request)
    return _prepare_one(position, request, Preparer(request.context))


def _is_repeated(position: int, request: WriteBatch) -> bool:
    """Return whether the next intent is the same object, and admission has mutated none."""
    intents = request.intents
    is_last = position + 1 == len(intents)
    return not is_last and intents[position + 1] is intents[position] and not request.mutated


def _prepare_in_thread(position: int, request: WriteBatch) -> Draft:
    """Prepare a draft in a worker thread. Raises ApiError.

    For a CRD, this also compiles its schemas, so that the first use of the kind does not have to.
    Those of Gateway API are left out, because every cluster has them and many never use them.
    """
    context = request.context
    view = context.view.for_thread() if isinstance(context.view, Cache) else context.view
    preparer = Preparer(replace(context, view=view, spec_cache=PodSpecCache(), draft_reserved=[]))
    draft = _prepare_one(position, request, preparer)
    is_crd = draft.key.resource == CRD_RESOURCE and not draft.key.name.endswith(_GATEWAY_API)
    if is_crd and draft.data and not request.dry_run:
        for kind in definitions.read(draft.data).kinds.values():
            offload.compile_schema(kind)
    return draft


def _prepare_one(position: int, request: WriteBatch, preparer: Preparer) -> Draft:
    """Prepare one intent as mutating admission left it. Raises ApiError."""
    intent, key = request.intents[position], request.keys[position]
    mutated = request.mutated.get(position)
    if mutated is None:
        return preparer.draft(intent, key)
    if isinstance(mutated, ApiError):
        raise mutated
    draft = preparer.draft(mutated.intent, key)
    checked = mutated.check_draft(draft)
    if checked is not draft:
        release_reservations([draft], request)
    return checked


def make_idempotent(draft: Draft, request: WriteBatch) -> Draft:
    """Adapt a draft to a request that the client may retry. See `outcomes.make_idempotent`."""
    entry = request.context.view.get(*draft.key)
    current_revision, is_only_intent = entry.revision if entry else 0, len(request.intents) == 1
    return outcomes.make_idempotent(
        draft, current_revision, is_only_intent=is_only_intent, atomic=request.atomic
    )


def release_reservations(drafts: Sequence[Draft], request: WriteBatch) -> None:
    """Drop the drafts' address reservations. The addresses are now allocated or free again."""
    for draft in drafts:
        if len(draft.writes) > 1:
            request.context.reserved.difference_update([write.key for write in draft.writes[1:]])
