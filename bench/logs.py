"""Measure a search of 1 GB of logs of deleted pods on three real nodes.

Containers would take minutes to print that much, so the benchmark writes JSON logs into their log
directories as rotated files. A rollout then deletes the pods, and the agents archive the files. The
search runs through the `holdfast` command. The reference is grep on the uncompressed files.
"""

from __future__ import annotations

import os
import random
import resource
import subprocess
import time
from pathlib import Path

import psutil

from bench.results import emit
from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.support.cluster import Cluster, cluster
from tests.support.waiting import until

RUNS = 3
TOTAL_BYTES = int(os.environ.get("HOLDFAST_BENCH_LOGS_MB", "1000")) * 10**6
FILE_BYTES = 10 << 20
REPLICAS = 6
LINES_PER_S = 500
MATCH_EVERY_S = 20
"""One line in 10,000 reports a timeout."""
SEARCHES = {
    "word": ["--grep", "timeout"],
    "regexp": ["-i", "--grep", r"upstream (timeout|reset) after \d+"],
}
DEPLOYMENT = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: {REPLICAS}
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command: [sh, -c, "trap 'echo last words; exit' TERM; while :; do sleep 60 & wait; done"]
"""


def build_messages(rng: random.Random) -> list[bytes]:
    """Return templates of request logs, each with a place for its time and its trace ID."""
    paths = ("/api/cart", "/api/items", "/api/orders", "/api/users", "/healthz", "/static/img")
    return [
        (
            '%s.%09dZ stdout F {"level":"info","msg":"request completed","trace":"%016x",'
            f'"method":"{rng.choice(("GET", "GET", "POST"))}",'
            f'"path":"{rng.choice(paths)}/{rng.randrange(10**5)}",'
            f'"status":{rng.choice((200, 200, 200, 204, 404))},'
            f'"time_ms":{rng.expovariate(0.05):.2f},'
            f'"client":"10.244.{rng.randrange(8)}.{rng.randrange(256)}"}}\n'
        ).encode()
        for _ in range(20_000)
    ]


def write_logs(directory: Path, messages: list[bytes], rng: random.Random) -> int:
    """Write a container's share of the logs, and return how many lines report a timeout."""
    second, timeouts = int(time.time()) - 6000, 0
    bytes_left, number = TOTAL_BYTES // REPLICAS, 0
    while bytes_left > 0:
        number += 1
        with (directory / f"0.log.{number}").open("wb") as file:
            while file.tell() < min(FILE_BYTES, bytes_left):
                second += 1
                stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second)).encode()
                if second % MATCH_EVERY_S == 0:
                    file.write(b"%s.0Z stderr F upstream timeout after 5000 ms\n" % stamp)
                    timeouts += 1
                file.writelines(
                    message % (stamp, index * 1_999_993, rng.getrandbits(64))
                    for index, message in enumerate(rng.choices(messages, k=LINES_PER_S))
                )
            bytes_left -= file.tell()
    return timeouts


def grep_cpu_s(paths: list[Path]) -> float:
    """Return the CPU time that grep takes to search the files."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(["grep", "timeout", *paths], check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def cpu_s(pids: list[int]) -> float:
    return sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids)


def peak_mb(pids: list[int]) -> float:
    """Return the highest peak memory of the processes since the last call."""
    peaks = []
    for pid in pids:
        status = Path(f"/proc/{pid}/status").read_text()
        peaks.append(int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6)
        Path(f"/proc/{pid}/clear_refs").write_text("5")
    return max(peaks)


def measure(local_cluster: Cluster, total_mb: float, timeouts: int) -> None:
    programs = {
        "agent": local_cluster.pids("holdfast.node"),
        "control": local_cluster.pids("holdfast.control"),
    }
    all_pids = programs["agent"] + programs["control"]
    for program, pids in programs.items():
        peak_mb(pids)
        emit(f"logs.{program}_before_mb", peak_mb(pids), "MB")
    for name, options in SEARCHES.items():
        rates, walls = [], []
        for _ in range(RUNS):
            cpu_before, started_at = cpu_s(all_pids), time.monotonic()
            output = local_cluster.holdfast("logs", "deploy/web", "--since", "2h", *options)
            walls.append(time.monotonic() - started_at)
            rates.append(total_mb / max(cpu_s(all_pids) - cpu_before, 0.01))
            if (count := output.count("\n")) != timeouts:
                raise RuntimeError(f"the search found {count} of {timeouts} lines")
        emit(f"logs.{name}.mb_per_core_s", rates, "MB/s")
        emit(f"logs.{name}.wall_s", walls, "s")
    for program, pids in programs.items():
        emit(f"logs.{program}_peak_mb", peak_mb(pids), "MB")


def main() -> None:
    rng = random.Random(1)
    with cluster() as local_cluster:
        local_cluster.holdfast("up", "--detach", "--nodes", "3")
        local_cluster.holdfast("apply", "-f", "-", stdin=DEPLOYMENT)
        local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=120s")
        nodes = LocalClusterSettings(local_cluster.data_dir).node_dir("node-1").parent
        directories, messages = list(nodes.glob("*/logs/default_web-*/main")), build_messages(rng)
        timeouts = sum(write_logs(directory, messages, rng) for directory in directories)
        paths = [path for directory in directories for path in directory.iterdir()]
        total_mb = sum(path.stat().st_size for path in paths) / 1e6
        emit("logs.total_mb", total_mb, "MB")
        rates = [total_mb / max(grep_cpu_s(paths), 0.001) for _ in range(RUNS)]
        emit("logs.reference.grep_mb_per_core_s", rates, "MB/s")

        local_cluster.holdfast("rollout", "restart", "deployment/web")
        until(lambda: not any(map(Path.exists, directories)), "the old pods are deleted", 300)
        until(lambda: not any(nodes.glob("*/log-archive/*/*/*.log")), "compression", 300)
        archived = sum(path.stat().st_size for path in nodes.glob("*/log-archive/*/*/*.zst"))
        emit("logs.compression_ratio", total_mb * 1e6 / archived, "x")
        measure(local_cluster, total_mb, timeouts)

        pod, started_at = directories[0].parent.name.split("_")[1], time.monotonic()
        last_line = local_cluster.holdfast("logs", pod, "--search", "--tail=1")
        if last_line != f"[pod/{pod}/main] last words\n":
            raise RuntimeError(f"the deleted pod's last line is {last_line!r}")
        emit("logs.last_line_of_deleted_pod_s", time.monotonic() - started_at, "s")


if __name__ == "__main__":
    main()
