"""Tests for watches over a WebSocket, at the deprecated `/watch/` paths and in other formats."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from aiohttp import ClientResponse, WSMsgType

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1 import meta_pb2
from holdfast.control.cache.hub import WAKES_MAX
from holdfast.control.offload import LARGE_BYTES
from holdfast.control.rest import bodies
from holdfast.control.rest.negotiation import PROTOBUF
from holdfast.control.rest.watch import INITIAL_END, PORTION_BYTES
from tests.kubernetes.rest.harness import gateway, over_http
from tests.support.registry import config_map

WATCH_LIST = (
    "/api/v1/namespaces/default/configmaps?watch=true&sendInitialEvents=true"
    "&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
)


async def test_websocket_watch_sends_one_event_per_message(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        for name in "ab":
            await cluster.create("configmaps", config_map(name))
        async with client.ws_connect("/api/v1/configmaps?watch=true", autoping=False) as socket:
            for name in "ab":
                assert (await socket.receive_json())["object"]["metadata"]["name"] == name
            await socket.ping()
            assert (await socket.receive()).type is WSMsgType.PONG
            await cluster.delete("configmaps", "a")
            assert (await socket.receive_json())["type"] == "DELETED"
        url = "/api/v1/pods?watch=true&timeoutSeconds=1"
        async with client.ws_connect(url, protocols=["base64.binary.k8s.io"]) as socket:
            assert socket.protocol == "base64.binary.k8s.io"
            assert (await socket.receive()).type is WSMsgType.CLOSE


async def test_many_watchers_get_the_same_events_in_their_own_format(tmp_path: Path) -> None:
    table = "application/json;as=Table;v=v1;g=meta.k8s.io"
    accepts = ["application/json"] * (2 * WAKES_MAX) + [table, "application/json"]
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        await cluster.create("configmaps", config_map("a"))
        url = "/api/v1/namespaces/default/configmaps?watch=true"
        watches = [await client.get(url, headers={"Accept": accept}) for accept in accepts]
        for name in "abc":
            if name != "a":
                await cluster.create("configmaps", config_map(name))
            for accept, watch in zip(accepts, watches, strict=True):
                sent = json.loads(await watch.content.readline())["object"]
                sent = sent["rows"][0]["object"] if accept == table else sent
                assert sent["metadata"]["name"] == name
        for watch in watches:
            watch.close()


async def test_deprecated_watch_paths(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        for name in "ab":
            await cluster.create("configmaps", config_map(name))
        for path, first in (
            ("configmaps", "a"),
            ("namespaces/default/configmaps/b", "b"),
            ("namespaces/kube-system", "kube-system"),
        ):
            async with client.get(f"/api/v1/watch/{path}") as response:
                event = json.loads(await response.content.readline())
            assert (event["type"], event["object"]["metadata"]["name"]) == ("ADDED", first)
        for path in ("watch?watch=1", "watch/watch/pods", "watch/nodes/a/status"):
            async with client.get(f"/api/v1/{path}") as response:
                assert response.status == 404
        async with client.delete("/api/v1/watch/namespaces/default/configmaps") as response:
            assert response.status == 404
        async with client.get("/") as response:
            assert {"/api", "/apis/apps/v1", "/version"} <= set((await response.json())["paths"])


@pytest.mark.parametrize("form", ["Table", "PartialObjectMetadata"])
async def test_a_bookmark_has_the_form_of_the_other_events(tmp_path: Path, form: str) -> None:
    accept = {"Accept": f"application/json;as={form};v=v1;g=meta.k8s.io"}
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        await cluster.create("configmaps", config_map("a"))
        async with client.get(WATCH_LIST, headers=accept) as response:
            added, bookmark = [json.loads(await response.content.readline()) for _ in range(2)]
    assert (added["type"], bookmark["type"]) == ("ADDED", "BOOKMARK")
    marker = bookmark["object"]
    assert added["object"]["kind"] == marker["kind"] == form
    if form == "Table":
        assert marker["columnDefinitions"] is None
        marker = marker["rows"][0]["object"]
    assert marker["metadata"]["annotations"] == {INITIAL_END: "true"}


async def _read_frame(response: ClientResponse, kind: str) -> tuple[str, bytes]:
    """Return the type of the next protobuf event, and the serialized message of its object."""
    length = int.from_bytes(await response.content.readexactly(4))
    event = meta_pb2.WatchEvent.FromString(await response.content.readexactly(length))
    message_type = meta_pb2.Status if kind == "Status" else core.ConfigMap
    return event.type, bodies.decode_body(
        event.object.raw, PROTOBUF, message_type, ("v1", kind)
    ).data


async def test_a_client_that_accepts_only_protobuf_gets_frames(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        await cluster.create("configmaps", config_map("a"))
        async with client.get(WATCH_LIST, headers={"Accept": PROTOBUF}) as response:
            assert response.headers["Content-Type"] == f"{PROTOBUF};stream=watch"
            type_, data = await _read_frame(response, "ConfigMap")
            assert (type_, core.ConfigMap.FromString(data).metadata.name) == ("ADDED", "a")
            type_, data = await _read_frame(response, "ConfigMap")
            assert type_ == "BOOKMARK"
            assert INITIAL_END in core.ConfigMap.FromString(data).metadata.annotations
        future = "/api/v1/configmaps?watch=true&resourceVersion=999999"
        async with client.get(future, headers={"Accept": PROTOBUF}) as response:
            type_, data = await _read_frame(response, "Status")
            assert (type_, meta_pb2.Status.FromString(data).status) == ("ERROR", "Failure")
        async with client.get(WATCH_LIST, headers={"Accept": f"{PROTOBUF},*/*"}) as response:
            assert response.content_type == "application/json"


@pytest.mark.parametrize("accept", ["application/json", PROTOBUF])
async def test_a_large_batch_arrives_whole_and_in_order(tmp_path: Path, accept: str) -> None:
    sizes = {f"m{n:02}": 2 * LARGE_BYTES if n == 7 else PORTION_BYTES // 8 for n in range(30)}
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        for name, size in sizes.items():
            await cluster.create("configmaps", config_map(name, key="x" * size))
        received = []
        async with client.get(
            WATCH_LIST, headers={"Accept": accept}, read_bufsize=1 << 20
        ) as watch:
            for _ in range(len(sizes) + 1):
                if accept == PROTOBUF:
                    sent = core.ConfigMap.FromString((await _read_frame(watch, "ConfigMap"))[1])
                else:
                    tree = json.loads(await watch.content.readline())["object"]
                    sent = codec.from_json(core.ConfigMap, tree)[0]
                received.append((sent.metadata.name, len(sent.data.get("key", ""))))
        assert received[:-1] == list(sizes.items())
        assert INITIAL_END in sent.metadata.annotations


async def test_an_invalid_timeout_is_rejected_except_in_a_watch(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, _), over_http(rest) as client:
        for url, status in (
            ("/version?timeout=soon", 400),
            ("/api/v1/pods?timeout=5", 400),
            ("/api/v1/pods?timeout=3m", 200),
            ("/api/v1/pods?timeout=", 200),
            ("/api/v1/pods?timeout=soon&watch=true", 200),
        ):
            async with client.get(url) as response:
                assert response.status == status, url


async def test_metadata_is_served_as_protobuf(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        await cluster.create("configmaps", config_map("a"))
        for path, message_type in (
            ("/a", meta_pb2.PartialObjectMetadata),
            ("", meta_pb2.PartialObjectMetadataList),
        ):
            kind = message_type.__name__
            accept = {"Accept": f"{PROTOBUF};as={kind};v=v1;g=meta.k8s.io,application/json"}
            url = f"/api/v1/namespaces/default/configmaps{path}"
            async with client.get(url, headers=accept) as response:
                names = ("meta.k8s.io/v1", kind)
                body = bodies.decode_body(await response.read(), PROTOBUF, message_type, names)
            assert 'name: "a"' in str(message_type.FromString(body.data))
