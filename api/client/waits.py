"""Waiting for the result of a write, for the Python client and for the servers' `wait` option.

The write is made first and only once. The wait consists of read-only calls, which are repeated
while the control plane is unavailable, so it survives a change of leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.api.rpc.v1 import resources_pb2 as wire

WAIT_S_MAX = 3600
"""The longest wait of one write."""
CALL_S_MAX = 20
"""The longest that one Wait call stays open."""
TARGETS_MAX = 1000
"""The most objects in one Wait call."""
OUTAGE_S_MAX = 60.0
"""How long a wait goes on while the control plane is unavailable."""
RETRY_S = 0.25
_TRANSIENT = (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.TIMEOUT, Reason.TOO_MANY_REQUESTS)

WaitCall = Callable[[wire.WaitRequest], Awaitable[wire.WaitReply]]


def validate(wait_s: float, subresource: str = "", *, dry_run: bool = False) -> None:
    """Raise ApiError BadRequest unless a write can wait for this long. Call it before the write."""
    if not 0 < wait_s <= WAIT_S_MAX:
        raise ApiError(Reason.BAD_REQUEST, f"wait must be above 0 and at most {WAIT_S_MAX} s")
    if dry_run:
        raise ApiError(Reason.BAD_REQUEST, "wait cannot be combined with a dry run")
    if subresource not in ("", "scale"):
        raise ApiError(Reason.BAD_REQUEST, f'wait cannot be used with "{subresource}"')


def target_of(resource: str, written: Any, subresource: str, *, deleted: bool) -> wire.WaitTarget:
    """Return what to wait for, given the object or Scale that a write has returned."""
    metadata = written.metadata
    return wire.WaitTarget(
        resource=resource,
        namespace=metadata.namespace,
        name=metadata.name,
        uid=metadata.uid,
        deleted=deleted,
        subresource=subresource,
    )


async def call_until(call: WaitCall, request: wire.WaitRequest, deadline: float) -> wire.WaitReply:
    """Make a Wait call, and repeat it after transient errors. Raises ApiError.

    `deadline` is on the event loop's clock.
    """
    clock = asyncio.get_running_loop().time
    deadline = min(deadline, clock() + request.timeout_ms / 1000 + OUTAGE_S_MAX)
    while True:
        try:
            return await call(request)
        except ApiError as error:
            if error.reason not in _TRANSIENT or clock() + RETRY_S >= deadline:
                raise
        await asyncio.sleep(RETRY_S)


async def after_write(call: WaitCall, target: wire.WaitTarget, wait_s: float) -> bytes:
    """Return the serialized object once it is ready, or b"" once a deleted one is gone.

    Raises ApiError NotReady, whose cause says whether the object failed, the time ran out or the
    wait was interrupted.
    """
    clock = asyncio.get_running_loop().time
    started_at = clock()
    deadline, goal = started_at + wait_s, "gone" if target.deleted else "ready"
    while True:
        request = wire.WaitRequest(
            targets=[target],
            timeout_ms=int(1000 * min(CALL_S_MAX, max(0.0, deadline - clock()))),
            waited_ms=int(1000 * (clock() - started_at)),
            return_objects=True,
        )
        try:
            (result,) = (await call_until(call, request, deadline)).results
        except ApiError as error:
            text = f"it is unknown whether it is {goal}"
            raise _not_ready(target, CauseReason.WAIT_INTERRUPTED, text, error.message) from None
        if result.state == wire.WAIT_READY:
            return result.object
        if result.state == wire.WAIT_FAILED:
            raise _not_ready(target, CauseReason.WAIT_FAILED, "it failed", result.reason)
        if clock() + 0.001 >= deadline:
            text = f"it is not {goal} after {wait_s:g} s"
            raise _not_ready(target, CauseReason.WAIT_TIMEOUT, text, result.reason)


def _not_ready(target: wire.WaitTarget, cause: CauseReason, text: str, reason: str) -> ApiError:
    message = f'the write to {target.resource} "{target.name}" was made, but {text}: {reason}'
    causes = (Cause(cause, "", reason),)
    return ApiError(Reason.NOT_READY, message, target.resource, target.name, causes)
