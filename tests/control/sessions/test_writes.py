"""Tests for the writes that a node sends over its session.

They are handled as a Batch request, one batch at a time, and each batch is authenticated anew.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import Reason
from holdfast.api.grpc_status import parse_status
from holdfast.api.rpc.v1 import resources_pb2 as rpc
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from tests.control.sessions.conftest import Control, hello, stream_error
from tests.support.async_waiting import until


def _create(name: str) -> rpc.BatchWrite:
    node = core.Node()
    node.metadata.name = name
    return rpc.BatchWrite(verb=rpc.CREATE, resource="nodes", object=node.SerializeToString())


def _writes(number: int, *writes: rpc.BatchWrite) -> wire.NodeMessage:
    """Return a message with a batch of writes. The reply to it carries the same `number`."""
    return wire.NodeMessage(writes=wire.Writes(number=number, batch={"writes": writes}))


async def _open(stub: Any, name: str) -> Any:
    call = stub.Open()
    await call.write(hello(name))
    await call.read()
    return call


async def test_each_write_has_its_outcome(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        await call.write(_writes(7, _create("n1"), _create("n2")))
        written = (await call.read()).written
        assert written.number == 7
        own_outcome, other = written.reply.outcomes
        assert own_outcome.revision and not own_outcome.refusal
        assert parse_status(other.refusal).reason is Reason.FORBIDDEN
        assert control.node("n1").metadata.name == "n1"
        await call.write(_writes(8, _create("n1")))
        (retried,) = (await call.read()).written.reply.outcomes
        assert parse_status(retried.refusal).reason is Reason.ALREADY_EXISTS


async def test_an_oversized_batch_is_rejected_as_a_whole(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        await call.write(_writes(1, *[_create("n1")] * 1001))
        written = (await call.read()).written
        assert parse_status(written.refusal).reason is Reason.BAD_REQUEST
        assert control.sessions.get("n1") is not None


async def test_second_batch_before_the_reply_is_rejected(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        for number in range(2):
            await call.write(_writes(number, *[_create("n1")] * 1000))
        error = await stream_error(call)
        assert error.reason is Reason.BAD_REQUEST
        assert "must wait for the reply" in error.message


async def test_each_batch_is_authenticated(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        control.server.clock.now += 2 * 3600  # Its certificate is valid for one hour.
        await call.write(_writes(1, _create("n1")))
        assert (await stream_error(call)).reason is Reason.UNAUTHORIZED
        await until(lambda: control.sessions.get("n1") is None)
