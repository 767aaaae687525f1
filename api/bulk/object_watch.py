"""Watch a set of named objects of one kind with a single watch, reopening it when it breaks."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Iterable
from contextlib import aclosing
from typing import TYPE_CHECKING, Any

from holdfast.api.bulk import batching
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.client.events import EventType
from holdfast.api.errors import ApiError, Reason
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client


RETRY_S = 0.2
RETRIES_MAX = 50
_RECONNECT_S = 0.5
TRANSIENT_REASONS = (Reason.UNAVAILABLE, Reason.EXPIRED, Reason.TIMEOUT)
"""The errors after which a watch is reopened."""
FEW = 10
"""If at most this many objects of a kind are watched, each gets its own watch."""

ESTABLISHED_TIMEOUT_S = 10.0
"""The timeout for CRDs to be established, which usually takes milliseconds.

A CRD with conflicting names is never established, and creating its objects then fails with an
error.
"""


def group_by_watch(keys: Iterable[BulkKey]) -> list[list[BulkKey]]:
    """Group objects into watches, one per kind.

    A kind with only a few objects gets one watch per object, to avoid reading a large namespace.
    """
    by_resource: dict[str, list[BulkKey]] = {}
    for key in keys:
        by_resource.setdefault(key.resource, []).append(key)
    return [
        group
        for resource_keys in by_resource.values()
        for group in (
            [resource_keys] if len(resource_keys) > FEW else [[key] for key in resource_keys]
        )
    ]


async def follow_created(
    client: Client, resource: str, created: Any, is_done: Callable[[Any], bool]
) -> Any:
    """Return the first version of an object that `is_done`, or None if it is deleted or replaced.

    It waits through outages of any length, because the work goes on in the cluster.
    """
    meta = created.metadata
    while True:
        batches = client.watch(resource, meta.namespace, fields=f"metadata.name={meta.name}")
        latest = None
        try:
            async with aclosing(batches):  # type: ignore[type-var]
                async for batch in batches:
                    for event in batch:
                        if event.type is not EventType.BOOKMARK:
                            is_ours = event.object.metadata.uid == meta.uid
                            exists = is_ours and event.type is not EventType.DELETED
                            latest = event.object if exists else None
                        if latest is None or is_done(latest):
                            return latest
        except ApiError as error:
            if error.reason not in (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.EXPIRED):
                raise
            await asyncio.sleep(_RECONNECT_S)


async def watch_objects(
    client: Client, keys: Collection[BulkKey]
) -> AsyncGenerator[tuple[BulkKey, Any]]:
    """Yield (key, object) for the initial state and after each change. Never returns.

    The object is None while it does not exist.

    All `keys` must be of one kind. The caller may remove a key from `keys` to stop receiving its
    updates. Raises ApiError if the control plane is unreachable for about ten seconds.
    """
    resource = next(iter(keys)).resource
    namespace, fields = batching.covering_selector(keys)
    failures = 0
    while True:
        unseen: dict[BulkKey, None] | None = dict.fromkeys(keys)  # None after the initial state.
        stream = client.watch(resource, namespace, fields=fields, latest_only=True)
        try:
            async for batch in stream:
                failures = 0
                for event in batch:
                    if event.object is None:  # a bookmark; the first one ends the initial state
                        for key in unseen or ():
                            yield key, None
                        unseen = None
                        continue
                    meta = event.object.metadata
                    key = BulkKey(resource, meta.namespace, meta.name)
                    if key not in keys:
                        continue
                    if unseen is not None:
                        unseen.pop(key, None)
                    yield key, None if event.type is EventType.DELETED else event.object
        except ApiError as error:
            failures += 1
            if error.reason not in TRANSIENT_REASONS or failures > RETRIES_MAX:
                raise
        await asyncio.sleep(RETRY_S)


async def wait_until_established(client: Client, applied: Iterable[BulkKey]) -> None:
    """Wait until the CRDs among these objects have an Established condition, or time runs out.

    The objects that follow a CRD in the same manifests may be of the kind that it defines.
    """
    keys = [key for key in applied if key.resource == CRD_RESOURCE]
    if not keys:
        return
    pending = dict.fromkeys(keys)
    try:
        async with concurrency.timeout(ESTABLISHED_TIMEOUT_S):
            async for key, message in watch_objects(client, keys):
                if message is None or _has_established_condition(message):
                    pending.pop(key, None)
                if not pending:
                    return
    except TimeoutError:
        return


def _has_established_condition(definition: Any) -> bool:
    return any(condition.type == "Established" for condition in definition.status.conditions)
