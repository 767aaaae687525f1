"""Test of endpoint draining over a real session.

An agent's heartbeat names a pod that it is about to stop. The control node acknowledges that
heartbeat only once the proxies on all machines have removed the pod's endpoint.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node.
"""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.sessions import endpoint_draining
from holdfast.control.sessions.sessions import SLICES
from tests.control.sessions.conftest import Control, hello


def _slice(*, stopped: bool) -> discovery.EndpointSlice:
    message = discovery.EndpointSlice(addressType="IPv4")
    message.metadata.name, message.metadata.namespace = "web-1", "default"
    endpoint = message.endpoints.add(addresses=["10.244.0.9"])
    endpoint.targetRef.kind, endpoint.targetRef.uid = "Pod", "u1"
    endpoint.conditions.ready = not stopped
    endpoint.conditions.terminating = stopped
    return message


def _heartbeat(sequence: int, **fields: Any) -> wire.NodeMessage:
    """Return a heartbeat message with these fields.

    `leaving` is the UID of a pod that is about to stop, and `applied` is the revision that the
    node's proxy has applied. The control node's acknowledgement is an `Echo`, whose field `served`
    says that the leaving pod was receiving Service traffic until then.
    """
    return wire.NodeMessage(beat=wire.Beat(sequence=sequence, **fields))


@pytest.mark.parametrize("is_gateway_last", [False, True])
async def test_ack_waits_for_the_proxies_and_gateways(
    control: Control, monkeypatch: pytest.MonkeyPatch, is_gateway_last: bool
) -> None:
    # Skip the wait at the start of a leader's term.
    monkeypatch.setattr(endpoint_draining, "LIMIT_S", 0.0)
    await control.end_term()
    control.begin_term()
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        monkeypatch.setattr(endpoint_draining, "LIMIT_S", 60.0)
        await control.create(SLICES, _slice(stopped=False))
        control.sessions.gateway_applied("n1", control.server.engine.revision)
        await call.write(_heartbeat(1, applied=control.server.engine.revision))
        await call.write(_heartbeat(4, leaving="unknown"))
        ack = (await call.read()).echo
        assert ack == wire.Echo(sequence=4, revision=control.server.engine.revision)
        await call.write(_heartbeat(8, leaving="u1", applied=control.server.engine.revision))
        read_task = asyncio.create_task(call.read())
        await control.update(SLICES, _slice(stopped=True))
        revision = control.server.engine.revision
        if is_gateway_last:
            await call.write(_heartbeat(9, applied=revision))
        else:
            control.sessions.gateway_applied("n1", revision)
        await asyncio.sleep(0.05)
        assert not read_task.done()
        if is_gateway_last:
            control.sessions.gateway_applied("n1", revision)
        else:
            await call.write(_heartbeat(9, applied=revision))
        assert (await read_task).echo == wire.Echo(sequence=8, served=True, revision=revision)
