"""Test how a node keeps its usage history, saves it, and answers questions about it."""

from __future__ import annotations

import math

import pytest

from holdfast.api.features.usage import rings
from holdfast.api.rpc.v1.usage_history_pb2 import NodeHistoryRequest
from holdfast.api.rpc.v1.usage_pb2 import NodeUsage
from holdfast.node.features.usage import history_queries
from holdfast.node.features.usage.history import ENDED_PODS_MAX, NodeHistory
from holdfast.node.machine.containers import OUT_OF_MEMORY, ContainerExit
from holdfast.node.machine.pod import PodMachine
from holdfast.system.files import history_file as files
from tests.node.machine.driver import pod

START = 1_800_000_000


def sample(history, machine, uid, at_s, memory=100):
    amounts = {"cpu_micros": 500_000, "memory_bytes": memory}
    item = {"uid": uid, "amounts": amounts, "containers": [{"name": "main", "amounts": amounts}]}
    history.add_sample(NodeUsage(amounts=amounts, pods=[item]), {uid: machine}, START + at_s)


async def ask(history, now_s, *uids, clock_error_s=0, **fields):
    now = START + now_s - clock_error_s
    request = NodeHistoryRequest(
        now=now, start_time=START - clock_error_s, step_s=60, points=3, **fields
    )
    if uids:
        request.groups.add(uids=uids)
    return await history_queries.answer(history, request, START + now_s)


@pytest.fixture
def machine():
    return PodMachine(pod(), START)


@pytest.mark.parametrize("clock_error_s", [0, 7200])
async def test_a_sum_continues_across_a_rollout(machine, clock_error_s):
    history = NodeHistory()
    for at_s in range(0, 111, 10):
        sample(history, machine, "old" if at_s <= 90 else "new", at_s, 700 if at_s == 30 else 100)
    [series] = (await ask(history, 125, "old", "new", sum=True, clock_error_s=clock_error_s)).series
    assert series.cpu_cores == [0.5] * 3
    assert series.memory_bytes == [200, 100, 100]
    assert series.memory_peak_bytes == [700, 100, 100]
    [series] = (await ask(history, 125, "old")).series
    assert series.cpu_cores[:2] == [0.5] * 2
    assert math.isnan(series.cpu_cores[2])


async def test_restarts_and_kills_count_once_across_an_agent_restart(machine, tmp_path):
    history = NodeHistory()
    sample(history, machine, "a", 10)
    machine.containers[0].restarts = 2
    machine.containers[0].ended = ContainerExit("id", 137, OUT_OF_MEMORY, "", START, START + 15)
    sample(history, machine, "a", 20)
    await files.HistoryFile(tmp_path, history).save()
    restored = NodeHistory()
    await files.HistoryFile(tmp_path, restored).load()
    sample(restored, machine, "a", 170)
    [series] = (await ask(restored, 175, "a")).series
    assert (series.restarts[0], series.restarts[2]) == (2, 0)
    assert math.isnan(series.restarts[1])
    [observed] = (await ask(restored, 175, "a", observe=True)).observations
    assert (observed.oom_kills, observed.memory_peak_bytes) == (1, 100)
    assert dict(observed.seconds_by_cpu_level) == {rings.cpu_level(0.5): 12}


async def test_a_damaged_file_is_ignored(machine, tmp_path):
    history = NodeHistory()
    sample(history, machine, "a", 10)
    await files.HistoryFile(tmp_path, history).save()
    path = tmp_path / files.FILE_NAME
    path.write_bytes(path.read_bytes()[:-20])
    restored = NodeHistory()
    await files.HistoryFile(tmp_path, restored).load()
    assert not restored.pods


async def test_a_failed_save_leaves_no_partial_file(tmp_path):
    (tmp_path / files.FILE_NAME).mkdir()
    await files.HistoryFile(tmp_path, NodeHistory()).save()
    assert not list(tmp_path.glob(".*"))


async def test_a_period_that_begins_after_the_last_sample_has_the_present_usage(machine):
    history = NodeHistory()
    sample(history, machine, "a", 10)
    machine.containers[0].restarts = 1
    sample(history, machine, "a", 20)
    request = NodeHistoryRequest(start_time=START + 20, step_s=10, points=1, now=START + 21)
    request.groups.add(uids=["a"])
    [series] = (await history_queries.answer(history, request, START + 21)).series
    assert (series.cpu_cores[0] > 0, series.restarts[0]) == (True, 0)


def test_ended_pods_are_bounded_by_number_and_age(machine):
    history = NodeHistory()
    for number in range(ENDED_PODS_MAX + 10):
        sample(history, machine, str(number), number * 10)
    assert (len(history.pods), next(iter(history.pods))) == (ENDED_PODS_MAX + 1, "9")
    sample(history, machine, "last", 2 * rings.DAY_S)
    assert list(history.pods) == ["last"]


def test_a_ring_is_bounded_and_survives_a_clock_that_is_set_back():
    ring = rings.MeasurementRing([rings.Aggregation.COUNT], 60, 600)
    for start in range(START, START + 6000, 10):
        ring.add(start, start + 10, [1])
    assert [list(values) for _, _, values in ring.rows(0)] == [[6]] * 11
    ring.add(START, START + 10, [1])
    assert [start for start, _, _ in ring.rows(0)] == [START]


@pytest.mark.parametrize("since_s", [1, 59, 3600, 3601, 86_400])
@pytest.mark.parametrize("points_max", [1, 7, 120, 1440])
def test_a_grid_ends_just_after_now(since_s, points_max):
    grid = rings.grid_until(START + 3.5, since_s, points_max)
    assert grid.points <= points_max
    assert grid.end - grid.start >= since_s
    assert 0 < grid.end - (START + 3.5) <= 60
