"""Move a 2 GB volume between two real nodes, and measure how long its pod is stopped.

The volume holds two files of 1 GB. The pod keeps overwriting pages of one of them, as a
database would. `HOLDFAST_BENCH_VOLUME_MB` sets another size.
"""

from __future__ import annotations

import os
import time

from bench.results import emit
from tests.machines.light import journals
from tests.support.cluster import HOLDFAST, cluster, node_address

SIZE_MB = int(os.environ.get("HOLDFAST_BENCH_VOLUME_MB", "2048"))
RUNS = 3
MOVE_S_MAX = 1800.0


def main() -> None:
    """Run the benchmark. It fails if a move loses the pod's last write."""
    total_s, stopped_s = [], []
    with cluster() as lab, node_address(lab):
        lab.run(HOLDFAST, "up", "--detach", "--nodes", "2", timeout_s=journals.WAIT_S)
        journals.deploy(lab)
        (directory,) = journals.volume_directories(lab)
        for name in ("static", "pages"):
            with (directory / name).open("wb") as file:
                for _ in range(SIZE_MB // 2):
                    file.write(os.urandom(1 << 20))
        for _ in range(RUNS):
            started_at = time.monotonic()
            lab.run(HOLDFAST, "volume", "move", journals.CLAIM, timeout_s=MOVE_S_MAX)
            journals.ready_pod(lab)
            total_s.append(time.monotonic() - started_at)
            (directory,) = journals.volume_directories(lab)
            (stop, stop_time), (start, start_time) = journals.starts_and_stops(directory)[-2:]
            assert (stop, start) == ("stop", "start")
            stopped_s.append(start_time - stop_time)
    emit("volume_move.total_s", total_s, "s")
    emit("volume_move.stopped_s", stopped_s, "s")


if __name__ == "__main__":
    main()
