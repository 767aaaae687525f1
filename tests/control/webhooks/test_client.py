"""Tests for the webhook client, which reaches a Service's pods through their nodes' streams.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api
from holdfast.control.registry.admission.transport import WebhookCallError
from holdfast.control.webhooks.client import WebhookClient
from tests.support.registry import RegistryLab, registry_lab, service
from tests.support.webhook_pods import FakeAgent, expose_as_service
from tests.support.webhook_servers import Server, serving

BODY = b'{"apiVersion": "v1", "kind": "Review", "request": {"uid": "1"}}'


@pytest.fixture
async def env(tmp_path: Path) -> AsyncIterator[RegistryLab]:
    async with registry_lab(tmp_path / "data") as env:
        yield env


def client_config(server: Server, port: int = 443) -> Any:
    config = api.WebhookClientConfig(caBundle=server.ca_pem)
    config.service.namespace, config.service.name = "default", "hook"
    config.service.path, config.service.port = "/see", port
    return config


async def test_pods_are_called_through_their_node(env: RegistryLab) -> None:
    """Calls share one connection, whose certificate is for the DNS name of the Service."""
    async with AsyncExitStack() as stack:
        server = await stack.enter_async_context(
            serving(
                {"/see": lambda _: {"allowed": True, "warnings": ["x" * 200_000]}},
                "hook.default.svc",
            )
        )
        await expose_as_service(env, server.port)
        agent = FakeAgent()
        client = WebhookClient(env.cache, agent, random.Random(1))
        stack.callback(client.close)
        for _ in range(2):
            assert b'"allowed": true' in await client.call(client_config(server), BODY, 5)
        (ticket,) = agent.tickets  # A ticket is a request to the agent for one stream.
        assert (ticket.port_forward.pod, ticket.port_forward.port) == ("hook-1", server.port)
        # A call still succeeds if the pooled connection has been closed.
        for transport in server.connections:
            transport.close()
        assert await client.call(client_config(server), BODY, 5)
        assert len(agent.tickets) == 2


async def test_service_resolution_errors_are_reported(env: RegistryLab) -> None:
    client = WebhookClient(env.cache, FakeAgent(), random.Random(1))
    async with serving({}) as server:
        messages = []
        for _ in range(2):  # First without the Service, then with a Service that has no endpoints.
            for port in (443, 444):
                with pytest.raises(WebhookCallError) as excinfo:
                    await client.call(client_config(server, port), BODY, 5)
                messages.append(str(excinfo.value).partition('timeout=5s": ')[2])
            if env.get("services", "hook") is None:
                await env.create("services", service("hook", 443))
    assert messages == [
        'service "hook" not found',
        'service "hook" not found',
        'no endpoints available for service "hook"',
        'no service port 444 found for service "hook"',
    ]


async def test_http_error_from_the_webhook_is_reported(env: RegistryLab) -> None:
    async with serving({}) as server:
        config = api.WebhookClientConfig(
            caBundle=server.ca_pem, url=f"https://localhost:{server.port}/none"
        )
        client = WebhookClient(env.cache, FakeAgent(), random.Random(1))
        with pytest.raises(WebhookCallError, match="an error on the server"):
            await client.call(config, BODY, 5)
        client.close()
