"""Tests for the resource usage that nodes report over sessions and the Usage service returns.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node.
"""

from __future__ import annotations

from typing import Any

import grpc
import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2, usage_pb2, usage_pb2_grpc
from tests.control.sessions.conftest import Control, hello
from tests.support import grpcio
from tests.support.async_waiting import until


def _usage_report(uid: str) -> sessions_pb2.NodeMessage:
    message = sessions_pb2.NodeMessage()
    message.usage.amounts.cpu_micros = 900
    pod = message.usage.pods.add(uid=uid)
    pod.amounts.cpu_micros = 500
    pod.containers.add(name="main").amounts.cpu_micros = 400
    return message


async def _create_running_pod(control: Control, name: str, node: str) -> str:
    """Create a running pod on `node`, and return its UID."""
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace = name, "default"
    pod.metadata.labels["app"] = name
    pod.spec.containers.add(name="main", image="demo")
    pod.spec.nodeName = node
    await control.create("pods", pod)
    pod.status.phase = "Running"
    await control.update("pods", pod, "status")
    entry = control.server.cache.get("pods", "default", name)
    assert entry is not None
    return str(entry.message.metadata.uid)


async def _list(channel: Any, resource: str, **selected: str) -> list[usage_pb2.Used]:
    """List the usage of nodes or pods. `selected` holds further fields of the request.

    If an item has no usage, its field `unknown` gives the reason.
    """
    request = usage_pb2.UsageRequest(resource=resource, **selected)
    try:
        return list((await usage_pb2_grpc.UsageStub(channel).List(request)).items)
    except grpc.aio.AioRpcError as error:
        raise grpcio.api_error(error) from None


async def test_usage_lasts_as_long_as_the_session_and_covers_only_own_pods(
    control: Control,
) -> None:
    for name in ("n1", "n2"):
        node = core.Node()
        node.metadata.name = name
        await control.create("nodes", node)
    own_uid, foreign_uid = (
        await _create_running_pod(control, "mine", "n1"),
        await _create_running_pod(control, "others", "n2"),
    )
    async with control.agent("n1") as stub, control.connection(control.server.admin()) as admin:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        [node1, node2] = await _list(admin, "nodes")
        assert node1.unknown == 'node "n1" has not reported its usage yet'
        assert node2.unknown == 'node "n2" is not connected'
        report = _usage_report(own_uid)
        report.usage.pods.add(uid=foreign_uid).amounts.cpu_micros = 1  # another node's pod
        await call.write(report)
        await until(lambda: control.sessions.get("n1").usage is not None)
        [node1, _] = await _list(admin, "nodes")
        assert (node1.name, node1.amounts.cpu_micros, node1.unknown) == ("n1", 900, "")
        [own_usage, other] = await _list(admin, "pods", namespace="default")
        assert (own_usage.name, own_usage.amounts.cpu_micros, own_usage.containers[0].name) == (
            "mine",
            500,
            "main",
        )
        assert not other.HasField("amounts")
        assert [used.name for used in await _list(admin, "pods", label_selector="app=mine")] == [
            "mine"
        ]
        await call.done_writing()
        await until(lambda: control.sessions.get("n1") is None)
        [own_usage, _] = await _list(admin, "pods")
        assert own_usage.unknown == 'node "n1" is not connected'


async def test_unauthorized_and_unsupported_requests_are_rejected(control: Control) -> None:
    async with control.connection(control.node_credentials("n1")) as node:
        with pytest.raises(ApiError, match=r'"pods" in API group "metrics.k8s.io"') as refused:
            await _list(node, "pods")
        assert refused.value.reason is Reason.FORBIDDEN
    async with control.connection(control.server.admin()) as admin:
        with pytest.raises(ApiError, match='not for "services"'):
            await _list(admin, "services")
