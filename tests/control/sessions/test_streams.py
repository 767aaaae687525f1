"""Tests for logs and exec through the control node: tickets, relaying and failures.

Nodes serve no requests. The control node therefore sends the node agent a one-time ticket, and
the agent dials back with it to open the stream. Each test plays both the client and the agent.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node.
"""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import pytest

from holdfast.api import grpc_status as errors
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1 import sessions_pb2_grpc
from holdfast.control.sessions import streams as streams_module
from tests.control.sessions.conftest import Control, hello, stream_error


def _pod(name: str, node: str, *containers: str) -> core.Pod:
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace = name, "default"
    pod.spec.nodeName = node
    for container in containers or ("main",):
        pod.spec.containers.add(name=container, image="demo")
    return pod


async def _open_session_with_pod(control: Control, stub: Any) -> Any:
    """Create the pod "web" on the node n1, open n1's session and return it."""
    await control.create("pods", _pod("web", "n1"))
    session = stub.Open()
    await session.write(hello("n1"))
    await session.read()
    return session


async def _ticket(session: Any) -> wire.Ticket:
    message = await session.read()
    ticket: wire.Ticket = message.ticket
    return ticket


async def _dial(stub: Any, ticket: wire.Ticket) -> Any:
    """Open the stream as the node agent does, by presenting the ticket in the first frame."""
    call = stub.Dial()
    await call.write(wire.Frame(ticket=ticket.id))
    return call


def _stdout_frame(text: bytes) -> wire.Frame:
    return wire.Frame(channel=wire.STDOUT, data=text)


