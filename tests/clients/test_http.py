"""Test the Kubernetes REST API with raw HTTP requests, both valid and invalid."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator
from typing import Any

import pytest
import yaml

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.control.rest.http.connections import BODY_BYTES_MAX
from tests.support.hollow_cluster import HollowCluster
from tests.support.https import JSON, Http

MAPS = "/api/v1/namespaces/default/configmaps"
PROTOBUF = "application/vnd.kubernetes.protobuf"


@pytest.fixture
def web(shared_cluster: HollowCluster) -> Iterator[Http]:
    """Yield an administrator's connection to the running cluster."""
    client = Http(shared_cluster)
    yield client
    client.connection.close()


def _config_map(name: str, **data: str) -> dict[str, Any]:
    return {"metadata": {"name": name}, "data": data}


def test_json_yaml_protobuf_and_partial_metadata(web: Http) -> None:
    created = web.ask("POST", MAPS, _config_map("forms", a="1"))
    assert (created.status, created.tree["kind"], created.tree["data"]) == (
        201,
        "ConfigMap",
        {"a": "1"},
    )
    path = f"{MAPS}/forms"
    assert yaml.safe_load(web.ask("GET", path, Accept="application/yaml").body) == created.tree
    protobuf_response = web.ask("GET", path, Accept=PROTOBUF)
    assert protobuf_response.headers["Content-Type"] == PROTOBUF
    unknown = meta.Unknown.FromString(protobuf_response.body.removeprefix(b"k8s\0"))
    assert core.ConfigMap.FromString(unknown.raw).data == {"a": "1"}
    envelope = meta.Unknown.FromString(web.ask("GET", MAPS, Accept=PROTOBUF).body[4:])
    assert "forms" in {
        config_map.metadata.name for config_map in core.ConfigMapList.FromString(envelope.raw).items
    }
    partial = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
    (row,) = [
        row
        for row in web.ask("GET", MAPS, Accept=partial).tree["items"]
        if row["metadata"]["name"] == "forms"
    ]
    assert (row["kind"], "data" in row) == ("PartialObjectMetadata", False)


def test_deleting(web: Http) -> None:
    uid = web.ask("POST", MAPS, _config_map("gone")).tree["metadata"]["uid"]
    stale = web.ask("DELETE", f"{MAPS}/gone", {"preconditions": {"uid": "other"}})
    assert (stale.status, stale.tree["reason"]) == (409, "Conflict")
    deleted = web.ask("DELETE", f"{MAPS}/gone", {"kind": "DeleteOptions", "apiVersion": "v1"})
    assert deleted.tree["status"] == "Success"
    assert deleted.tree["details"] == {"name": "gone", "kind": "configmaps", "uid": uid}
    assert web.ask("DELETE", f"{MAPS}/gone").tree == {
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": 404,
        "message": 'configmaps "gone" not found', "reason": "NotFound",
        "details": {"name": "gone", "kind": "configmaps"},
    }  # fmt: skip
    for name in ("many-1", "many-2"):
        labelled = _config_map(name)
        labelled["metadata"]["labels"] = {"of": "many"}
        web.ask("POST", MAPS, labelled)
    assert web.ask("DELETE", f"{MAPS}?labelSelector=of%3Dmany").status == 200
    assert not web.ask("GET", f"{MAPS}?labelSelector=of%3Dmany").tree["items"]


