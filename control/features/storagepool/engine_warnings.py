"""Translates Ceph's health checks into problems with a proposed step.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.local import storage_files

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolWarning

DAMAGE = "damage"
_DETAILS = f"ceph --conf /var/lib/holdfast/node/{storage_files.CEPH_CONFIG} health detail"


class EngineProblem(NamedTuple):
    """A health check in Holdfast's words."""

    topic: str
    reason: str
    cause: str
    hint: str
    command: str = ""


_BY_CODE = {
    "MON_CLOCK_SKEW": EngineProblem(
        "engine",
        "MonitorClockSkew",
        "the clocks of the monitors' nodes differ",
        "turn on time synchronization",
        "timedatectl set-ntp true",
    ),
    "MON_DISK_(LOW|CRIT)": EngineProblem(
        "engine",
        "MonitorDiskLow",
        "a monitor will stop if its node's own file system fills up further",
        "free some space in the file system of that node's directory",
    ),
    "SLOW_OPS|BLUESTORE_SLOW_OP_ALERT|MDS_SLOW_.*": EngineProblem(
        "engine",
        "SlowRequests",
        "some reads or writes are very slow",
        "look for an overloaded or failing disk, and test the network",
        "holdfast check network",
    ),
    "OSD_SLOW_PING_TIME_.*": EngineProblem(
        "engine",
        "SlowNetwork",
        "the disks' nodes answer each other slowly",
        "test the network",
        "holdfast check network",
    ),
    "RECENT_(MGR_MODULE_)?CRASH": EngineProblem(
        "engine",
        "EngineCrashed",
        "a process of the storage engine has crashed recently",
        "check that the nodes have enough memory, and update their Ceph packages",
    ),
    "DAEMON_OLD_VERSION": EngineProblem(
        "engine",
        "EngineVersionsDiffer",
        "the nodes run different versions of the storage engine",
        "update their Ceph packages, and then reboot them",
        "holdfast reboot --all",
    ),
    "AUTH_INSECURE_SERVICE_(KEY_TYPE|TICKETS)": EngineProblem(
        "engine",
        "WeakCipher",
        "its servers use a cipher with which any key of the pool can become its administrator's",
        "once all of its nodes run the updated Ceph, rotate the keys",
        "holdfast storage rotate-keys",
    ),
    "OSD_(SCRUB_ERRORS|TOO_MANY_REPAIRS)|PG_DAMAGED|BLUESTORE_SPURIOUS_READ_ERRORS": EngineProblem(
        DAMAGE,
        "CopiesDamaged",
        "a disk has returned damaged data",
        "look for I/O errors in the nodes' kernel logs, and replace that disk",
        "holdfast storage replace DISK-NAME NODE=DISK",
    ),
    "OBJECT_UNFOUND": EngineProblem(
        DAMAGE,
        "DataMissing",
        "no working disk has the newest copy of some data",
        "bring back the disks that are down; if they are gone, restore the volumes from a backup",
    ),
    "MDS_DAMAGE": EngineProblem(
        DAMAGE,
        "SharedVolumesDamaged",
        "the directories of ReadWriteMany volumes are damaged",
        "keep your backups of them, and get the details on a node that has a monitor",
        _DETAILS,
    ),
}
_OTHER = EngineProblem(
    "engine",
    "EngineWarning",
    "the storage engine has a warning",
    "get the details on a node that has a monitor",
    _DETAILS,
)


def translate(warning: PoolWarning) -> EngineProblem:
    """Return the problem. Its cause ends with Ceph's own words, for which one can search."""
    matches = (known for codes, known in _BY_CODE.items() if re.fullmatch(codes, warning.code))
    problem = next(matches, _OTHER)
    return problem._replace(cause=f"{problem.cause} (Ceph's {warning.code}: {warning.message})")


def steps_for(warning: PoolWarning, monitor_nodes: Sequence[str]) -> list[RecoveryStep]:
    """Return the steps that end a problem. The other problems' commands only investigate it."""
    problem = translate(warning)
    if warning.code == "MON_CLOCK_SKEW":
        return [RecoveryStep(problem.hint, (problem.command,), node) for node in monitor_nodes]
    if problem.reason == "WeakCipher":
        return [RecoveryStep(problem.hint, (problem.command,))]
    return []
