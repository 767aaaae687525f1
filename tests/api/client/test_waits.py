"""Test how a wait treats a control node that is unavailable or fails."""

from __future__ import annotations

import pytest

from holdfast.api.client import waits
from holdfast.api.errors import ApiError, CauseReason, Reason
from holdfast.api.rpc.v1 import resources_pb2 as wire

TARGET = wire.WaitTarget(resource="pods", namespace="default", name="web")


async def test_a_wait_continues_after_an_election() -> None:
    errors = [ApiError(Reason.NOT_LEADER, "no leader")]

    async def call(_request: wire.WaitRequest) -> wire.WaitReply:
        if errors:
            raise errors.pop()
        return wire.WaitReply(results=[wire.WaitResult(state=wire.WAIT_READY, object=b"pod")])

    assert await waits.after_write(call, TARGET, 600) == b"pod"


async def test_a_failed_wait_never_means_ready() -> None:
    async def call(_request: wire.WaitRequest) -> wire.WaitReply:
        raise ApiError(Reason.METHOD_NOT_ALLOWED, "it cannot wait")

    with pytest.raises(ApiError, match="was made, but it is unknown whether it is ready") as raised:
        await waits.after_write(call, TARGET, 600)
    assert raised.value.causes[0].reason is CauseReason.WAIT_INTERRUPTED
