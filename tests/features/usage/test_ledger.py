"""Test what a control node keeps of the usage history, and how it reports missing nodes."""

from __future__ import annotations

import math

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.usage.rings import TimeGrid
from holdfast.api.rpc.v1.usage_history_pb2 import NodeHistoryReply, NodeHistoryRequest
from holdfast.control.features.usage.ledger import PodPlacement, UsageLedger
from holdfast.control.features.usage.node_queries import ask_nodes
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels
from holdfast.system.files.history_file import HistoryFile

START = 1_800_000_000


@pytest.mark.parametrize(
    ("controller", "workload"),
    [
        ("ReplicaSet/web-5d9c", "Deployment/web"),
        ("ReplicaSet/web-other", "ReplicaSet/web-other"),
        ("Job/backup-29000000", "CronJob/backup"),
        ("Job/backup-2", "Job/backup-2"),
        ("", ""),
    ],
)
def test_workload(controller, workload):
    pod = PodPlacement("uid", "a", "pod", "node", controller, {"pod-template-hash": "5d9c"})
    assert pod.workload == workload


async def test_the_ledger_survives_a_restart_and_marks_the_time_without_a_term(tmp_path):
    ledger = UsageLedger(lambda: START + 120)
    ledger.deleted_pods.append(PodPlacement("uid", "a", "pod", "node", "", {"app": "web"}, START))
    ledger.requests.begin_term(START)
    labels = SeriesLabels(service_namespace="a", controller="ReplicaSet/web-5d9c")
    ledger.requests.add(FinishedRequests(labels, START, START + 1, {5: 114}, 6))
    await HistoryFile(tmp_path, ledger).save()
    restored = UsageLedger(lambda: START + 180)
    await HistoryFile(tmp_path, restored).load()
    assert restored.deleted_pods == ledger.deleted_pods
    grid = TimeGrid(START, 60, 3)
    assert list(restored.requests.counts(("a", labels.controller), grid)) == [(0, 120, 6)]
    assert not list(restored.requests.counts(("a", labels.controller), grid, since=START + 60))
    busy, idle, unknown = restored.requests.rates([120, 0, 0], grid, START + 180)
    assert (busy, idle, math.isnan(unknown)) == (2, 0, True)


async def test_nodes_without_data_are_named():
    answered = []

    async def ask(node, _request):
        if node.startswith("lost"):
            raise ApiError(Reason.UNAVAILABLE, "not connected")
        return NodeHistoryReply(disabled=node == "off")

    async def on_reply(node, _reply):
        answered.append(node)

    nodes = ["good", "off", *(f"lost{number}" for number in range(7))]
    requests = {node: NodeHistoryRequest() for node in nodes}
    assert await ask_nodes(ask, requests, on_reply, lambda: START) == [
        'no data from nodes "lost0", "lost1", "lost2", "lost3", "lost4" and 2 more: '
        "the agent is not connected",
        'no data from node "off": the agent runs with --no-usage-history',
    ]
    assert answered == ["good"]
