"""Tests for when the access monitor checks a request, and for what counts as a revocation."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, for_gateway, for_node
from holdfast.api.objects.rbac_subjects import BINDINGS, ROLES
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.api.tls import keys
from holdfast.control.access import Authenticator, RequestCredentials
from holdfast.control.access.ca import open_ca
from holdfast.control.access.long_running import AccessMonitor, authorize_continuously
from holdfast.control.access.revocations import Revocations
from holdfast.control.access.service_accounts import ISSUER, BoundObject, ServiceAccountTokens
from tests.kubernetes.rest.harness import gateway_of, over_http
from tests.support.registry import RegistryLab, config_map, pod, registry_lab
from tests.support.webhook_pods import FakeAgent, expose_as_service
from tests.support.webhook_servers import listening


class MonitoredCluster:
    def __init__(self, env: RegistryLab, path: Path) -> None:
        self.env, self.monitor = env, AccessMonitor(env.cache)
        clock, rng = lambda: env.now, random.Random(1)
        self.ca = open_ca(path, clock, rng)
        self.revocations = Revocations(env.engine, env.cache)
        self.accounts = ServiceAccountTokens(env.engine, env.cache, clock, rng)
        self.authenticator = Authenticator(
            self.ca.certificate, self.revocations, clock, self.accounts, env.cache
        )

    def certificate(self, identity: Identity) -> RequestCredentials:
        return RequestCredentials(self.ca.issue_client(identity, keys.new().public_key(), 600))

    async def open(self, credentials: RequestCredentials) -> asyncio.Future[ApiError]:
        """Begin a request, and return the error that will end it."""
        ended = asyncio.Future[ApiError]()
        self.monitor.open(ended.set_result)
        await self.authenticator.authenticate(credentials)
        return ended

    async def settle(self) -> None:
        """Wait until the monitor has finished a round that begins now."""
        for _ in range(2):
            checked = asyncio.Event()
            self.monitor.open(pytest.fail).require("mark", lambda _, event=checked: event.set())
            await checked.wait()

    async def grant(self, *resources: str) -> rbac.Role:
        metadata = {"name": "ann", "namespace": "default"}
        rule = {"verbs": ["*"], "apiGroups": [""], "resources": resources}
        await self.env.create(ROLES, role := rbac.Role(metadata=metadata, rules=[rule]))
        reference, subject = {"kind": "Role", "name": "ann"}, {"kind": "User", "name": "ann"}
        await self.env.create(
            BINDINGS, rbac.RoleBinding(metadata=metadata, roleRef=reference, subjects=[subject])
        )
        return role


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[MonitoredCluster]:
    async with registry_lab(tmp_path / "data") as env:
        instance = MonitoredCluster(env, tmp_path)
        task = asyncio.create_task(instance.monitor.run())
        yield instance
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_write_checks_only_the_requests_that_depend_on_it(
    cluster: MonitoredCluster,
) -> None:
    env, checked, ended = cluster.env, [], []
    credentials = [cluster.certificate(for_node(f"n{number}")) for number in range(50)]
    for number in range(5000):
        request = cluster.monitor.open(ended.append)
        node = await cluster.authenticator.authenticate(credentials[number % 50])
        own = {"spec.nodeName": node.node}
        authorize_continuously(node, "watch", "pods", fields_required=own, view=env.cache)
        request.require("count", lambda _: checked.append(None))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    assert 0 < len(checked) < 5000, "the monitor yields the event loop"
    await cluster.settle()
    await cluster.grant("pods")
    await env.delete(BINDINGS, "ann")
    await env.create("pods", pod("web", "n1"))
    await env.create("configmaps", config_map())
    await cluster.revocations.revoke(for_node("n7").name, env.now, bytes(16))
    await cluster.settle()
    assert (len(checked), len(ended)) == (5000, 100)


async def test_an_expired_certificate_can_still_be_revoked(cluster: MonitoredCluster) -> None:
    ended = await cluster.open(cluster.certificate(for_gateway("n1")))
    cluster.env.now += 3600
    await cluster.settle()
    assert not ended.done()
    await cluster.revocations.revoke(for_node("n1").name, cluster.env.now, bytes(16))
    assert (await ended).reason is Reason.UNAUTHORIZED


async def test_a_token_ends_with_a_pod_that_stays_terminating(cluster: MonitoredCluster) -> None:
    env = cluster.env
    account = await env.create(
        "serviceaccounts", core.ServiceAccount(metadata={"name": "ann", "namespace": "default"})
    )
    bound = BoundObject("Pod", (await env.create("pods", pod("web", "n1"))).message, None)
    token, _ = await cluster.accounts.issue(account.message, (ISSUER,), 600, bound)
    ended = await cluster.open(RequestCredentials(None, f"Bearer {token}"))
    env.now += 3600
    await env.delete("pods", "web")
    await cluster.settle()
    assert not ended.done(), "neither the expiry nor the grace period ends it"
    env.now += 3600
    assert "its pod was deleted" in (await ended).message


async def test_a_node_watches_a_secret_only_while_its_pod_exists(cluster: MonitoredCluster) -> None:
    env, web, node = cluster.env, pod("web", "n1"), for_node("n1")
    web.spec.imagePullSecrets.add(name="key")
    await env.create("pods", web)
    ended = await cluster.open(cluster.certificate(node))
    authorize_continuously(
        node, "watch", "secrets", namespace="default", name="key", view=env.cache
    )
    await cluster.settle()
    assert not ended.done()
    await env.delete("pods", "web", grace_period_s=0)
    assert (await ended).reason is Reason.FORBIDDEN


async def test_a_proxied_response_ends_when_a_role_narrows(
    cluster: MonitoredCluster, tmp_path: Path
) -> None:
    finished = asyncio.Event()

    async def endless(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"first\n")
        await finished.wait()
        return response

    role = await cluster.grant("pods/portforward", "services/proxy")
    url = "/api/v1/namespaces/default/services/hook:443/proxy/"
    with gateway_of(cluster.env, tmp_path, FakeAgent()) as (rest, _):
        async with listening(endless, None) as port, over_http(rest, cluster.monitor) as client:
            await expose_as_service(cluster.env, port)
            async with client.get(url, headers={"Authorization": "Bearer ann"}) as response:
                assert await response.content.readline() == b"first\n"
                role.rules[0].resources.remove("services/proxy")
                await cluster.env.update(ROLES, role)
                with pytest.raises(aiohttp.ClientPayloadError):
                    await response.read()
            finished.set()
