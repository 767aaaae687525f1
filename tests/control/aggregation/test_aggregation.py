"""Tests for API aggregation, from the registration of an APIService to its removal.

Requests go through the REST gateway and a fake node agent to a real extension API server.

That server is `Shop`, which serves the made-up resource "carts" behind the Service "hook".
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp
import pytest
from yarl import URL

from holdfast.api.objects.conditions import condition
from holdfast.api.objects.rules.apiservices import RESOURCE
from holdfast.control import apiservice_status
from holdfast.control.aggregation.autoregister import AutoRegisterController
from holdfast.control.aggregation.reconciler import ApiServiceReconciler
from holdfast.control.controllers.ca_publisher import EXTENSIONS, AuthenticationTrustController
from holdfast.control.controllers.crd import CrdController
from holdfast.control.controllers.namespace import NamespaceController
from holdfast.control.rest.aggregated.proxy import WAITING_MAX
from holdfast.control.taskgroup import run_together
from tests.control.aggregation.shop import CARTS, NAME, ROOT, Shop, registration, tls
from tests.kubernetes.rest.harness import gateway_of, over_http
from tests.support.controller_runner import running
from tests.support.registry import RegistryLab, namespace, registry_lab
from tests.support.webhook_pods import FakeAgent, expose_as_service
from tests.support.webhook_servers import listening

API_SERVICES_PATH = "/apis/apiregistration.k8s.io/v1/apiservices"
"""The URL path of the APIService collection."""
AGGREGATED_DISCOVERY = {
    "Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
}
"""The header that requests aggregated discovery."""
JANE = {"Authorization": "Bearer jane"}


async def until(cluster: RegistryLab, predicate: Callable[[], Any]) -> None:
    """Advance the test clock until the predicate is true."""
    async with asyncio.timeout(30):
        while not predicate():
            cluster.now += 0.1
            await asyncio.sleep(0.01)


@dataclass
class Scene:
    """A cluster with an HTTP client of its API, and the extension API server `shop`."""

    env: RegistryLab
    client: aiohttp.ClientSession
    shop: Shop

    async def request(
        self, path: str | URL, method: str = "GET", status: int = 200, **kwargs: Any
    ) -> Any:
        async with self.client.request(method, path, allow_redirects=False, **kwargs) as response:
            assert response.status == status, await response.text()
            return await response.json() if "json" in response.content_type else None

    async def register(self, reason: str = "Passed", **spec: Any) -> str:
        """Create the APIService, wait until it reports `reason`, and return the message."""
        await self.request(API_SERVICES_PATH, "POST", 201, json=registration(**spec))
        return await self.wait_for_reason(reason)

    async def wait_for_reason(self, reason: str) -> str:
        """Wait until the APIService's Available condition has `reason`, and return its message."""

        def available() -> Any:
            return condition(self.env.get(RESOURCE, NAME, "").status.conditions, "Available")

        await until(self.env, lambda: available() and available().reason == reason)
        return str(available().message)

    async def remove_endpoints(self) -> None:
        await self.env.delete("endpointslices.discovery.k8s.io", "hook-1")
        await self.wait_for_reason("MissingEndpoints")

    async def grant_jane(self, *resources: str) -> None:
        prefix, meta = "/apis/rbac.authorization.k8s.io/v1/namespaces/default", {"name": "jane"}
        rule = {"apiGroups": ["shop.example"], "resources": resources, "verbs": ["get", "create"]}
        await self.request(f"{prefix}/roles", "POST", 201, json={"metadata": meta, "rules": [rule]})
        binding = {"roleRef": {"kind": "Role", **meta}, "subjects": [{"kind": "User", **meta}]}
        await self.request(
            f"{prefix}/rolebindings", "POST", 201, json={"metadata": meta, **binding}
        )

    async def delete_team_namespace(self) -> None:
        """Create the namespace "team", and start its deletion."""
        await self.env.create("namespaces", namespace("team"))
        await self.env.delete("namespaces", "team", "")

    async def wait_for_deletion(self, resource: str, name: str) -> None:
        await until(self.env, lambda: self.env.get(resource, name, "") is None)


