"""Tests that discovery describes each kind exactly as kube-apiserver does."""

from __future__ import annotations

import shutil
from typing import Any

import orjson
import pytest

from holdfast.api import kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.control.rest.nonresource import discovery
from holdfast.control.rest.paths import COMPONENT_STATUS, METRICS_KINDS
from tests.clients.conformance import programs


def _by_name(rows: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    return {row["name"]: row for row in rows}


@pytest.mark.skipif(not shutil.which("go"), reason="needs Go, to download Kubernetes' source")
@pytest.mark.timeout(600)
def test_supported_resources_match_kubernetes_discovery() -> None:
    count = 0
    for path in (programs.source() / "api/discovery").glob("api*__v[0-9]*.json"):
        published = orjson.loads(path.read_bytes())
        expected = _by_name(published["resources"])
        group, _, version = published["groupVersion"].rpartition("/")
        actual = discovery.api_resource_list(group, version)
        if actual is None:
            continue
        for name, row in _by_name(actual["resources"]).items():
            expected[name].pop("storageVersionHash", None)  # Only our custom resources have one.
            assert row == expected[name]
            count += "/" not in name
    upstream = [kind for kind in kinds.served() if not kind.group.endswith("holdfast.dev")]
    assert count == len([*upstream, COMPONENT_STATUS])


def test_aggregated_and_legacy_discovery_agree() -> None:
    # The first argument selects the core group (/api) if true, and all other groups (/apis) if not.
    groups = [
        *discovery.aggregated_document(True, "v2", discovery.local_apis())["items"],
        *discovery.aggregated_document(False, "v2", discovery.local_apis())["items"],
    ]
    count = 0
    for item in groups:
        for version in item["versions"]:
            group = item["metadata"].get("name", "")
            listing = discovery.api_resource_list(group, version["version"])
            assert listing is not None
            names = set(_by_name(listing["resources"]))
            for row in version["resources"]:
                subresources = [
                    f"{row['resource']}/{p['subresource']}" for p in row.get("subresources", ())
                ]
                assert {row["resource"], *subresources} <= names
                count += 1
    assert count == len([*kinds.served(), COMPONENT_STATUS, *METRICS_KINDS])
    orjson.dumps(groups)


def test_a_custom_resource_has_the_hash_of_its_storage_version() -> None:
    # Kubernetes publishes this hash for apps/v1 Deployment.
    kind = CustomKind("apps", "v9", "Deployment", "deployments", "", storage_version="v1")
    listing = discovery.api_resource_list("apps", "v9", (kind,))
    assert listing is not None
    assert listing["resources"][0]["storageVersionHash"] == "8aSe+NMegvE="