async def test_logs_come_from_the_pods_node(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web", tail_lines=3))
        ticket = await _ticket(session)
        assert len(ticket.id) == 16
        entry = control.server.cache.get("pods", "default", "web")
        assert entry is not None
        assert ticket.logs.uid == entry.message.metadata.uid
        assert (ticket.logs.container, ticket.logs.tail_lines) == ("main", 3)
        stream = await _dial(stub, ticket)
        await stream.write(_stdout_frame(b"one\n"))
        await stream.write(_stdout_frame(b"two\n"))
        await stream.done_writing()
        frames = [frame async for frame in call]
        assert [frame.data for frame in frames] == [b"one\n", b"two\n"]
        assert not any(frame.ticket for frame in frames)
        assert await stream.read() is grpc.aio.EOF


async def test_client_disconnect_ends_the_node_stream(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web", follow=True))
        stream = await _dial(stub, await _ticket(session))
        await stream.write(_stdout_frame(b"one\n"))
        assert (await call.read()).data == b"one\n"
        call.cancel()
        assert await stream.read() is grpc.aio.EOF


async def test_a_slow_client_applies_backpressure_to_the_node(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web", follow=True))
        stream = await _dial(stub, await _ticket(session))
        written = 0
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.4):
                while written < 64 << 20:
                    await stream.write(_stdout_frame(b"x" * (64 << 10)))
                    written += 64 << 10
        assert written < 16 << 20
        call.cancel()


async def test_node_error_is_relayed_to_the_client(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web", previous=True))
        stream = await _dial(stub, await _ticket(session))
        sent = ApiError(Reason.BAD_REQUEST, 'container "main" has no previous run')
        await stream.write(wire.Frame(error=errors.status_bytes(sent)))
        error = await stream_error(call)
        assert (error.reason, error.message) == (sent.reason, sent.message)


async def test_broken_node_stream_is_reported_to_the_client(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web", follow=True))
        stream = await _dial(stub, await _ticket(session))
        await stream.write(_stdout_frame(b"one\n"))
        assert (await call.read()).data == b"one\n"
        stream.cancel()
        error = await stream_error(call)
        assert error.reason is Reason.UNAVAILABLE
        assert error.message == 'the stream from node "n1" broke off'


async def test_exec_streams_both_ways_and_returns_the_exit_code(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Exec()
        request = wire.ExecRequest(namespace="default", pod="web", command=["cat"], stdin=True)
        await call.write(wire.ExecMessage(request=request))
        ticket = await _ticket(session)
        assert list(ticket.exec.command) == ["cat"]
        stream = await _dial(stub, ticket)
        # Only stdin and resize frames are relayed, without fields that a client may not set.
        forged = wire.Frame(ticket=b"t", channel=wire.STDIN, data=b"hi", exit_code=3)
        await call.write(wire.ExecMessage(frame=forged))
        size = wire.TerminalSize(columns=80, rows=24)
        await call.write(wire.ExecMessage(frame=wire.Frame(resize=size)))
        await call.write(wire.ExecMessage(frame=wire.Frame(channel=wire.STDOUT, data=b"no")))
        large = b"y" * 100_000
        await call.write(wire.ExecMessage(frame=wire.Frame(channel=wire.STDIN, data=large)))
        await call.done_writing()
        assert await stream.read() == wire.Frame(channel=wire.STDIN, data=b"hi")
        assert await stream.read() == wire.Frame(resize=size)
        parts = [await stream.read(), await stream.read()]
        assert b"".join(part.data for part in parts) == large
        assert max(len(part.data) for part in parts) == 64 << 10
        assert await stream.read() == wire.Frame(channel=wire.STDIN, end=True)
        await stream.write(_stdout_frame(b"hi"))
        await stream.write(wire.Frame(exit_code=7))
        assert (await call.read()).data == b"hi"
        assert (await call.read()).exit_code == 7
        assert await call.read() is grpc.aio.EOF
        assert await stream.read() is grpc.aio.EOF


async def test_output_continues_after_stdin_is_closed(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Exec()
        request = wire.ExecRequest(namespace="default", pod="web", command=["sort"])
        await call.write(wire.ExecMessage(request=request))
        await call.done_writing()
        stream = await _dial(stub, await _ticket(session))
        await asyncio.sleep(0.05)
        await stream.write(_stdout_frame(b"sorted"))
        await stream.write(wire.Frame(exit_code=0))
        assert [frame.data async for frame in call] == [b"sorted", b""]


async def test_an_exec_without_an_exit_code_is_an_error(control: Control) -> None:
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Exec()
        request = wire.ExecRequest(namespace="default", pod="web", command=["x"])
        await call.write(wire.ExecMessage(request=request))
        stream = await _dial(stub, await _ticket(session))
        await stream.done_writing()
        error = await stream_error(call)
        assert error.reason is Reason.UNAVAILABLE
        assert "without an exit code" in error.message


async def test_ticket_is_valid_for_one_node_and_one_use(control: Control) -> None:
    async with control.agent("n1") as stub, control.agent("n2") as other, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web"))
        ticket = await _ticket(session)
        assert (await stream_error(await _dial(other, ticket))).reason is Reason.FORBIDDEN
        stream = await _dial(stub, ticket)
        await stream.write(_stdout_frame(b"one\n"))
        assert (await call.read()).data == b"one\n"
        assert (await stream_error(await _dial(stub, ticket))).reason is Reason.FORBIDDEN


async def test_a_dial_without_a_ticket_is_refused(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _dial(stub, wire.Ticket(id=b"x" * 16))
        assert (await stream_error(call)).reason is Reason.FORBIDDEN
        call = stub.Dial()
        await call.done_writing()
        assert (await stream_error(call)).reason is Reason.BAD_REQUEST


async def test_request_times_out_when_the_node_does_not_dial(
    control: Control, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(streams_module, "LIFETIME_S", 0.1)
    async with control.agent("n1") as stub, control.user() as user:
        session = await _open_session_with_pod(control, stub)
        call = user.Logs(wire.LogsRequest(namespace="default", pod="web"))
        error = await stream_error(call)
        assert error.reason is Reason.TIMEOUT
        assert 'node "n1" did not open the stream' in error.message
        late_stream = await _dial(stub, await _ticket(session))
        assert (await stream_error(late_stream)).reason is Reason.FORBIDDEN


@pytest.mark.parametrize(
    ("request_", "reason", "message_part"),
    [
        (wire.LogsRequest(namespace="default", pod="gone"), Reason.NOT_FOUND, '"gone" not found'),
        (
            wire.LogsRequest(namespace="default", pod="pending"),
            Reason.BAD_REQUEST,
            'pod "pending" is not scheduled to a node yet',
        ),
        (
            wire.LogsRequest(namespace="default", pod="two"),
            Reason.BAD_REQUEST,
            'pod "two" has several containers: choose one of a, b',
        ),
        (
            wire.LogsRequest(namespace="default", pod="two", container="c"),
            Reason.BAD_REQUEST,
            'container "c" is not in pod "two": choose one of a, b',
        ),
        (
            wire.LogsRequest(namespace="default", pod="two", container="a", uid="x"),
            Reason.CONFLICT,
            "its uid is",
        ),
        (
            wire.LogsRequest(namespace="default", pod="two", container="a"),
            Reason.UNAVAILABLE,
            'node "n9" is not connected',
        ),
    ],
)
async def test_bad_requests_are_rejected_before_they_reach_a_node(
    control: Control, request_: wire.LogsRequest, reason: Reason, message_part: str
) -> None:
    await control.create("pods", _pod("pending", ""))
    await control.create("pods", _pod("two", "n9", "a", "b"))
    async with control.user() as user:
        error = await stream_error(user.Logs(request_))
        assert error.reason is reason
        assert message_part in error.message


async def test_bad_execs_are_refused(control: Control) -> None:
    await control.create("pods", _pod("web", "n1"))
    async with control.user() as user:
        call = user.Exec()
        await call.write(wire.ExecMessage(request=wire.ExecRequest(namespace="default", pod="web")))
        assert (
            await stream_error(call)
        ).message == "command is missing: specify the command to run"
        call = user.Exec()
        await call.write(wire.ExecMessage(frame=wire.Frame(data=b"x")))
        assert "must be the request" in (await stream_error(call)).message


async def test_a_node_may_not_use_the_service(control: Control) -> None:
    await control.create("pods", _pod("web", "n1"))
    async with control.connection(control.node_credentials("n1")) as connection:
        stub: Any = sessions_pb2_grpc.PodsStub(connection)
        error = await stream_error(stub.Logs(wire.LogsRequest(namespace="default", pod="web")))
        assert error.reason is Reason.FORBIDDEN
        assert 'cannot get resource "pods/log"' in error.message
        call = stub.Exec()
        request = wire.ExecRequest(namespace="default", pod="web", command=["sh"])
        await call.write(wire.ExecMessage(request=request))
        error = await stream_error(call)
        assert 'cannot create resource "pods/exec"' in error.message


async def test_a_node_whose_session_has_just_ended_is_unavailable() -> None:
    class EndedSession:
        async def send(self, _message: wire.ControlMessage) -> None:
            raise asyncio.InvalidStateError("the call has ended")

    broker = streams_module.StreamBroker({"n1": EndedSession()}, bytes)
    with pytest.raises(ApiError) as caught:
        await broker.open("n1", wire.Ticket())
    assert caught.value.reason is Reason.UNAVAILABLE
