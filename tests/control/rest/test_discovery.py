"""Tests that discovery describes each kind exactly as kube-apiserver does.

`published.jsonl` holds the documents from api/discovery in the source of Kubernetes 1.36.3, with
one group version per line.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import orjson

from holdfast.api import kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.control.rest.nonresource import discovery
from holdfast.control.rest.paths import COMPONENT_STATUS, METRICS_KINDS

PUBLISHED = Path(__file__).with_name("published.jsonl")


def _by_name(rows: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    return {row["name"]: row for row in rows}


def test_supported_resources_match_kubernetes_discovery() -> None:
    count = 0
    for line in PUBLISHED.read_text().splitlines():
        group_version, expected = orjson.loads(line)
        group, _, version = group_version.rpartition("/")
        actual = discovery.api_resource_list(group, version)
        if actual is None:
            continue
        for name, row in _by_name(actual["resources"]).items():
            assert row == {"name": name, **expected[name]}
            count += "/" not in name
    upstream = [kind for kind in kinds.served() if not kind.group.endswith("holdfast.dev")]
    assert count == len([*upstream, COMPONENT_STATUS]), (
        "add the new kind's group and version to published.jsonl"
    )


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
