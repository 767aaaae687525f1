"""Test CRDs and custom resources through the CLI, which uses the gRPC API.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message. Its `inside` creates a namespace, and returns the cluster with that namespace selected.
"""

from __future__ import annotations

import json

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

DEFINITION = "ferries.harbor.example.com"


def test_custom_resource_lifecycle(local_cluster: HollowCluster) -> None:
    team = local_cluster.inside("harbor-team")
    manifests = objects.FERRIES + "---\n" + objects.ferry("one")
    assert "Objects: 2 created" in team.run("plan", "-f", "-", stdin=manifests)
    assert team.run("apply", "-f", "-", stdin=manifests).splitlines() == [
        f"customresourcedefinition.apiextensions.k8s.io/{DEFINITION} created",
        "ferry.harbor.example.com/one created",
    ]
    head, row = team.run("get", "fy").splitlines()
    assert head.split() == ["NAME", "PIER", "CARGO"]
    assert row.split() == ["one", "north", "bicycles"]
    assert "ferries" in team.run("api-resources")
    assert "Where passengers board." in team.run("explain", "ferry.spec.crossing.pier")
    team.run("patch", "fy/one", "-p", '{"spec":{"crossing":{"pier":"south"}}}')
    team.run("scale", "ferry/one", "--replicas=4")
    spec = json.loads(team.run("get", "fy", "one", "-o", "jsonpath={.spec}"))
    assert spec == {"crossing": {"pier": "south"}, "cargo": "bicycles", "boats": 4}
    assert "south" in team.run("describe", "fy", "one")
    invalid = objects.ferry("one", cargo="trains")
    assert 'Unsupported value: "trains"' in team.refused("apply", "-f", "-", stdin=invalid)
    team.run("delete", "crd", DEFINITION)
    assert "ferries" not in team.run("api-resources")
    assert 'have a resource type "fy"' in team.refused("get", "fy")
