"""Tests for the startup and shutdown of a control node."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from pathlib import Path

import pytest
from grpc_health.v1 import health_pb2

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.control.cluster.manager import ControlManager
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.control.manager import Component
from holdfast.control.rpc.server import ListenError
from tests.support.ports import free_port

RELEASED_SERVICES = """
Resources Cluster Access Dashboard Sessions Pods Images NodeMetrics KubeletRelay LogSearch Usage
UsageHistory Planning ChangeHistory Overview Policies Gateways GatewayTraffic Routes Traces
Federation Backups
"""
NOTICES = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: notices.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Notice, plural: notices}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


async def test_a_failed_start_stops_the_grpc_server(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as busy_socket:
        config = ControlConfig(tmp_path, port=free_port(), rest_port=busy_socket.getsockname()[1])
        with pytest.raises(ListenError, match=str(config.rest_port)):
            async with contextlib.AsyncExitStack() as shutdown:
                await ControlNode(config, shutdown).start()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", config.port)


async def test_all_released_services_are_listed_as_serving(tmp_path: Path) -> None:
    file = tmp_path / "kubeconfig"
    config = ControlConfig(tmp_path, port=free_port(), rest_port=free_port(), kubeconfig=file)
    async with contextlib.AsyncExitStack() as stack:
        await ControlNode(config, stack).start()
        client = await stack.enter_async_context(Client.connect(kubeconfig.load((file,))))
        check = client.channel.unary_unary(
            "/grpc.health.v1.Health/Check",
            health_pb2.HealthCheckRequest.SerializeToString,
            health_pb2.HealthCheckResponse.FromString,
        )
        for service in RELEASED_SERVICES.split():
            name = f"holdfast.api.rpc.v1.{service}"
            reply = await check(health_pb2.HealthCheckRequest(service=name))
            assert reply.status == reply.SERVING


async def test_a_feature_adds_its_crds_and_components_in_order(tmp_path: Path) -> None:
    (tmp_path / "crd.yaml").write_text(NOTICES)
    steps = []

    class ExtendedNode(ControlNode):
        def _build_manager(self) -> ControlManager:
            manager = super()._build_manager()
            hooks = manager.hooks

            def record(step: str) -> None:
                steps.append((step, manager.term is not None))

            async def run(step: str) -> None:
                record(step)
                await asyncio.Event().wait()

            manager.add_crds("example.com", tmp_path)
            hooks.before_handover.append(lambda: record("handover"))
            hooks.leader_components["late"] = lambda _: run("late")
            hooks.before_controllers["early"] = lambda *_: run("early")
            hooks.components.append(
                Component("all", start=lambda: record("start"), stop=lambda: record("stop"))
            )
            return manager

    config = ControlConfig(tmp_path / "control", port=free_port(), rest_port=free_port())
    async with contextlib.AsyncExitStack() as stack:
        node = ExtendedNode(config, stack)
        await node.start()
        assert node.cache.get(CRD_RESOURCE, "", "notices.example.com")
    assert [step for step, _ in steps] == ["start", "early", "late", "handover", "stop"]
    assert [step for step, has_controllers in steps if has_controllers] == ["late", "handover"]