@pytest.fixture
async def scene(tmp_path: Path) -> AsyncIterator[Scene]:
    """Yield a running cluster and extension API server. The APIService is not registered yet."""
    async with contextlib.AsyncExitStack() as stack:
        enter, shop = stack.enter_async_context, Shop()
        cluster = await enter(registry_lab(tmp_path, now=time.time()))
        gateway, catalog = stack.enter_context(gateway_of(cluster, tmp_path, FakeAgent()))
        trust = AuthenticationTrustController(catalog.backends.front.authentication_config)
        await enter(
            running(
                cluster, [AutoRegisterController(), CrdController(), NamespaceController(), trust]
            )
        )
        key = ("configmaps", EXTENSIONS.name, EXTENSIONS.namespace)
        await until(cluster, lambda: cluster.get(*key) and cluster.cache.count(RESOURCE))
        front_proxy = cluster.get(*key).data.get("requestheader-client-ca-file")
        await expose_as_service(cluster, await enter(listening(shop.handle, tls(front_proxy))))
        reconciler = ApiServiceReconciler(cluster.cache, cluster.registry, catalog, time.time, 0)
        work = asyncio.create_task(run_together(catalog.run(), reconciler.run()))
        stack.push_async_callback(asyncio.gather, work, return_exceptions=True)
        stack.callback(work.cancel)
        yield Scene(cluster, await enter(over_http(gateway)), shop)
        assert not work.done()


async def test_built_in_apis_are_registered(scene: Scene) -> None:
    groups = (await scene.request("/apis"))["groups"]
    wanted = {
        f"{version['version']}.{group['name']}" for group in groups for version in group["versions"]
    }
    assert {
        entry["metadata"]["name"] for entry in (await scene.request(API_SERVICES_PATH))["items"]
    } == {
        *wanted,
        "v1.",
    }
    for name in ("v1beta1.metrics.k8s.io", "v1.apps"):
        await scene.request(f"{API_SERVICES_PATH}/{name}", "DELETE")
    await until(scene.env, lambda: scene.env.get(RESOURCE, "v1.apps", ""))
    assert not apiservice_status.unavailable_reason(scene.env.get(RESOURCE, "v1.apps", ""))
    await until(scene.env, lambda: scene.env.get(RESOURCE, "v1beta1.metrics.k8s.io", ""))


