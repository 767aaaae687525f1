"""Test how node and pod usage is computed from /proc, cgroups and the disk."""

from __future__ import annotations

import os

import pytest

from holdfast.node.stats import collector, counters, disks, kernel
from holdfast.node.stats.cgroup_stats import CgroupReader, CgroupUsage
from holdfast.node.stats.counters import PodCounters, StatsSample, UsageCounters
from holdfast.node.stats.disks import DiskUsageCache, PodDirectories

STAT = b"""cpu  100 20 30 4000 50 6 7 800 0 0
cpu0 1 1 1 1 1 1 1 1 0 0
intr 12 0
btime 1700000000
"""
MEMINFO = b"""MemTotal:        1000 kB
MemFree:          300 kB
Inactive:         250 kB
Inactive(file):   200 kB
"""
DEV = b"""Inter-|   Receive                            |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes  packets errs drop
    lo: 999 1 0 0 0 0 0 0 999 1 0 0 0 0 0 0
  eth0:1000 1 0 0 0 0 0 0 2000 1 0 0 0 0 0 0
 veth1: 10 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0
"""
ROUTE = b"""Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT
veth1\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0
eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0
"""
ID = "ab" * 32
MOUNTS = (
    f"31 22 0:26 / /sys/fs/cgroup rw - tmpfs tmpfs rw\n"
    f"99 22 0:50 / /run/containerd/io.containerd.runtime.v2.task/k8s.io/{ID}/rootfs rw,relatime"
    r" shared:9 - overlay overlay rw,lowerdir=/l/1:/l/2,upperdir=/a\040b/fs,workdir=/w"
).encode()


def test_proc_files_are_parsed():
    # With 100 ticks per second: the CPUs' busy time in seconds, and the boot time.
    assert kernel.parse_cpu_time(STAT, 100) == (1.63, 1700000000)
    assert kernel.parse_meminfo(MEMINFO) == (1000 << 10, 500 << 10)
    assert kernel.default_route_interface(ROUTE) == "eth0"
    assert kernel.default_route_interface(ROUTE.splitlines()[0]) == ""
    assert kernel.parse_network_bytes(DEV, "eth0") == (1000, 2000)
    assert kernel.parse_network_bytes(DEV) == (1010, 2020)
    assert kernel.parse_writable_layers(MOUNTS) == {
        ID: "/a b/fs"
    }  # each container's writable layer


@pytest.mark.parametrize(
    ("version", "files"),
    [
        (
            1,
            {
                "memory/h/poda/memory.usage_in_bytes": "5000\n",
                "memory/h/poda/memory.stat": "inactive_file 1\ntotal_inactive_file 1000\n",
                "memory/h/poda/cgroup.procs": "77\n78\n",
                "cpuacct/h/poda/cpuacct.usage": "3000000\n",
            },
        ),
        (
            2,
            {
                "h/poda/memory.current": "5000\n",
                "h/poda/memory.stat": "anon 3\ninactive_file 1000\n",
                "h/poda/cgroup.procs": "77\n78\n",
                "h/poda/cpu.stat": "usage_usec 3000\nuser_usec 9\n",
            },
        ),
    ],
)
def test_cgroup_usage(tmp_path, version, files):
    for name, text in files.items():
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    groups = CgroupReader(tmp_path, version)
    assert groups.read("h/poda") == CgroupUsage(3000, 4000)
    assert groups.process("h/poda") == 77  # the PID of the cgroup's first process
    assert groups.read("h/podb") is None
    assert groups.process("h/podb") == 0


def _cpu(before, after, uid="a"):
    """Return a pod's CPU microseconds per second between the samples `before` and `after`."""
    usage = counters.usage(before, after)
    return {item.uid: item for item in usage.pods}[uid].amounts.cpu_micros


def _sample(now, cpu_us, started_at=100.0, received=0):
    """Return a sample of the counters of a node with one pod, taken at time `now`.

    `started_at` is the time at which the pod started, and `received` its received network bytes.
    """
    pod = PodCounters(
        UsageCounters(started_at, cpu_us, 7, 8, received),
        {"main": UsageCounters(started_at, cpu_us)},
    )
    return StatsSample(now, UsageCounters(50.0, cpu_us), {"a": pod})


@pytest.mark.parametrize(
    ("before", "now", "micros"),
    [
        (_sample(200.0, 1_000_000), _sample(210.0, 6_000_000), 500_000),
        (None, _sample(110.0, 5_000_000), 500_000),  # Measured from the pod's start.
        # The pod restarted at 205, which reset its counter.
        (_sample(200.0, 9_000_000), _sample(210.0, 1_000_000, started_at=205.0), 200_000),
        # A very short interval does not inflate the rate.
        (None, _sample(100.1, 100_000), 100_000),
    ],
)
def test_rates(before, now, micros):
    """`before` and `now` are consecutive samples, and `micros` is CPU microseconds per second."""
    assert _cpu(before, now) == micros
    assert counters.usage(before, now).pods[0].containers[0].amounts.cpu_micros == micros


def test_the_totals_of_this_host(tmp_path):
    host = collector.read_host_counters(tmp_path)
    totals = counters.host_totals(StatsSample(200.5, host, {}))
    assert (totals.measured_at, totals.cpu_ns) == (200, host.cpu_us * 1000)
    assert totals.memory_bytes >= host.memory_bytes
    assert totals.rss_bytes > 0


def test_network_counter_reset():
    usage = counters.usage(_sample(200, 0, received=5000), _sample(210, 0, received=1000))
    assert usage.pods[0].amounts.received_bytes_s == 100
    assert (usage.pods[0].amounts.memory_bytes, usage.pods[0].amounts.disk_bytes) == (7, 8)


def test_files_are_counted_once_and_not_through_links(tmp_path):
    outside = tmp_path / "outside"
    outside.mkdir()
    (outside / "large").write_bytes(bytes(1 << 20))
    top = tmp_path / "top"
    (top / "deep" / "deeper").mkdir(parents=True)
    (top / "deep" / "deeper" / "one").write_bytes(b"x" * (256 << 10))
    os.link(top / "deep" / "deeper" / "one", top / "again")
    (top / "link").symlink_to(outside)
    size, inodes = disks.size_of(str(top))
    assert 256 << 10 <= size < 300 << 10
    assert inodes == 4
    assert disks.size_of(str(tmp_path / "none")) == (0, 0)


def test_pod_disk_usage(tmp_path):
    for name in ("logs", "layer", "scratch"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").write_bytes(b"x" * (64 << 10))
    directories = PodDirectories(
        {"main": (str(tmp_path / "logs"), str(tmp_path / "layer"))},
        {"scratch": str(tmp_path / "scratch")},
    )
    cache = DiskUsageCache()
    assert cache.usage(directories).total_bytes == 0
    cache.count([directories])  # walks the directories and caches their sizes
    usage = cache.usage(directories)
    assert usage.containers["main"] >= 128 << 10
    assert 64 << 10 <= usage.volumes["scratch"] < usage.containers["main"]
    cache.count([])
    assert cache.usage(directories).total_bytes == 0
