"""Test `why` on hollow nodes with 32 cores each.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message. Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import shlex

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

LARGE = objects.DEPLOYMENT.replace("name: web\n", "name: large\n").replace("app: web", "app: large")


def test_suggested_command_fixes_an_unschedulable_pod(local_cluster: HollowCluster) -> None:
    text = LARGE.replace("cpu: 50m", 'cpu: "33"').replace("replicas: 2", "replicas: 1")
    local_cluster.run("apply", "-f", "-", stdin=objects.SECRET + "---\n" + text)
    local_cluster.eventually("none of 2 nodes can take it", "why", "deployment/large")
    lines = local_cluster.run("why", "deploy", "large").splitlines()
    assert lines[1].strip().startswith("2 nodes: cpu: ")
    assert lines[3].strip().startswith("1. lower its request of cpu from 33 to ")
    pods_yaml = local_cluster.run("get", "pods", "-l", "app=large", "-o", "yaml")
    assert "0/2 nodes are available: 2 Insufficient cpu. To make it fit, lower" in " ".join(
        pods_yaml.split()
    )
    command = shlex.split(lines[4])
    local_cluster.run(*command[1:])
    local_cluster.run("rollout", "status", "deployment/large", "--timeout=20s")
    local_cluster.eventually("no problems found", "why", "deployment/large")


def test_invalid_arguments_are_rejected(local_cluster: HollowCluster) -> None:
    assert local_cluster.refused("why", "pod/none") == 'pods "none" not found'
    assert local_cluster.refused("why", "service/web") == 'services "web" not found'
    assert "TYPE/NAME" in local_cluster.refused("why", "pods", code=2)


def test_a_missing_namespace_is_not_reported_as_healthy(local_cluster: HollowCluster) -> None:
    assert local_cluster.refused("why", "-n", "typo") == 'namespaces "typo" not found'
