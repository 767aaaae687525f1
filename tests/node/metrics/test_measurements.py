"""Read cgroup files of both versions, and write what was read in Prometheus' text format."""

from __future__ import annotations

import asyncio

import pytest
from prometheus_client.parser import text_string_to_metric_families

from holdfast.node.metrics.containers import CgroupMeasurement, CgroupSubject, cadvisor_text
from holdfast.node.metrics.pods import TerminationCounter
from holdfast.node.stats.cgroup_metrics import CgroupMetricsReader, DiskIo
from holdfast.system.metrics import unix_socket
from holdfast.system.metrics.exposition import MetricFamily, MetricsText
from holdfast.system.metrics.histogram import BucketCounts
from tests.node.machine.driver import PodDriver, pod

V1 = {
    "cpuacct/c/cpuacct.usage": "3000000000",
    "cpuacct/c/cpuacct.stat": "user 200\nsystem 100",
    "cpu/c/cpu.shares": "2",
    "cpu/c/cpu.cfs_period_us": "100000",
    "cpu/c/cpu.cfs_quota_us": "50000",
    "cpu/c/cpu.stat": "nr_periods 9\nnr_throttled 4\nthrottled_time 500000000",
    "memory/c/memory.stat": "rss 1\ntotal_rss 60\ntotal_cache 40\ntotal_mapped_file 5\n"
    "total_swap 7\ntotal_inactive_file 30",
    "memory/c/memory.usage_in_bytes": "100",
    "memory/c/memory.max_usage_in_bytes": "120",
    "memory/c/memory.limit_in_bytes": "9223372036854771712",
    "memory/c/memory.oom_control": "oom_kill_disable 0\nunder_oom 0\noom_kill 1",
    "pids/c/pids.current": "3",
    "blkio/c/blkio.throttle.io_serviced": "8:0 Read 1\n8:0 Write 2\n8:0 Total 3\nTotal 3",
    "blkio/c/blkio.throttle.io_service_bytes": "8:0 Read 512\n8:0 Write 1024\nTotal 1536",
}
V2 = {
    "c/cpu.stat": "usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000\n"
    "nr_periods 9\nnr_throttled 4\nthrottled_usec 500000",
    "c/cpu.weight": "1",
    "c/cpu.max": "50000 100000",
    "c/memory.stat": "anon 60\nfile 40\nfile_mapped 5\ninactive_file 30",
    "c/memory.current": "100",
    "c/memory.peak": "120",
    "c/memory.max": "max",
    "c/memory.swap.current": "7",
    "c/memory.events": "low 0\nmax 3\noom 2\noom_kill 1",
    "c/pids.current": "3",
    "c/io.stat": "8:0 rbytes=512 wbytes=1024 rios=1 wios=2 dbytes=0 dios=0",
}
VALUES = {
    "cpu_usage_seconds_total": 3,
    "cpu_user_seconds_total": 2,
    "cpu_system_seconds_total": 1,
    "cpu_cfs_periods_total": 9,
    "cpu_cfs_throttled_periods_total": 4,
    "cpu_cfs_throttled_seconds_total": 0.5,
    "spec_cpu_shares": 2,
    "spec_cpu_period": 100000,
    "spec_cpu_quota": 50000,
    "spec_memory_limit_bytes": 0,
    "memory_usage_bytes": 100,
    "memory_max_usage_bytes": 120,
    "memory_working_set_bytes": 70,
    "memory_rss": 60,
    "memory_cache": 40,
    "memory_mapped_file": 5,
    "memory_swap": 7,
    "oom_events_total": 1,
    "threads": 3,
}


def reader_of(mount, version, files):
    for name, text in files.items():
        (mount / name).parent.mkdir(parents=True, exist_ok=True)
        (mount / name).write_text(f"{text}\n")
    return CgroupMetricsReader(mount, version)


def parse(text):
    families = text_string_to_metric_families(text.decode())
    return [sample for family in families for sample in family.samples]


@pytest.mark.parametrize(("version", "files"), [(1, V1), (2, V2)])
def test_both_cgroup_versions_give_the_same_values(tmp_path, version, files):
    reader = reader_of(tmp_path, version, files)
    assert reader.values("c") == VALUES
    assert reader.disk_io("c") == {"8:0": DiskIo(1, 2, 512, 1024)}
    assert reader.values("gone") == reader.disk_io("gone") == {}


def test_a_controller_that_is_not_enabled_gives_no_values(tmp_path):
    stat = "usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000"
    assert sum(reader_of(tmp_path, 2, {"c/cpu.stat": stat}).values("c").values()) == 6


def test_an_image_name_stays_one_label():
    image = 'a"} 1\nforged{b="\\'
    subject = CgroupSubject("default", "web", "uid", "id", "main", image)
    measurement = CgroupMeasurement(subject, "c", VALUES, interfaces={"eth0": range(16)})
    by_name = {sample.name: sample for sample in parse(cadvisor_text([measurement], 2, 8, 1.0))}
    assert by_name["container_memory_rss"].labels["image"] == image
    assert by_name["container_network_transmit_packets_dropped_total"].value == 11
    assert "forged" not in by_name


@pytest.mark.parametrize(("since", "expected"), [(0.0, [1]), (2000.0, [])])
def test_an_exit_is_counted_once_by_the_agent_that_saw_it(since, expected):
    driver, text = PodDriver(pod()), MetricsText()
    counter = TerminationCounter({driver.machine.uid: driver.machine}, since)
    driver.run()
    driver.exited(code=139)
    counter.observe(driver.machine)
    counter.observe(driver.machine)
    counter.collect(text)
    labels = {"container_type": "container", "exit_code": "139", "reason": "Error"}
    families = text_string_to_metric_families(text.encode().decode())
    samples = [(sample.labels, sample.value) for family in families for sample in family.samples]
    assert samples == [(labels, count) for count in expected]


def test_histogram_buckets_are_cumulative():
    histogram, text = BucketCounts((1, 2)), MetricsText()
    for duration_s in (1, 1.5, 9):
        histogram.observe(duration_s)
    text.add_histogram(MetricFamily("wait_seconds", "Waits."), histogram)
    assert [sample.value for sample in parse(text.encode())] == [1, 2, 3, 11.5, 3]


async def test_a_program_serves_its_metrics_until_it_stops(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # The path of a socket is limited to 107 bytes.
    path = (tmp_path / unix_socket.NAME).relative_to(tmp_path)
    family = MetricFamily("things_total", "Things.")
    server = asyncio.create_task(unix_socket.serve(path, "demo", lambda text: text.add(family, 3)))
    while (text := await unix_socket.read(path)) is None:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    values = {sample.name: sample.value for sample in parse(text)}
    assert values["things_total"] == 3
    assert values["holdfast_demo_process_resident_memory_bytes"] > 0
    server.cancel()
    await asyncio.gather(server, return_exceptions=True)
    assert await unix_socket.read(path) is None
