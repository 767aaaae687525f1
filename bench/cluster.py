"""Start a local cluster with `holdfast up` for a benchmark, and purge it afterwards.

Its nodes are hollow: as in Kubemark, they run no real containers. The control node's metrics come
from /proc and /metrics, as they would for an operator.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path

import psutil

PORT = 17444
METRIC = re.compile(r"^(\w+)(?:\{le=\"([^\"]+)\"\})? ([-+.\deInf]+)$")


@dataclass(frozen=True)
class BenchmarkCluster:
    """A running cluster. `data_dir` contains its kubeconfig."""

    data_dir: Path

    @property
    def kubeconfig(self) -> Path:
        return self.data_dir / "admin.kubeconfig"

    def processes(self, program: str) -> Iterator[psutil.Process]:
        """Yield the processes that run one of this cluster's programs."""
        for process in psutil.process_iter(["cmdline"]):
            cmdline = process.info["cmdline"] or []
            if f"holdfast.{program}" in cmdline and any(
                str(self.data_dir) in word for word in cmdline
            ):
                yield process

    def process(self, program: str) -> psutil.Process:
        """Return the process that runs one of this cluster's programs."""
        for process in self.processes(program):
            return process
        raise RuntimeError(f"no {program} process runs in {self.data_dir}")

    def leader(self) -> psutil.Process:
        """Return the process of the leading control node. Raises LookupError if none answers."""
        for process in self.processes("control"):
            with contextlib.suppress(LookupError):
                if self.metrics(process)["holdfast_leads"][""]:
                    return process
        raise LookupError(f"no control node leads in {self.data_dir}")

    def metrics(self, control: psutil.Process | None = None) -> dict[str, dict[str, float]]:
        """Return a control node's metrics by name and then by bucket ("" for a plain value).

        The default is the first control node. Raises LookupError if it does not answer.
        """
        try:
            words = control.cmdline() if control else ["--metrics-port", str(PORT + 2)]
            url = f"http://127.0.0.1:{words[words.index('--metrics-port') + 1]}/metrics"
            with urllib.request.urlopen(url, timeout=30) as reply:
                text = reply.read().decode()
        except (OSError, ValueError, HTTPException, psutil.Error) as error:
            raise LookupError(f"no metrics: {error}") from error
        samples: dict[str, dict[str, float]] = {}
        for line in text.splitlines():
            if match := METRIC.match(line):
                samples.setdefault(match[1], {})[match[2] or ""] = float(match[3])
        return samples


def lag_p99_s(before: dict[str, dict[str, float]], after: dict[str, dict[str, float]]) -> float:
    """Return the p99 event loop lag between two scrapes, interpolated within its bucket."""
    name = "holdfast_loop_lag_seconds_bucket"
    counts = {bound: after[name][bound] - before[name][bound] for bound in after[name]}
    p99_rank = 0.99 * counts["+Inf"]
    lower, count_below = 0.0, 0.0
    for bound, count in counts.items():
        if count >= p99_rank:
            upper = lower if bound == "+Inf" else float(bound)
            return lower + (upper - lower) * (p99_rank - count_below) / max(
                1.0, count - count_below
            )
        lower, count_below = float(bound), count
    return lower


@contextlib.contextmanager
def hollow(nodes: int, control: int = 1, api_workers: int = 0) -> Iterator[BenchmarkCluster]:
    """Run a cluster with `nodes` Ready hollow nodes and `control` control nodes.

    SIGTERM stops the cluster, as Ctrl-C does. Call this in the main thread.
    """
    data_dir = Path(tempfile.mkdtemp(prefix="hf-bench-"))
    data_dir_args = ["--data-dir", str(data_dir)]
    argv = [sys.executable, "-m", "holdfast.cli.main"]
    up_command = [
        *argv,
        "up",
        "--detach",
        "--runtime",
        "hollow",
        "--nodes",
        str(nodes),
        *data_dir_args,
    ]
    up_command += ["--control", str(control)]
    if api_workers:
        up_command += ["--api-workers", str(api_workers)]
    previous_handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        subprocess.run([*up_command, "--port", str(PORT)], check=True, stdout=sys.stderr)
        yield BenchmarkCluster(data_dir)
    finally:
        subprocess.run([*argv, "down", "--purge", *data_dir_args], check=False, stdout=sys.stderr)
        shutil.rmtree(data_dir, ignore_errors=True)
        signal.signal(signal.SIGTERM, previous_handler)