async def test_crd_apis_are_registered_while_the_crd_exists(scene: Scene) -> None:
    path, name = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "carts.shop.example"
    schema = {"openAPIV3Schema": {"type": "object"}}
    spec = {
        "group": "shop.example",
        "scope": "Cluster",
        "names": {"plural": "carts", "kind": "Cart"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    await scene.request(path, "POST", 201, json={"metadata": {"name": name}, "spec": spec})
    await until(scene.env, lambda: scene.env.get(RESOURCE, NAME, ""))
    await scene.request(f"{path}/{name}", "DELETE")
    await scene.wait_for_deletion(RESOURCE, NAME)


async def test_invalid_api_services_are_rejected(scene: Scene) -> None:
    for spec, fields in (
        ({"version": "1"}, {"metadata.name", "spec.version"}),
        ({"group": "apps"}, {"metadata.name", "spec.service"}),
        ({"versionPriority": 1001}, {"spec.versionPriority"}),
        ({"groupPriorityMinimum": 0}, {"spec.groupPriorityMinimum"}),
        ({"insecureSkipTLSVerify": True}, {"spec.insecureSkipTLSVerify"}),
        ({"service": None}, {"spec.caBundle"}),
        ({"service": {"name": "a", "port": 0}}, {"spec.service.namespace", "spec.service.port"}),
    ):
        status = await scene.request(API_SERVICES_PATH, "POST", 422, json=registration(**spec))
        assert {cause["field"] for cause in status["details"]["causes"]} == fields
    item = await scene.request(f"{API_SERVICES_PATH}/v1.apps")
    item["status"]["conditions"][0]["status"] = "Maybe"
    await scene.request(f"{API_SERVICES_PATH}/v1.apps/status", "PUT", 422, json=item)


async def test_server_receives_only_the_authenticated_identity(scene: Scene) -> None:
    await scene.register()
    path = f"{ROOT}/namespaces/default/carts"
    await scene.request(path, "POST", 403, headers=JANE)
    await scene.grant_jane("carts", "jobs.batch/rate")
    forged = {"X-Remote-User": "a", "x-remote-GROUP": "b", "X_Remote_Extra_c": "d"}
    echoed = await scene.request(f"{path}?dryRun=All", "POST", headers=JANE | forged, data="cart")
    assert (echoed["target"], echoed["body"]) == (f"{path}?dryRun=All", "cart")
    assert [
        header for header in echoed["headers"] if "remote" in header.lower() or "Bearer" in header
    ] == [
        "X-Remote-User: jane",
        "X-Remote-Group: system:authenticated",
    ]
    await scene.request(f"{ROOT}/namespaces/default/jobs.batch/a/rate", headers=JANE)
    for other in (path, f"{path}/a/status", f"{ROOT}/namespaces/team/carts/a"):
        await scene.request(other, status=403, headers=JANE)
    for encoded_slashes in ("a%2f..%2f..%2ftills", "a%2f%2fb"):
        await scene.request(URL(f"{path}/{encoded_slashes}", encoded=True), status=400)
    assert "redirect" in (await scene.request(f"{path}/moved", status=503))["message"]


async def test_a_watch_begins_before_its_first_event(scene: Scene) -> None:
    await scene.register(caBundle=None, insecureSkipTLSVerify=True)
    async with scene.client.get(f"{ROOT}/carts?watch=1") as response:
        for event in (b"one\n", b"two\n", b""):
            scene.shop.events.put_nowait(event)
            assert await response.content.readline() == event


async def test_discovery_and_schemas_follow_the_server(scene: Scene) -> None:
    before = (await scene.request("/openapi/v3"))["paths"]
    await scene.register()
    assert (await scene.request("/apis"))["groups"][0][
        "name"
    ] == "shop.example"  # sorted by priority
    assert (await scene.request("/apis/shop.example"))["preferredVersion"]["version"] == "v1"
    assert (await scene.request(ROOT, headers=JANE))["resources"] == [CARTS]
    (version,) = (await scene.request("/apis", headers=AGGREGATED_DISCOVERY))["items"][0][
        "versions"
    ]
    assert (version["freshness"], version["resources"][0]["resource"]) == ("Current", "carts")
    index = (await scene.request("/openapi/v3"))["paths"]
    address = index.pop(ROOT[1:])["serverRelativeURL"]
    assert (await scene.request(address))["target"] == f"/openapi/v3{ROOT}?hash=AB"
    assert index == before
    await scene.remove_endpoints()
    (version,) = (await scene.request("/apis", headers=AGGREGATED_DISCOVERY))["items"][0][
        "versions"
    ]
    assert version["freshness"] == "Stale"
    assert (await scene.request("/openapi/v3"))["paths"] == before
    async with scene.client.get(ROOT) as response:
        assert (response.status, response.headers.get("Retry-After")) == (503, None)
    await scene.request(f"{API_SERVICES_PATH}/{NAME}", "DELETE")
    await scene.request(ROOT, status=404)


async def test_unavailable_api_service_reports_the_reason(scene: Scene) -> None:
    scene.shop.resources = [{**CARTS, "verbs": "all"}]
    for spec, reason, message in (
        ({"service": {"namespace": "a", "name": "b"}}, "ServiceNotFound", '"b" not found'),
        ({"port": 444}, "ServicePortError", "no service port 444"),
        ({"caBundle": None}, "FailedDiscoveryCheck", "failed to verify certificate"),
        ({"caBundle": "AAAA"}, "FailedDiscoveryCheck", "unable to load root certificates"),
        ({}, "FailedDiscoveryCheck", '"verbs" of the response has the wrong type'),
    ):
        assert message in await scene.register(reason, **spec)
        assert message in (await scene.request(f"{ROOT}/carts", status=503))["message"]
        await scene.request(f"{API_SERVICES_PATH}/{NAME}", "DELETE")


async def test_a_hanging_server_blocks_only_its_own_requests(scene: Scene) -> None:
    await scene.register()
    await scene.grant_jane("carts")
    path = f"{ROOT}/namespaces/default/carts"
    waiting = asyncio.gather(
        *(scene.request(f"{path}/hangs", headers=JANE) for _ in range(WAITING_MAX))
    )
    resume_events = [await scene.shop.hanging.get() for _ in range(WAITING_MAX)]
    await scene.request(f"{path}/a", status=429, headers=JANE)
    await scene.request("/apis", headers=JANE | AGGREGATED_DISCOVERY)
    for resume in resume_events:
        resume.set()
    await waiting
    await scene.request(f"{path}/a", headers=JANE)


async def test_aggregated_objects_are_deleted_with_their_namespace(scene: Scene) -> None:
    await scene.register()
    cart_path = f"{ROOT}/namespaces/default/carts/a"
    scene.shop.carts = {
        cart_path,
        f"{ROOT}/namespaces/team/carts/a",
        f"{ROOT}/namespaces/team/carts/b",
    }
    await scene.delete_team_namespace()
    await scene.wait_for_deletion("namespaces", "team")
    assert scene.shop.carts == {cart_path}


async def test_terminating_namespace_names_the_server_that_it_waits_for(scene: Scene) -> None:
    await scene.register()
    await scene.remove_endpoints()
    await scene.delete_team_namespace()
    await until(scene.env, lambda: NAME in str(scene.env.get("namespaces", "team", "").status))
    await scene.request(f"{ROOT}/namespaces/team/carts", "POST", 403)
    await scene.request(f"{API_SERVICES_PATH}/{NAME}", "DELETE")
    await scene.wait_for_deletion("namespaces", "team")


async def test_no_namespace_waits_for_a_server_that_stores_nothing(scene: Scene) -> None:
    scene.shop.resources = [{**CARTS, "verbs": ["get", "list"]}]
    await scene.register()
    await scene.remove_endpoints()
    await scene.delete_team_namespace()
    await scene.wait_for_deletion("namespaces", "team")
