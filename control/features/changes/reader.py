"""Reads the stored change history, as far as one caller may see it.

A caller sees the changes of the objects that they may read now. The changes in an earlier
namespace of the same name are shown to nobody, because its owners may have been different.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.objects import references
from holdfast.api.objects.pods import sources
from holdfast.api.rpc.v1 import changes_pb2 as wire
from holdfast.api.selectors.searches import RowSearch
from holdfast.control.features.changes import rows
from holdfast.control.features.changes.rows import HistoryRow
from holdfast.control.timeslice import Slices, collect

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

MayRead = Callable[[str, str, str], bool]
"""Returns whether the caller may read an object, given its resource, namespace and name."""
ObjectName = tuple[str, str]
"""A resource and a name. The name "" stands for all objects of the resource."""


@dataclass(frozen=True, slots=True)
class ChangeQuery:
    """Selects changes."""

    namespace: str
    """Empty for everything, or `rows.CLUSTER_SCOPE` for the cluster-scoped objects."""
    since_time: float
    """In Unix seconds."""
    limit: int
    objects: Collection[ObjectName] = ()
    """Empty for all objects."""
    user: str = ""
    """Selects the changes that this user made, also while impersonating another."""
    rows_max: int | None = None
    """How many of the newest rows are searched, or None for all."""
    search: str = ""
    """Words that a change must have."""
    before: tuple[float, int] = (math.inf, 0)
    """Selects the changes whose time and revision come before these."""


async def read(view: ClusterView, query: ChangeQuery, may_read: MayRead) -> wire.ChangeHistoryReply:
    """Return the newest changes that match."""
    slices, reply = Slices(), wire.ChangeHistoryReply()
    stored = await collect(_current_rows(view, query), slices)
    stored.sort(reverse=True)
    gaps = (row for row in stored if row.is_gap and may_read("pods", row.key.namespace, ""))
    reply.incomplete_until_time = next((row.last_time for row in gaps), 0.0)
    words = [(name or resource).encode() for resource, name in query.objects]
    search = RowSearch(query.search)
    # Most rows can be ruled out without parsing them. A slash may stand between two fields.
    parts = [it.encode() for word in search.words for it in word.split("/") if it.isascii()]
    newest: list[tuple[float, int, bytes]] = []  # a heap with one change more than the limit
    seen: set[tuple[int, str]] = set()  # a request that was sent twice at once is recorded twice
    for row in stored[: query.rows_max]:
        if len(newest) > query.limit and row.last_time < newest[0][0]:
            break
        await slices.pause()
        for change in reversed(_candidates(row, query, words, parts)):
            if len(newest) > query.limit and change.time < newest[0][0]:
                continue
            if not _matches(change, query) or (change.revision, change.name) in seen:
                continue
            await slices.pause()
            is_readable = may_read(change.resource, change.namespace, change.name)
            if is_readable and search.matches(_texts(change)):
                seen.add((change.revision, change.name))
                add = heapq.heappushpop if len(newest) > query.limit else heapq.heappush
                add(newest, (change.time, change.revision, change.SerializeToString()))
    reply.more = len(newest) > query.limit
    for _, _, data in sorted(newest, reverse=True)[: query.limit]:
        await slices.pause()
        reply.changes.add().MergeFromString(data)
    return reply


def used_objects(entry: CacheEntry) -> set[ObjectName]:
    """Return the objects in its own namespace that a pod, workload or Ingress uses."""
    resource, namespace, _ = entry.key
    used = {
        (dependency.resource, dependency.name)
        for dependency in references.dependencies(resource, entry.message)
        if dependency.namespace(namespace)
    }
    if resource in references.POD_SOURCES:
        spec = references.pod_of(resource, entry.message).spec
        used |= {(use.resource, use.name) for use in sources.source_uses(spec)}
        used |= {(sources.SECRETS, secret.name) for secret in spec.imagePullSecrets if secret.name}
    return used


def _current_rows(view: ClusterView, query: ChangeQuery) -> Iterator[HistoryRow | None]:
    """Yield each row in the query's scope, or None if it is too old or of an earlier namespace."""
    for entry in view.list(rows.RESOURCE, query.namespace):
        row = rows.decode(entry)
        namespace = view.get("namespaces", "", entry.key.namespace)
        is_current = namespace is None or namespace.message.metadata.uid == row.namespace_uid
        yield row if is_current and row.last_time >= query.since_time else None


def _candidates(
    row: HistoryRow, query: ChangeQuery, names: list[bytes], parts: list[bytes]
) -> Sequence[wire.ObjectChange]:
    """Return a row's changes, or none if it lacks the user, all `names` or one of `parts`."""
    if row.first_time > query.before[0]:
        return ()
    content = row.content()
    if query.user.encode() not in content or (names and not any(it in content for it in names)):
        return ()
    if parts and not all(map(content.lower().__contains__, parts)):
        return ()
    return wire.ChangeHistoryReply.FromString(content).changes


def _texts(change: wire.ObjectChange) -> Iterator[str]:
    yield from (change.action, change.kind, f"{change.namespace}/{change.name}")
    yield from (change.user, change.impersonator, change.operation)
    for field in change.fields:
        yield from (field.path, field.before, field.after)


def _matches(change: wire.ObjectChange, query: ChangeQuery) -> bool:
    objects = query.objects
    return (
        (
            not objects
            or (change.resource, change.name) in objects
            or (change.resource, "") in objects
        )
        and change.time >= query.since_time
        and (change.time, change.revision) < query.before
        and (not query.user or query.user in (change.user, change.impersonator))
    )
