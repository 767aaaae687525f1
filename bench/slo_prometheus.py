"""Has Prometheus compute attainment and burn rates from the requests of the `slo` benchmark.

The client's own record of its requests is backfilled into a new database as counters, so nothing
that Holdfast measured enters the result. The queries have the form of Sloth's recording rules.
"""

from __future__ import annotations

import bisect
import contextlib
import json
import math
import os
import shutil
import subprocess
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from bench.slo_load import SentRequest
from tests.support.ports import free_port
from tests.support.waiting import until


def find_prometheus() -> Path | None:
    """Return the binary that $PROMETHEUS names or that is on PATH. promtool must be beside it."""
    path = shutil.which(os.environ.get("PROMETHEUS", "prometheus"))
    return Path(path) if path else None


def error_ratios(
    binary: Path,
    requests: Mapping[str, Sequence[SentRequest]],
    latency_s: float,
    windows: Sequence[str],
    now: float,
) -> dict[tuple[str, str], float]:
    """Return the share of bad requests by case and window. NaN stands for no requests."""
    ratios = {}
    with tempfile.TemporaryDirectory(prefix="hf-bench-") as name:
        directory = Path(name)
        (directory / "samples").write_text("".join(_open_metrics(requests, latency_s, now)))
        backfill = ("tsdb", "create-blocks-from", "openmetrics", "samples", "data")
        promtool = binary.with_name("promtool")
        subprocess.run([promtool, *backfill], cwd=directory, check=True, capture_output=True)
        with _server(binary, directory) as url:
            for window in windows:
                bad, total = (f"sum by (case) (rate({m}_total[{window}]))" for m in ("bad", "all"))
                query = urllib.parse.urlencode({"query": f"{bad} / {total}", "time": now})
                with urllib.request.urlopen(f"{url}/api/v1/query?{query}", timeout=60) as reply:
                    for series in json.load(reply)["data"]["result"]:
                        ratios[series["metric"]["case"], window] = float(series["value"][1])
    return ratios


def _open_metrics(
    requests: Mapping[str, Sequence[SentRequest]], latency_s: float, now: float
) -> Iterator[str]:
    first = min(request.finished_at for sent in requests.values() for request in sent)
    for metric in ("all", "bad"):
        yield f"# TYPE {metric} counter\n"
        for case, sent in requests.items():
            times = sorted(
                request.finished_at
                for request in sent
                if metric == "all" or not request.succeeded or request.duration_s > latency_s
            )
            for second in range(int(first) - 1, math.ceil(now)):
                yield f'{metric}_total{{case="{case}"}} {bisect.bisect(times, second)} {second}\n'
    yield "# EOF\n"


@contextlib.contextmanager
def _server(binary: Path, directory: Path) -> Iterator[str]:
    """Run Prometheus without targets on the database in a directory, and yield its URL."""
    address = f"127.0.0.1:{free_port()}"
    (directory / "prometheus.yml").write_text("{}")
    flags = ("--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=error")

    def is_ready() -> bool:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{address}/-/ready"):
            return True
        return False

    with subprocess.Popen(
        [binary, *flags, f"--web.listen-address={address}"], cwd=directory
    ) as process:
        try:
            until(is_ready, "Prometheus to start", 120)
            yield f"http://{address}"
        finally:
            process.kill()
