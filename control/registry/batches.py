"""Splits a list of intents (requested writes) into commits of the storage engine.

As many intents as possible share a commit. A commit ends before an intent whose key it already
contains, because the second write must see the first. An intent that allocates ClusterIPs, node
ports or pod CIDRs, evicts a pod, changes a quota or waits for a webhook gets a commit of its own.

A group is the intents of one commit, and a wave is a set of groups that may be committed
concurrently. This module also derives the id of each commit.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.control.cache.tables import NUMEROUS
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.preparation import needs_own_commit
from holdfast.control.store.commands import Key

GROUP_INTENTS_MAX = 2000
CHANGES_WITH_ID_MAX = 32
"""The most intents in a commit of a request with an id, if it changes objects that may be large.

A retry must form the same commits, so they cannot depend on the objects' real sizes.
"""
Awaits = Callable[[Intent], bool]
"""A synchronous predicate that says whether an intent may have to wait for a webhook."""
CONCURRENT_COMMITS_MAX = 64
"""The most commits of one request that are in flight at the same time."""


def commit_groups(
    intents: Sequence[Intent],
    intent_keys: Sequence[Key],
    needs_webhook: Awaits | None = None,
    count_max: int = 0,
) -> Iterator[list[int]]:
    """Yield the positions of the intents in each commit, in order.

    `intent_keys` has the key of each intent. `needs_webhook` says whether an intent may wait for a
    webhook; None means that none does. `count_max` replaces GROUP_INTENTS_MAX.
    """
    group: list[int] = []
    keys: set[Key] = set()
    for position, intent in enumerate(intents):
        key = intent_keys[position]
        own_commit = needs_own_commit(intent) or intent.resource == QUOTAS
        own_commit = own_commit or (needs_webhook is not None and needs_webhook(intent))
        if group and (own_commit or key in keys or len(group) >= (count_max or GROUP_INTENTS_MAX)):
            yield group
            group, keys = [], set()
        group.append(position)
        if own_commit:
            yield group
            group = []
        elif key.name:
            keys.add(key)
    if group:
        yield group


def waves(
    intents: Sequence[Intent],
    intent_keys: Sequence[Key],
    needs_webhook: Awaits | None = None,
    has_id: bool = False,
) -> Iterator[list[tuple[int, list[int]]]]:
    """Yield the numbered commit groups in waves. The groups of one wave may run concurrently.

    Each group is yielded as (number, positions). Consecutive groups share a wave if their keys
    differ, their verb is the same, and each needs its own commit for one of these reasons: it waits
    for a webhook, it only allocates addresses, or it only releases them. Any other group waits for
    the groups before it, which may release addresses that it needs or use the same disruption
    budget.
    """
    wave: list[tuple[int, list[int]]] = []
    keys: set[Key] = set()
    verb: IntentVerb | None = None
    may_be_large = has_id and any(
        intent.verb is not IntentVerb.CREATE and intent.resource not in NUMEROUS
        for intent in intents
    )
    groups = commit_groups(intents, intent_keys, needs_webhook, CHANGES_WITH_ID_MAX * may_be_large)
    for number, group in enumerate(groups):
        first = intents[group[0]]
        uses_addresses_or_budget = needs_own_commit(first)
        is_independent = (
            uses_addresses_or_budget or (needs_webhook is not None and needs_webhook(first))
        ) and not first.disruption
        # A create only allocates addresses and a delete only releases them. An update may do both.
        may_allocate_and_release = uses_addresses_or_budget and verb is IntentVerb.UPDATE
        joins_wave = is_independent and first.verb is verb and not may_allocate_and_release
        if wave and (
            not joins_wave or intent_keys[group[0]] in keys or len(wave) >= CONCURRENT_COMMITS_MAX
        ):
            yield wave
            wave, keys = [], set()
        wave.append((number, group))
        keys.update([intent_keys[position] for position in group if intent_keys[position].name])
        verb = first.verb if is_independent else None
    if wave:
        yield wave


def commit_id(request_id: bytes, group: int, attempt: int) -> bytes:
    """Return the id of one engine commit of a request. A retried request gets the same ids."""
    if not request_id or (group == 0 and attempt == 0):
        return request_id
    part = b"%d/%d" % (group, attempt)
    return hashlib.blake2b(request_id + part, digest_size=16).digest()


def check_request(request_id: bytes, manager: str, manager_characters_max: int) -> None:
    """Raise ApiError BadRequest if the request id or the field manager is invalid."""
    if request_id and len(request_id) != 16:
        message = f"request_id must be 16 random bytes or empty, not {len(request_id)} bytes"
        raise ApiError(Reason.BAD_REQUEST, message)
    if len(manager) > manager_characters_max or not manager.isprintable():
        message = f"field_manager must be at most {manager_characters_max} printable characters"
        raise ApiError(Reason.BAD_REQUEST, message)
