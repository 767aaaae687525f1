"""Record which pods of the chaos workload have processes on a machine.

The script census.py runs there and scans /proc. It reports a "member" line for each process of a
StatefulSet pod, periodic snapshots of all pods, and the stalls of the servers that are probed.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from tests.chaos.evidence import Evidence, LiveMember, PodProcess, ProcessSnapshot, ProcessStall
from tests.chaos.inventory import Host
from tests.chaos.load.scripts import Script

SCRIPT = Path(__file__).with_name("census.py")
MARK = "holdfast-chaos-member"
"""The marker in a StatefulSet pod's command line, before its name and UID (workload.yaml)."""
POD_MARK = "holdfast-chaos-pod"
"""The marker in the command line of every other pod."""


async def count(host: Host, seconds: float, now: Callable[[], float], evidence: Evidence) -> None:
    """Run census.py on `host`, and add the processes that it finds to `evidence` until cancelled.

    The remote script exits after `seconds`, and is then restarted. `now` returns the seconds since
    the chaos run began.
    """

    def record_line(at_s: float, record: Sequence[Any]) -> None:
        kind, *rest = record
        if kind == "member":
            evidence.lives.append(LiveMember(at_s, host.machine.name, *rest))
        elif kind == "stall":
            evidence.stalls.append(ProcessStall(at_s, host.machine.name, *rest))
        else:
            pods = tuple(PodProcess(*row) for row in rest[0])
            evidence.snapshots.append(ProcessSnapshot(at_s, host.machine.name, pods))

    await Script(host, SCRIPT, now, record_line).run(f"{MARK},{POD_MARK}", seconds)