def test_watch_with_initial_events(web: Http) -> None:
    web.ask("POST", MAPS, _config_map("seen"))
    events = web.lines(
        f"{MAPS}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
        "&allowWatchBookmarks=true&fieldSelector=metadata.name%3Dseen&timeoutSeconds=1"
    )
    first, last = events
    assert (first["type"], first["object"]["metadata"]["name"]) == ("ADDED", "seen")
    assert last["type"] == "BOOKMARK"
    assert last["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}


@pytest.mark.parametrize("version", ["", "0"])
def test_watch_without_initial_events(web: Http, version: str) -> None:
    web.ask("POST", MAPS, _config_map(f"unseen{version}"))
    events = web.lines(
        f"{MAPS}?watch=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan"
        f"&resourceVersion={version}&fieldSelector=metadata.name%3Dunseen{version}&timeoutSeconds=1"
    )
    assert not list(events)


def test_list_at_an_exact_resource_version(web: Http) -> None:
    before = web.ask("POST", MAPS, _config_map("older")).tree["metadata"]["resourceVersion"]
    web.ask("POST", MAPS, _config_map("younger"))
    old_list = web.ask("GET", f"{MAPS}?resourceVersion={before}&resourceVersionMatch=Exact").tree
    names = {item["metadata"]["name"] for item in old_list["items"]}
    assert ("older" in names, "younger" in names) == (True, False)
    assert old_list["metadata"]["resourceVersion"] == before
    assert web.ask("GET", f"{MAPS}?resourceVersion=99999999").status == 504


def test_discovery_supports_etags(web: Http) -> None:
    tag = web.ask("GET", "/apis").headers["ETag"]
    revalidated = web.ask("GET", "/apis", If_None_Match=tag)
    assert (revalidated.status, revalidated.body) == (304, b"")


def test_large_responses_are_compressed(web: Http) -> None:
    web.ask("POST", MAPS, _config_map("large", a="x" * 200_000))
    compressed = web.ask("GET", f"{MAPS}/large", Accept_Encoding="gzip")
    assert compressed.headers["Content-Encoding"] == "gzip"
    assert len(compressed.body) < 20_000
    assert json.loads(gzip.decompress(compressed.body))["data"]["a"] == "x" * 200_000


def test_unknown_fields_warn_or_fail_in_strict_mode(web: Http) -> None:
    body = _config_map("odd") | {"dota": {}}
    warned = web.ask("POST", MAPS, body)
    assert warned.status == 201
    assert warned.headers["Warning"] == '299 - "unknown field \\"dota\\", did you mean \\"data\\"?"'
    refused = web.ask("POST", f"{MAPS}?fieldValidation=Strict", body)
    assert (refused.status, refused.tree["reason"]) == (400, "BadRequest")
    merge = {"Content-Type": "application/merge-patch+json"}
    patched = web.ask("PATCH", f"{MAPS}/odd", '{"status":{"by":"an operator"}}', **merge)
    assert (patched.status, patched.headers["Warning"]) == (
        200,
        '299 - "unknown field \\"status\\""',
    )
    strict = f"{MAPS}/odd?fieldValidation=Strict"
    assert web.ask("PATCH", strict, '{"status":{}}', **merge).status == 400


@pytest.mark.parametrize(
    ("method", "path", "body", "headers", "status", "expected_text"),
    [
        ("GET", "/nothing", None, {}, 404, "404 page not found"),
        ("GET", "/api/v1/nothing", None, {}, 404, "could not find the requested resource"),
        ("GET", "/api/v1/bindings", None, {}, 404, "not supported yet"),
        ("PUT", MAPS, "{}", JSON, 405, "PUT is not allowed on configmaps as a whole"),
        ("POST", MAPS, "a=1", {"Content-Type": "text/csv"}, 415, "in an unknown format"),
        ("PATCH", f"{MAPS}/x", "{}", JSON, 415, "application/merge-patch+json"),
        ("POST", MAPS, "{", JSON, 400, "not JSON"),
        ("POST", MAPS, "{}", JSON | {"Content-Encoding": "gzip"}, 415, "without Content-Encoding"),
        ("GET", MAPS, None, {"Accept": "image/png"}, 406, "only the following media types"),
        ("GET", MAPS, None, {"Impersonate-User": "bob"}, 403, "cannot list resource"),
        ("GET", f"{MAPS}?limit=x", None, {}, 400, "limit must be a whole number"),
        ("GET", f"{MAPS}?fieldSelector=spec.x%3D1", None, {}, 400, "spec.x"),
        ("GET", f"{MAPS}?watch=perhaps", None, {}, 400, "watch must be true or false"),
        ("GET", f"{MAPS}?watch=1&sendInitialEvents=true", None, {}, 422, "resourceVersionMatch"),
        ("POST", f"{MAPS}?dryRun=some", "{}", JSON, 422, "dryRun: Unsupported value"),
        ("DELETE", f"{MAPS}/x?propagationPolicy=y", None, {}, 422, "propagationPolicy"),
        ("GET", f"{MAPS}?resourceVersionMatch=Exact", None, {}, 422, "requires a resourceVersion"),
        ("DELETE", "/api/v1/namespaces", None, {}, 405, "not allowed on namespaces as a whole"),
        ("DELETE", "/api/v1/configmaps", None, {}, 405, "not allowed"),
        ("DELETE", "/api/v1", None, {}, 405, "not allowed"),
        ("GET", "/api/v1/namespaces/default/finalize", None, {}, 405, "not allowed"),
        ("GET", "/api/v1/namespaces/default/pods/x/exec?command=ls", None, {}, 404, "not found"),
    ],
)
def test_invalid_requests_get_one_clear_error(
    web: Http, method: str, path: str, body: str | None, headers: dict[str, str], status: int,
    expected_text: str,
) -> None:  # fmt: skip
    response = web.ask(method, path, body, **headers)
    assert (response.status, expected_text in response.body.decode()) == (status, True), (
        response.body
    )


def test_a_body_that_is_too_large(web: Http) -> None:
    response = web.ask("POST", MAPS, "x" * (BODY_BYTES_MAX + 1), **JSON)
    assert (response.status, response.tree["reason"]) == (413, "RequestEntityTooLarge")


def test_metrics_of_the_control_node(web: Http) -> None:
    assert b"\nholdfast_leads 1.0\n" in web.ask("GET", "/metrics").body
    assert web.ask("DELETE", "/metrics").status == 405


def test_anonymous_clients_get_only_health_and_version(shared_cluster: HollowCluster) -> None:
    anonymous = Http(shared_cluster, known=False)
    assert anonymous.ask("GET", "/livez").body == b"ok"
    assert anonymous.ask("GET", "/version").tree["major"] == "1"
    assert anonymous.ask("GET", "/api").status == 401
    assert anonymous.ask("GET", "/metrics").status == 401
    refused = anonymous.ask("GET", MAPS, Authorization="Bearer a.b.c")
    assert (refused.status, refused.tree["reason"]) == (401, "Unauthorized")
    anonymous.connection.close()


def test_events_k8s_io_fields_map_to_core_events(web: Http) -> None:
    events = "/apis/events.k8s.io/v1/namespaces/default/events"
    event = {
        "metadata": {"name": "told"},
        "regarding": {"kind": "Pod", "namespace": "default", "name": "p"},
        "eventTime": "2026-01-01T00:00:00.000000Z",
        "reportingController": "tests",
        "reportingInstance": "one",
        "action": "Do",
        "reason": "Done",
        "note": "it is done",
        "type": "Normal",
    }
    created = web.ask("POST", events, event)
    assert (created.status, created.tree["apiVersion"]) == (201, "events.k8s.io/v1")
    assert {name: created.tree[name] for name in event if name != "metadata"} == {
        name: value for name, value in event.items() if name != "metadata"
    }
    listing = web.ask("GET", f"{events}?fieldSelector=reportingController=tests").tree
    assert [entry["note"] for entry in listing["items"]] == ["it is done"]
    merge = {"Content_Type": "application/merge-patch+json"}
    assert web.ask("PATCH", f"{events}/told", '{"note": "again"}', **merge).status == 200
    stored = web.ask("GET", "/api/v1/namespaces/default/events/told").tree
    assert (stored["message"], stored["involvedObject"]["name"]) == ("again", "p")
    assert web.ask("DELETE", f"{events}/told").tree["status"] == "Success"
