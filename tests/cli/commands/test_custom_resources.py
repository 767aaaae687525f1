"""Test CRDs and custom resources through the CLI, which uses the gRPC API.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message. Its `inside` creates a namespace, and returns the cluster with that namespace selected.
"""

from __future__ import annotations

import json

from tests.cli import objects
from tests.cli.harness import Cluster

DEFINITION = "crawlers.search.example.com"


def test_custom_resource_lifecycle(local_cluster: Cluster) -> None:
    team = local_cluster.inside("cron-team")
    manifests = objects.CRAWLERS + "---\n" + objects.crawler("one")
    assert "Objects: 2 created" in team.run("plan", "-f", "-", stdin=manifests)
    assert team.run("apply", "-f", "-", stdin=manifests).splitlines() == [
        f"customresourcedefinition.apiextensions.k8s.io/{DEFINITION} created",
        "crawler.search.example.com/one created",
    ]
    head, row = team.run("get", "cw").splitlines()
    assert head.split() == ["NAME", "SPEC", "REPLICAS"]
    assert row.split() == ["one", *"*****", "1"]
    assert "crawlers" in team.run("api-resources")
    assert "When it runs." in team.run("explain", "crawler.spec.schedule")
    team.run("patch", "cw/one", "-p", '{"spec":{"image":"two"}}')
    team.run("scale", "crawler/one", "--replicas=4")
    spec = json.loads(team.run("get", "cw", "one", "-o", "jsonpath={.spec}"))
    assert spec == {"schedule": "* * * * *", "image": "two", "replicas": 4}
    assert "two" in team.run("describe", "cw", "one")
    invalid = objects.crawler("one", replicas="11")
    assert "less than or equal to 10" in team.refused("apply", "-f", "-", stdin=invalid)
    team.run("delete", "crd", DEFINITION)
    assert "crawlers" not in team.run("api-resources")
    assert 'have a resource type "cw"' in team.refused("get", "cw")
