"""Test ResourceQuotas and LimitRanges through the CLI, and how an exceeded quota is reported.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message.
"""

from __future__ import annotations

import json

from tests.support.hollow_cluster import HollowCluster


def test_quota_blocks_a_replica_until_it_is_raised(local_cluster: HollowCluster) -> None:
    team = local_cluster.inside("quota-team")  # Its commands run in this new namespace.
    team.run("create", "quota", "few", "--hard=pods=2,limits.cpu=3,count/secrets=9")
    assert team.run("get", "quota").splitlines()[1].split()[:-1] == (
        ["few", "count/secrets:", "0/9,", "pods:", "0/2", "limits.cpu:", "0/3"]
    )
    limits = {"limits": [{"type": "Container", "default": {"cpu": "1"}}]}
    limit_range = {
        "apiVersion": "v1",
        "kind": "LimitRange",
        "metadata": {"name": "usual"},
        "spec": limits,
    }
    team.run("apply", "-f", "-", stdin=json.dumps(limit_range))
    team.run("create", "deployment", "web", "--image=web", "--replicas=3")
    failure_message_path = (
        'jsonpath={.items[0].status.conditions[?(@.type=="ReplicaFailure")].message}'
    )
    team.eventually("exceeded quota: few, requested: pods=1, used: pods=2, limited: pods=2",
                    "get", "replicasets", "-o", failure_message_path)  # fmt: skip
    team.eventually("FailedCreate", "events")
    description = team.run("describe", "quota", "few")
    assert [line.split() for line in description.splitlines() if " pods" in line] == [
        ["pods", "2", "2"]
    ]
    description = team.run("describe", "namespace", "quota-team")
    assert [line.split() for line in description.splitlines() if "limits.cpu" in line] == (
        [["limits.cpu", "2", "3"]]
    )
    assert ["Container", "cpu", "-", "-", "1", "1", "-"] in map(str.split, description.splitlines())
    team.run("patch", "quota/few", "-p", '{"spec": {"hard": {"pods": 3}}}')
    team.run("wait", "deployment/web", "--for=condition=Available", "--timeout=40s")


def test_create_quota_with_scopes(local_cluster: HollowCluster) -> None:
    command = ("create", "quota", "some", "--dry-run=server")
    spec = local_cluster.run(
        *command, "--hard=pods=2", "--scopes=BestEffort", "-o", "jsonpath={.spec}"
    )
    assert json.loads(spec) == {"hard": {"pods": "2"}, "scopes": ["BestEffort"]}
    assert '"pods" is not KEY=VALUE' in local_cluster.refused(*command, "--hard=pods", code=2)
    assert "empty scope" in local_cluster.refused(*command, "--scopes=BestEffort,", code=2)
    assert "BestEffort does not apply to cpu" in local_cluster.refused(
        *command, "--hard=cpu=2", "--scopes=BestEffort"
    )
    assert "use requests.nvidia.com/gpu" in local_cluster.refused(
        *command, "--hard=nvidia.com/gpu=2"
    )
