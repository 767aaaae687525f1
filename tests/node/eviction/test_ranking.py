"""Test the order in which pods are evicted, and the eviction message."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.eviction import ranking
from holdfast.node.eviction.pressure import SignalObservation
from holdfast.node.eviction.ranking import EvictionCandidate
from holdfast.node.eviction.thresholds import EvictionSignal, EvictionThreshold, ThresholdValue
from holdfast.node.stats.counters import PodCounters, PodDiskUsage, UsageCounters

MIB = 1 << 20
LOW, HIGH = 0, 10000


@pytest.mark.parametrize("signal", [EvictionSignal.MEMORY, EvictionSignal.NODE_DISK])
@pytest.mark.parametrize(
    ("first", "second"),
    [
        pytest.param((HIGH, 8, 7), (LOW, 70, 90), id="being over the request outweighs priority"),
        pytest.param((LOW, 8, 7), (HIGH, 90, 7), id="priority outweighs the excess"),
        pytest.param((-3, 1, 90), (LOW, 89, 90), id="priority decides within the request"),
        pytest.param((LOW, 30, 5), (LOW, 90, 80), id="the excess counts, not the usage"),
        pytest.param((HIGH, 6, 7), (HIGH, 40, 90), id="the smaller reserve goes first"),
    ],
)
def test_the_order_for_a_resource_with_requests(signal, first, second):
    """Each pod is (priority, usage, request)."""
    pods = [EvictionCandidate("z", *first), EvictionCandidate("a", *second)]
    assert ranking.rank_pods(reversed(pods), signal) == pods


@pytest.mark.parametrize("signal", [EvictionSignal.NODE_INODES, EvictionSignal.PROCESSES])
def test_without_requests_priority_decides_and_then_usage(signal):
    rows = [("crawler", LOW, 33, 0), ("mailer", LOW, 2, 0), ("database", HIGH, 71, 0)]
    pods = [EvictionCandidate(*row) for row in rows]
    assert ranking.rank_pods(reversed(pods), signal) == pods


def test_system_critical_pods_are_evicted_last():
    pods = [
        EvictionCandidate("within", HIGH, 1, 2),
        EvictionCandidate("cluster", ranking.CRITICAL, 900, 0),
    ]
    assert ranking.rank_pods(reversed(pods), EvictionSignal.MEMORY) == pods


def _pod(**requests):
    """Return a pod with one container per keyword, whose value is its memory and disk request."""
    pod = core.Pod()
    for name, text in requests.items():
        container = pod.spec.containers.add(name=name)
        if text:
            container.resources.requests.get_or_create("memory").string = text
            container.resources.requests.get_or_create("ephemeral-storage").string = text
    return pod


COUNTERS = PodCounters(
    UsageCounters(memory_bytes=300 * MIB, disk_bytes=90 * MIB),
    {
        "main": UsageCounters(memory_bytes=250 * MIB, disk_bytes=60 * MIB),
        "log": UsageCounters(memory_bytes=50 * MIB, disk_bytes=MIB),
    },
    PodDiskUsage({"main": 60 * MIB, "log": MIB}, {"scratch": 29 * MIB}, 40 * MIB, 900, 700),
    processes=12,
)


@pytest.mark.parametrize(
    ("signal", "dedicated_image_fs", "used", "requested"),
    [
        (EvictionSignal.MEMORY, False, 300 * MIB, 200 * MIB),
        (EvictionSignal.PODS_MEMORY, True, 300 * MIB, 200 * MIB),
        (EvictionSignal.NODE_DISK, False, 90 * MIB, 200 * MIB),
        (EvictionSignal.IMAGE_DISK, False, 90 * MIB, 200 * MIB),
        (EvictionSignal.NODE_DISK, True, 50 * MIB, 200 * MIB),
        (EvictionSignal.IMAGE_DISK, True, 40 * MIB, 200 * MIB),
        (EvictionSignal.NODE_INODES, False, 900, 0),
        (EvictionSignal.NODE_INODES, True, 200, 0),
        (EvictionSignal.IMAGE_INODES, True, 700, 0),
        (EvictionSignal.PROCESSES, False, 12, 0),
    ],
)
def test_pod_usage_and_requests_for_each_signal(signal, dedicated_image_fs, used, requested):
    """`dedicated_image_fs` says whether images are on a dedicated file system."""
    candidate = ranking.build_candidate(
        _pod(main="100Mi", log="100Mi"), COUNTERS, signal, dedicated_image_fs=dedicated_image_fs
    )
    assert (candidate.used, candidate.requested) == (used, requested)


@pytest.mark.parametrize(
    ("signal", "available", "message"),
    [
        (
            EvictionSignal.MEMORY,
            80 * MIB,
            "The node was low on resource: memory. Threshold quantity: 100Mi, available: 80Mi. "
            "Container main was using 250Mi, request is 100Mi, has larger consumption of memory. "
            "Container log was using 50Mi, request is 0, has larger consumption of memory. ",
        ),
        (
            EvictionSignal.NODE_DISK,
            80 * MIB,
            "The node was low on resource: ephemeral-storage. Threshold quantity: 100Mi,"
            " available: 80Mi. Container log was using 1Mi, request is 0, has larger consumption"
            ' of ephemeral-storage. Volume "scratch" was using 29Mi. ',
        ),
        (
            EvictionSignal.PROCESSES,
            7,
            "The node was low on resource: pids. Threshold quantity: 104857600, available: 7. ",
        ),
    ],
)
def test_eviction_message_names_the_resource_and_its_consumers(signal, available, message):
    threshold = EvictionThreshold(signal, ThresholdValue(100 * MIB))
    pod = _pod(main="100Mi", log="")
    assert (
        ranking.eviction_message(pod, COUNTERS, threshold, SignalObservation(available, 1 << 30))
        == message
    )


@pytest.mark.parametrize(
    ("signal", "minimum", "available", "used", "expected"),
    [
        (EvictionSignal.NODE_DISK, 10 << 30, 0, [2 << 20], []),
        (EvictionSignal.NODE_DISK, 10 << 30, (10 << 30) - 1, [50 << 20], []),
        (EvictionSignal.NODE_DISK, 10 << 30, 0, [300 << 20], []),
        (EvictionSignal.NODE_DISK, 10 << 30, 0, [2 << 20, 3 << 30], [3 << 30]),
        (EvictionSignal.IMAGE_DISK, 10 << 30, 0, [300 << 20] * 4, [300 << 20] * 4),
        (EvictionSignal.NODE_INODES, 300_000, 0, [20, 5000], []),
        (EvictionSignal.NODE_INODES, 300_000, 0, [20, 100_000], [100_000]),
        (EvictionSignal.MEMORY, 100 << 20, 0, [1], [1]),
    ],
)
def test_a_full_disk_evicts_only_pods_that_free_space(signal, minimum, available, used, expected):
    candidates = [ranking.EvictionCandidate("uid", 0, amount) for amount in used]
    threshold = EvictionThreshold(signal, ThresholdValue(minimum))
    worth = ranking.worth_evicting(
        candidates, threshold, SignalObservation(available, 10 * minimum)
    )
    assert [pod.used for pod in worth] == expected
