"""A storage pool on small disks, and a team that fills it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.integration.drills.drill import Drill
from tests.support.installed_cluster import FIRST, WAIT_S
from tests.support.waiting import until

DISKS = "/var/lib/holdfast/node/storage/disks"
TEAM = Path(__file__).with_name("filler.yaml")
GIB = 1 << 30


def status(pool: Drill) -> Any:
    return pool.observer.request("GET", "/apis/holdfast.dev/v1/storagepools/replicated")["status"]


def wait_for(pool: Drill, description: str, holds: Callable[[Any], object]) -> None:
    try:
        until(lambda: holds(status(pool)), description, WAIT_S, 1)
    finally:
        pool.type(FIRST, "holdfast storage status")


def as_team(pool: Drill, script: str) -> str:
    return pool.cluster.holdfast("exec", "-n", "team", "writer", "--", "sh", "-ec", script)
