"""Test that long lists are streamed whole in every format, and that pages end by size."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from holdfast.api.codec import protowire
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1 import meta_pb2
from holdfast.control.rest import lists
from holdfast.control.rest.negotiation import PROTOBUF
from tests.kubernetes.rest.harness import gateway, over_http
from tests.support.registry import config_map

MAPS = "/api/v1/namespaces/default/configmaps"


async def fill(cluster, *sizes: int) -> list[str]:
    names = [f"map-{number:02}" for number in range(len(sizes))]
    for name, size in zip(names, sizes, strict=True):
        message = config_map(name)
        message.data["value"] = "x" * size
        await cluster.create("configmaps", message)
    return names


@pytest.mark.parametrize("encoding", ["gzip", "identity"])
@pytest.mark.parametrize(
    ("accept", "query"),
    [
        ("application/json", ""),
        ("application/json", "?pretty=true"),
        ("application/yaml", ""),
        ("application/json;as=Table;v=v1;g=meta.k8s.io", ""),
        ("application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io", ""),
    ],
)
async def test_a_long_list_is_streamed(tmp_path: Path, accept, query, encoding) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        names = await fill(cluster, 1, 600_000, 1, 1, 600_000, 1)
        response = await client.get(
            MAPS + query, headers={"Accept": accept, "Accept-Encoding": encoding}
        )
        is_yaml = "yaml" in accept
        tree = (
            yaml.load(await response.read(), yaml.CSafeLoader) if is_yaml else await response.json()
        )
    assert response.headers["Transfer-Encoding"] == "chunked"
    assert response.headers.get("Content-Encoding", "identity") == encoding
    items = tree.get("items") or [row["object"] for row in tree["rows"]]
    assert [item["metadata"]["name"] for item in items] == names


async def test_a_protobuf_list_beyond_what_is_kept_has_the_right_length(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        names = await fill(cluster, *[10**6] * (2 + lists.KEPT_BYTES_MAX // 10**6))
        response = await client.get(
            MAPS, headers={"Accept": PROTOBUF, "Accept-Encoding": "identity"}
        )
        raw = memoryview(meta_pb2.Unknown.FromString((await response.read())[4:]).raw)
    _, _, offset = protowire.checked_field(raw, 0)
    for name in names:
        _, item, offset = protowire.checked_field(raw, offset)
        assert core.ConfigMap.FromString(bytes(item)).metadata.name == name
    assert offset == len(raw)


async def test_a_streamed_list_is_converted_to_an_older_version(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, _), over_http(rest) as client:
        for name in "abcdef":
            metadata = {"name": name, "annotations": {"long": "x" * 200_000}}
            about = {"kind": "Pod", "namespace": "default", "name": "web"}
            event = {"metadata": metadata, "involvedObject": about, "message": name}
            assert (await client.post("/api/v1/namespaces/default/events", json=event)).ok
        tree = await (await client.get("/apis/events.k8s.io/v1/events")).json()
    assert tree["apiVersion"] == "events.k8s.io/v1"
    assert [item["note"] for item in tree["items"]] == [*"abcdef"]


async def test_pages_end_by_size_and_keep_their_revision(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, cluster), over_http(rest) as client:
        names, pages, token = await fill(cluster, *[10**6] * 12), [], ""
        while token or not pages:
            tree = await (await client.get(MAPS, params={"limit": 500, "continue": token})).json()
            pages.append((len(tree["items"]), tree["metadata"].get("remainingItemCount")))
            token = tree["metadata"].get("continue")
            await cluster.delete("configmaps", names.pop())
    assert pages == [(5, 7), (5, 2), (2, None)]
