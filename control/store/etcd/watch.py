"""Watch all of the store's keys in etcd, and yield their events one revision at a time.

`events` opens one watch stream to one etcd member, and runs until it raises an error. The caller
then opens a new stream after the last revision that it saw. The stream requires the member to have
a leader. It does not use progress notifications, because etcd 3.4 can send them ahead of older
events.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.etcd.connection import EtcdClient, EtcdUnreachableError, GrpcioError
from holdfast.control.store.etcd.event_decoder import group_by_revision
from holdfast.control.store.etcd.layout import EtcdLayout

REQUIRE_LEADER = ("hasleader", "true")
"""The gRPC metadata that makes an etcd member end the stream when it has no leader."""

Revision = tuple[int, list[etcd.Event]]
"""An etcd revision and its events."""


class WatchCompactedError(Exception):
    """etcd has compacted the watch's start revision. `oldest` is the first one that it retains."""

    def __init__(self, oldest: int) -> None:
        super().__init__(f"compacted up to {oldest}")
        self.oldest = oldest


class FragmentJoiner:
    """Reassembles fragmented watch responses into complete revisions.

    The last revision in a fragment is complete only once a later revision or the final fragment
    arrives.
    """

    def __init__(self) -> None:
        self._incomplete_events: list[etcd.Event] = []

    def feed(self, reply: etcd.WatchResponse) -> list[Revision]:
        """Add a response, and return the revisions that are now complete."""
        groups = group_by_revision([*self._incomplete_events, *reply.events])
        self._incomplete_events = groups.pop()[1] if reply.fragment and groups else []
        return groups


async def events(
    connection: EtcdClient, layout: EtcdLayout, start: int, *, before: bool = False
) -> AsyncGenerator[list[Revision], None]:
    """Yield the etcd revisions that wrote our keys, from `start` on, indefinitely.

    If `before` is true, events include the keys' previous values. Raises EtcdUnreachableError
    (reopen the watch), WatchCompactedError or StoreError.
    """
    member = connection.member
    create = etcd.WatchCreateRequest(
        key=layout.start, range_end=layout.end, start_revision=start, prev_kv=before, fragment=True
    )
    joiner = FragmentJoiner()
    call: Any = None
    try:
        metadata = (*(await connection.metadata(member)), REQUIRE_LEADER)
        call = member.watch.Watch(metadata=metadata)
        async with connection.waiting_for(member):
            await call.write(etcd.WatchRequest(create_request=create))
        while True:
            async with connection.waiting_for(member):
                reply = await call.read()
            if not isinstance(reply, etcd.WatchResponse):
                raise EtcdUnreachableError(f"{connection.target} ended the watch")
            if reply.canceled and reply.compact_revision:
                raise WatchCompactedError(reply.compact_revision)
            if reply.canceled:
                connection.forget_token()  # an expired token is reported as "permission denied"
                text = reply.cancel_reason or "it ended the watch"
                raise EtcdUnreachableError(f"{connection.target}: {text}")
            if revisions := joiner.feed(reply):
                yield revisions
    except GrpcioError as error:
        connection.fail_over(member)
        raise connection.translate_error(error, member) from error
    except asyncio.InvalidStateError as error:  # the stream ended before the write
        connection.fail_over(member)
        raise EtcdUnreachableError(f"{connection.target} ended the watch") from error
    finally:
        if call:
            call.cancel()


async def revisions_between(
    connection: EtcdClient, layout: EtcdLayout, start: int, end: int
) -> AsyncGenerator[Revision, None]:
    """Yield the revisions from `start` to `end` that wrote our keys, with previous values.

    Raises the same errors as `events`.
    """
    async with aclosing(events(connection, layout, start, before=True)) as stream:
        async for revisions in stream:
            for revision in revisions:
                if revision[0] > end:
                    return
                yield revision
                if revision[0] == end:
                    return
