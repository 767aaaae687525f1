"""Tests for CRD conversion webhooks, using a real webhook over HTTPS.

`Setting.env` is the test cluster: a registry (the API server's write path) on a real store and
cache.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from holdfast.control.rest.handler import ApiServerHandler
from tests.kubernetes.rest import exchanges
from tests.kubernetes.rest.harness import answer_of, gateway, over_http
from tests.support.crds import tree_of
from tests.support.custom_resources import WIDGETS, define
from tests.support.registry import RegistryLab
from tests.support.webhook_servers import Server, serving

Tree = dict[str, Any]
BASE = "/apis/example.com/{}/namespaces/default/widgets"
SIZE = {"type": "integer", "maximum": 9}
V1_SCHEMA = {
    "type": "object",
    "properties": {"spec": {"type": "object", "properties": {"size": SIZE}}},
}
V2_SCHEMA = {
    "type": "object",
    "properties": {
        "spec": {
            "type": "object",
            "properties": {
                "box": {
                    "type": "object",
                    "properties": {"size": {"type": "integer"}, "unit": {"type": "string"}},
                }
            },
        }
    },
}


def convert(request: Tree) -> Tree:
    """Convert between v1, which has spec.size, and v2, which has spec.box.size."""
    converted = []
    for tree in request["objects"]:
        spec = tree.get("spec") or {}
        # Server-side apply also converts partial objects.
        if not spec.get("box", spec).get("size"):
            spec = {}
        elif request["desiredAPIVersion"] == "example.com/v2":
            spec = {"box": {"size": spec["size"], "unit": "m"}}
        else:
            spec = {"size": spec["box"]["size"]}
        converted.append({**tree, "apiVersion": request["desiredAPIVersion"], "spec": spec})
    return {"result": {"status": "Success"}, "convertedObjects": converted}


class Setting(NamedTuple):
    """The test cluster `env` with a two-version CRD, and the CRD's conversion webhook `server`.

    `gateway` is the cluster's REST handler. `ask` sends it a request in the one-line notation of
    tests/kubernetes/rest/exchanges.py, and returns the decoded response.
    """

    env: RegistryLab
    server: Server
    ask: Any
    gateway: ApiServerHandler


@pytest.fixture
async def setting(tmp_path: Path) -> AsyncIterator[Setting]:
    async with (
        serving({"/convert": convert}) as server,
        gateway(tmp_path / "data", calls_webhooks=True) as pair,
    ):
        rest, cluster = pair
        await define(cluster, definition(server, stored="v1"))

        async def send(line: str) -> Any:
            response = await answer_of(rest, exchanges.request(line, {}))
            if "watch=1" in line:
                return [json.loads(event) for event in response.body.splitlines()]
            return json.loads(response.body)

        yield Setting(cluster, server, send, rest)
        cluster.close()


def definition(server: Server, *, stored: str) -> Tree:
    """Return the CRD. `server` is its conversion webhook and `stored` its storage version."""
    tree = tree_of(V1_SCHEMA)
    (first,) = tree["spec"]["versions"]
    versions = [("v1", V1_SCHEMA), ("v2", V2_SCHEMA)]
    tree["spec"]["versions"] = [
        {**first, "name": name, "storage": name == stored, "schema": {"openAPIV3Schema": schema}}
        for name, schema in versions
    ]
    tree["spec"]["versions"][1]["selectableFields"] = [{"jsonPath": ".spec.box.size"}]
    webhook = {"clientConfig": server.client("/convert"), "conversionReviewVersions": ["v1"]}
    tree["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    return tree


async def test_both_versions_show_the_same_objects(setting: Setting) -> None:
    send, (v1, v2) = setting.ask, map(BASE.format, ("v1", "v2"))
    created = await send(f"POST {v2} {{metadata: {{name: a}}, spec: {{box: {{size: 3}}}}}}")
    assert created["apiVersion"] == "example.com/v2"
    assert created["spec"] == {"box": {"size": 3, "unit": "m"}}
    await send(f"POST {v1} {{metadata: {{name: b}}, spec: {{size: 4}}}}")
    assert (await send(f"GET {v1}/a"))["spec"] == {"size": 3}
    listing = await send(f"GET {v2}")
    assert [item["spec"]["box"]["size"] for item in listing["items"]] == [3, 4]
    patched = await send(f"PATCH {v2}/a @merge {{spec: {{box: {{size: 5}}}}}}")
    assert patched["spec"]["box"]["size"] == 5
    events = await send(f"GET {v2}?watch=1&resourceVersion=0")
    assert [event["object"]["spec"]["box"]["size"] for event in events] == [5, 4]
    assert setting.env.get(WIDGETS, "a").version == "v1"
    request_count = len(setting.server.requests)
    await send(f"GET {v2}")
    assert len(setting.server.requests) == request_count  # Nothing changed, so no new calls.


async def test_object_is_validated_against_the_request_version(setting: Setting) -> None:
    v1, v2 = map(BASE.format, ("v1", "v2"))
    refused = await setting.ask(f"POST {v2} {{metadata: {{name: a}}, spec: {{box: {{size: x}}}}}}")
    assert "spec.box.size" in refused["message"]
    refused = await setting.ask(f"POST {v1} {{metadata: {{name: a}}, spec: {{size: 10}}}}")
    assert "should be less than or equal to 9" in refused["message"]


async def test_objects_in_an_old_storage_version_are_converted_on_write(setting: Setting) -> None:
    cluster, send, v2 = setting.env, setting.ask, BASE.format("v2")
    await send(f"POST {BASE.format('v1')} {{metadata: {{name: a}}, spec: {{size: 4}}}}")
    path = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{WIDGETS}"
    changed = {"spec": definition(setting.server, stored="v2")["spec"]}
    await send(f"PATCH {path} @merge {json.dumps(changed)}")
    assert (await send(f"GET {v2}/a"))["spec"] == {"box": {"size": 4, "unit": "m"}}
    labelled = await send(f"PATCH {v2}/a @merge {{metadata: {{labels: {{a: b}}}}}}")
    assert labelled["spec"] == {"box": {"size": 4, "unit": "m"}}
    assert cluster.get(WIDGETS, "a").version == "v2"
    assert (await send(f"GET {BASE.format('v1')}/a"))["spec"] == {"size": 4}


async def test_webhook_that_supports_only_v1beta1_reviews(setting: Setting) -> None:
    path = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{WIDGETS}"
    older = "{spec: {conversion: {webhook: {conversionReviewVersions: [v1beta1]}}}}"
    await setting.ask(f"PATCH {path} @merge {older}")
    await setting.ask(f"POST {BASE.format('v1')} {{metadata: {{name: a}}, spec: {{size: 4}}}}")
    assert (await setting.ask(f"GET {BASE.format('v2')}/a"))["spec"]["box"]["size"] == 4
    assert setting.server.versions == {"apiextensions.k8s.io/v1beta1"}


async def test_webhook_failure_is_reported(setting: Setting) -> None:
    send, (v1, v2) = setting.ask, map(BASE.format, ("v1", "v2"))
    await send(f"POST {v1} {{metadata: {{name: a}}, spec: {{size: 4}}}}")
    setting.server.answers["/convert"] = lambda _: {"result": {"status": "Failed", "message": "no"}}
    refused = await send(f"GET {v2}/a")
    assert refused["code"] == 500
    message = "conversion webhook for example.com/v1, Kind=Widget failed: no"
    assert refused["message"] == message
    assert (await send(f"GET {v1}/a"))["spec"] == {"size": 4}
    refused = await send(
        f"PATCH {v2}/a?fieldManager=me @apply {{apiVersion: example.com/v2, kind: Widget}}"
    )
    assert refused["message"] == message


async def apply_size(setting: Setting, manager: str, version: str, size: int | None) -> Any:
    """Apply a manifest as `manager`, and return the resulting size or the error message.

    If `size` is None, the manifest has no spec.
    """
    tree: Tree = {"apiVersion": f"example.com/{version}", "kind": "Widget"}
    tree["metadata"] = {"name": "a", "labels": {"a": "b"}}
    if size is not None:
        tree["spec"] = {"size": size} if version == "v1" else {"box": {"size": size}}
    path = f"{BASE.format(version)}/a?fieldManager={manager}"
    response = await setting.ask(f"PATCH {path} @apply {json.dumps(tree)}")
    if response["kind"] == "Status":
        return response["message"]
    assert response["apiVersion"] == tree["apiVersion"]
    assert response["metadata"]["labels"] == {"a": "b"}
    return (await setting.ask(f"GET {BASE.format('v1')}/a")).get("spec", {}).get("size")


@pytest.mark.parametrize(("one", "other"), [("v1", "v2"), ("v2", "v1")])
async def test_field_ownership_is_tracked_across_versions(
    setting: Setting, one: str, other: str
) -> None:
    assert await apply_size(setting, "me", one, 3) == 3
    revision = setting.env.cache.revision
    assert await apply_size(setting, "me", one, 3) == 3
    assert setting.env.cache.revision == revision
    assert 'conflict with "me"' in await apply_size(setting, "you", other, 4)
    assert await apply_size(setting, "you&force=true", other, 4) == 4
    assert await apply_size(setting, "you", other, 5) == 5
    assert await apply_size(setting, "me", one, 5) == 5
    assert await apply_size(setting, "you", other, None) == 5  # Still co-owned by "me".
    assert await apply_size(setting, "me", other, 5) == 5  # "me" switches to the other version.
    assert await apply_size(setting, "me", one, None) is None


async def test_concurrent_applies_all_succeed(setting: Setting) -> None:
    sizes = await asyncio.gather(*(apply_size(setting, name, "v2", 3) for name in "abcd"))
    assert sizes == [3] * 4
    owners = setting.env.get(WIDGETS, "a").metadata.managedFields
    assert {owner.manager for owner in owners} == set("abcd")


async def test_field_selectors_use_the_requested_version(setting: Setting) -> None:
    send, (v1, v2) = setting.ask, map(BASE.format, ("v1", "v2"))
    for name, size in zip("abcd", (3, 4, 4, 3), strict=True):
        await send(f"POST {v1} {{metadata: {{name: {name}}}, spec: {{size: {size}}}}}")
    size_3_url = f"{v2}?fieldSelector=spec.box.size=3"

    def names(listing: Tree) -> str:
        return "".join(item["metadata"]["name"] for item in listing["items"])

    async def first_two_events(revision: str) -> list[str]:
        watch = f"{size_3_url}&watch=1&resourceVersion={revision}"
        async with over_http(setting.gateway) as client, client.get(watch) as response:
            watch_events = [json.loads(await response.content.readline()) for _ in range(2)]
        return [f"{event['type']} {event['object']['metadata']['name']}" for event in watch_events]

    first = await send(f"GET {size_3_url}&limit=1")
    second = await send(f"GET {size_3_url}&limit=1&continue={first['metadata']['continue']}")
    assert (names(first), names(second)) == ("a", "d")
    assert await first_two_events("0") == ["ADDED a", "ADDED d"]
    for name, size in (("a", 5), ("c", 5), ("b", 3)):
        await send(f"PATCH {v1}/{name} @merge {{spec: {{size: {size}}}}}")
    assert await first_two_events(first["metadata"]["resourceVersion"]) == ["DELETED a", "ADDED b"]
    await send(f"DELETE {size_3_url},metadata.name!=d")
    assert names(await send(f"GET {v1}")) == "acd"
    assert (await send(f"GET {v1}?fieldSelector=spec.box.size=3"))["code"] == 400
