"""Test `top` on hollow nodes, whose pods use half of what they request.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `web` is the shared test cluster with the Deployment "web" rolled out. A
cluster's `refused` runs a command that must fail, and returns the error message. Its `eventually`
repeats a command until the output contains the first argument. Hollow nodes simulate their
containers, as in Kubemark.
"""

from __future__ import annotations

import json
import re

import pytest

from holdfast.api.describe.table import format_table
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.api.rpc.v1.usage_history_pb2 import UsageSeries
from holdfast.cli.features.usage import history_tables, tables
from tests.support.hollow_cluster import NODES, HollowCluster


def test_pods(web: HollowCluster) -> None:
    summed = web.eventually("50m", "top", "pods", "--sum")
    assert summed.splitlines()[-1].split() == ["50m", "16Mi"]
    rows = web.run("top", "pods").splitlines()
    assert rows[0].split() == ["NAME", "CPU(cores)", "MEMORY(bytes)"]
    assert [row.split()[1:] for row in rows[1:]] == [["25m", "8Mi"]] * 2
    name = rows[1].split()[0]
    assert web.run("top", "pod", name, "--no-headers").split() == [name, "25m", "8Mi"]
    output = web.run("top", "po", "-A", "-l", "app=web", "--containers", "--sort-by=cpu")
    lines = output.splitlines()
    assert lines[0].split()[:3] == ["NAMESPACE", "POD", "NAME"]
    assert [web.namespace, name, "main", "25m", "8Mi"] in [line.split() for line in lines]
    assert "SENT/s" in web.run("top", "pods", "-o", "wide")


def test_nodes(web: HollowCluster) -> None:
    rows = web.eventually("%", "top", "nodes").splitlines()
    assert rows[0].split() == ["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"]
    assert [row.split()[0] for row in rows[1:]] == list(NODES)
    [row] = web.eventually("%", "top", "node", "node-1", "-o", "wide", "--no-headers").splitlines()
    assert len(row.split()) == 9


def test_invalid_arguments_are_rejected(local_cluster: HollowCluster) -> None:
    assert local_cluster.refused("top", "pod", "none") == 'pods "none" not found'
    assert "not both" in local_cluster.refused("top", "pod", "web", "-l", "app=web", code=2)
    empty = local_cluster.attempt("top", "pods", "-n", "kube-public")
    assert empty.err == "No running pods found in kube-public namespace.\n"
    local_cluster.refused("top", "pods", "--sort-by", "age", code=2)


def test_unknown_usage_is_marked_and_sorted_last() -> None:
    unknown_usage = wire.Used(name="a", unknown="its agent is too old")
    items = [
        unknown_usage,
        *(
            wire.Used(name=name, amounts={"cpu_micros": cpu})
            for name, cpu in (("b", 1), ("c", 2001))
        ),
    ]
    node_sizes = {"c": {"cpu": 1000, "memory": 1}}
    _, rows = tables.node_table(items, node_sizes, "cpu", wide=False)
    assert rows == [
        ["c", "3m", "0%", "0Mi", "0%"],
        ["b", "1m", "0%", "0Mi", "0%"],
        ["a", *["<unknown>"] * 4],
    ]


def test_history(web: HollowCluster) -> None:
    rows = web.eventually("50m", "top", "deploy/web", "--since", "10s").splitlines()
    assert rows[0].split() == ["METRIC", "MEAN", "PEAK", "TOTAL"]
    assert rows[-1].split() == ["Restarts", "-", "-", "0"]
    rows = web.run("top", "pods", "--since=6h", "-l", "app=web", "--no-headers").splitlines()
    assert [row.split()[1:] for row in rows] == [["25m", "25m", "8Mi", "8Mi", "0"]] * 2
    rows = web.run("top", "nodes", "--since", "1h", "--no-headers").splitlines()
    assert [row.split()[0] for row in rows] == list(NODES)
    reply = json.loads(web.run("top", "-o", "json", "deploy/web", "--since", "24h"))
    [points] = [item["memoryBytes"] for item in reply["items"]]
    assert (reply["stepS"], len(points), points[0]) == (1440, 60, None)


@pytest.mark.parametrize(
    ("arguments", "heading"),
    [
        ("deploy web", "METRIC"),
        ("--since 1h deployment web", "METRIC"),
        ("--since=1h", "NAME"),
        ("--since 1h -l example.com/tier!=db", "NAME"),
        ("--since 1h nodes", "NAME"),
        ("--advice deploy web", "WORKLOAD"),
        ("deployments --advice", "WORKLOAD"),
    ],
)
def test_the_subcommand_may_be_implied(web: HollowCluster, arguments: str, heading: str) -> None:
    assert web.eventually(heading, "top", *arguments.split()).startswith(heading)


def test_history_as_yaml_has_a_time_in_utc(web: HollowCluster) -> None:
    output = web.run("top", "nodes", "--since=1h", "-o", "yaml")
    assert re.search(r"^startTime: .?\d{4}-.*T.*Z", output, re.MULTILINE)


def test_advice(web: HollowCluster) -> None:
    rows = web.eventually("8Mi", "top", "--advice").splitlines()
    assert rows[1].split()[:2] == ["deployment/web", "main"]
    reply = json.loads(web.run("top", "--advice", "deploy/web", "-o", "json"))
    assert reply["items"][0]["containers"][0]["requests"]["cpuMillis"] == 50


def test_invalid_history_arguments_are_rejected(local_cluster: HollowCluster) -> None:
    refused = local_cluster.refused
    assert refused("top", "deploy/none") == 'deployments.apps "none" not found'
    assert refused("top", "--advice", "sts/none") == 'statefulsets.apps "none" not found'
    assert 'not for "services"' in refused("top", "svc/web")
    assert "at most 24h" in refused("top", "nodes", "--since", "25h", code=2)
    assert "requires --since" in refused("top", "nodes", "-o", "json", code=2)
    assert "--containers" in refused("top", "pods", "--since=1h", "--containers", code=2)
    assert "forbidden" in refused("top", "deploy/web", "--as", "nobody")
    assert "forbidden" in refused("top", "--advice", "--as", "nobody")


def test_sparklines_start_at_zero_and_mark_gaps() -> None:
    assert history_tables.sparkline([float("nan"), 0, 3, 7]) == "·▁▄█"
    assert history_tables.sparkline([0, 0]) == "▁▁"


@pytest.mark.parametrize(("columns", "graphs"), [(80, 0), (100, 1), (120, 2)])
def test_graphs_fit_the_terminal(columns: int, graphs: int) -> None:
    points = [1 << 30] * history_tables.detail_points(columns)
    item = UsageSeries(name="web", memory_bytes=points, memory_peak_bytes=points)
    detail = history_tables.detail_table(item, "LAST 60m", graphs=True)
    assert max(map(len, format_table(*detail))) <= columns
    item = UsageSeries(name="web", cpu_cores=[1] * 20, memory_peak_bytes=[1] * 20)
    table = history_tables.list_table([item], "", namespaces=False, wide=False, graphs=True)
    header, _ = history_tables.without_wide_graphs(table, columns)
    assert header[6:] == ["CPU", "MEMORY"][:graphs]
