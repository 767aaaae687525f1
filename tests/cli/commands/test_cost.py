"""Test `cost`, and prices in other commands, on hollow nodes whose pods use half their requests."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1.usage_pb2 import Amounts
from holdfast.cli.output.cost import CostReport
from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster
from tests.support.manifests import BINDING


@pytest.fixture
def priced(web: HollowCluster) -> Iterator[HollowCluster]:
    web.run("annotate", "node", "--all", "holdfast.dev/cost=$110/h")
    yield web
    web.run("annotate", "node", "--all", "holdfast.dev/cost-")


def test_without_prices_the_command_says_how_to_set_them(web: HollowCluster) -> None:
    result = web.attempt("cost", "-n", web.namespace)
    assert result.lines[1].split()[:3] == [web.namespace, "2", "100m"]
    assert "no node has a price; set one with: holdfast annotate node --all" in result.err
    assert "label=KEY" in web.refused("cost", "--by", "label", code=2)


def test_prices_appear_in_cost_describe_and_plan(priced: HollowCluster) -> None:
    arguments = ("cost", "-n", priced.namespace, "--by", "workload", "-o", "json")
    (item,) = json.loads(priced.eventually('"cpuMillicores": 50,', *arguments))["items"]
    assert item["name"] == f"{priced.namespace}/deployment/web"
    assert item["costPerHour"]["$"] > 0
    assert "<unrequested>" in priced.run("cost", "--by", "label=app")
    assert "110$/h (80300$/month)" in priced.run("describe", "node", "node-0")
    manifest = objects.DEPLOYMENT.replace("replicas: 2", "replicas: 3")
    assert "Cost: +" in priced.run("plan", "-f", "-", stdin=manifest)
    assert "Cost: -" in priced.run("plan", "--delete", "-f", "-", stdin=manifest)


def test_a_user_of_one_namespace_sees_its_requests(priced: HollowCluster) -> None:
    priced.run(
        "apply", "-f", "-", stdin=BINDING.format(user="editor", kind="ClusterRole", role="edit")
    )
    result = priced.attempt("cost", "--as=editor")
    assert [line.split()[0] for line in result.lines[1:]] == [priced.namespace, "TOTAL"]
    assert "you may not list nodes" in result.err
    assert "cannot list" in priced.refused("cost", "-A", "--as=editor")
    manifest = objects.DEPLOYMENT.replace("replicas: 2", "replicas: 3")
    assert "Cost:" not in priced.run("plan", "--as=editor", "-f", "-", stdin=manifest)


def test_mistaken_prices_are_reported(local_cluster: HollowCluster) -> None:
    error = local_cluster.refused("annotate", "node", "node-0", "holdfast.dev/cost=3$/week")
    assert "metadata.annotations[holdfast.dev/cost]" in error
    assert "0.12USD-per-h" in local_cluster.refused(
        "label", "node", "node-0", "holdfast.dev/cost=3"
    )
    result = local_cluster.attempt("annotate", "node", "node-0", "holdfast.dev/costs=3$/h")
    local_cluster.run("annotate", "node", "node-0", "holdfast.dev/costs-")
    assert 'did you mean "holdfast.dev/cost"' in result.err


def test_pods_and_unrequested_capacity_add_up_to_the_price() -> None:
    node = core.Node(
        metadata={"name": "n", "annotations": {"holdfast.dev/cost": "4$/h"}},
        status={"allocatable": {"cpu": {"string": "4"}, "memory": {"string": "4Gi"}}},
    )
    resources = {"requests": {"cpu": {"string": "1"}, "memory": {"string": "512Mi"}}}
    pod = core.Pod(
        metadata={"namespace": "shop"},
        spec={"nodeName": "n", "containers": [{"resources": resources}]},
    )
    report = CostReport("namespace", [node])
    report.add_pod(pod, Amounts(cpu_micros=100_000, memory_bytes=1 << 30))
    report.add_pod(core.Pod(), None)
    report.add_unrequested()
    assert [" ".join(row) for row in report.table()[1]] == [
        "shop 1 1000m 900m 512Mi 0Mi 1$ 730$ 365$",
        "<unrequested> 0 0m 3000m 0Mi 3584Mi 3$ 2190$ 2190$",
        "TOTAL 1 1000m 3900m 512Mi 3584Mi 4$ 2920$ 2555$",
    ]
