"""The faults. Each starts from a healthy cluster, undoes its damage, and returns what it saw."""

from __future__ import annotations

import functools
import json
import random
import time
from collections.abc import Callable
from pathlib import Path

from holdfast.api.features.storagepool import pools
from holdfast.api.local import storage_files
from holdfast.api.objects.storage import replicated
from tests.storage_faults.lab import DISK_SIZE, POD, StorageLab
from tests.support.installed_cluster import FIRST

NODE_DIR = "/var/lib/holdfast/node"
HARMLESS_S = 59.0
"""The longest outage that must destroy nothing with the default toleration."""
STALLED_S = 2.0
"""Writes count as blocked after this long without a commit."""
FILL_PERCENT = 3
"""How much of each disk the filler volume takes until the pool is full."""


def plug(lab: StorageLab, _: random.Random) -> str:
    """Pull the plug of PostgreSQL's machine."""
    return _pull_plug(lab, lab.primary)


def plug_other(lab: StorageLab, rng: random.Random) -> str:
    """Pull the plug of another machine, which PostgreSQL must survive."""
    with lab.undisturbed():
        return _pull_plug(lab, rng.choice(lab.others(lab.primary)))


def plug_leaders(lab: StorageLab, _: random.Random) -> str:
    """Pull the plug of a machine that runs PostgreSQL and leads both Holdfast and the monitors."""
    ceph = ("ceph", f"--conf={NODE_DIR}/{storage_files.CEPH_CONFIG}", "--format=json")
    leader = json.loads(lab.run(FIRST, *ceph, "quorum_status"))["quorum_leader_name"]
    (victim,) = (m["node"] for m in lab.pool()["status"]["monitors"] if m["name"] == leader)
    if victim != lab.primary:
        lab.holdfast("cordon", *lab.others(victim))
        lab.holdfast("delete", "pod", POD)
        lab.wait_for_commit([victim])
        lab.holdfast("uncordon", *lab.others(victim))
    lab.holdfast("member", "transfer", victim)
    lab.check()
    return _pull_plug(lab, victim)


def _pull_plug(lab: StorageLab, victim: str) -> str:
    began_at = time.monotonic()
    lab.machines.power_off(victim)
    outcome = _wait_for_writes_without(lab, victim, began_at)
    lab.machines.power_on(victim)
    return outcome


def _wait_for_writes_without(lab: StorageLab, victim: str, began_at: float) -> str:
    took_s = lab.wait_for_commit(lab.others(victim)) - began_at
    return f"{victim}, writes on {lab.primary} after {took_s:.1f} s"


def pause(lab: StorageLab, _: random.Random) -> str:
    """Pause PostgreSQL's machine until the failover is over."""
    victim, machines = lab.primary, lab.machines
    return _outlive_failover(lab, lambda: machines.pause(victim), lambda: machines.resume(victim))


def isolate(lab: StorageLab, _: random.Random, *, outgoing: bool) -> str:
    """Drop what PostgreSQL's machine sends to the others, or what it receives from them."""
    victim = lab.primary

    def cut() -> None:
        for other in lab.others(victim):
            lab.machines.cut(*((victim, other) if outgoing else (other, victim)), one_way=True)

    return _outlive_failover(lab, cut, lab.machines.heal)


def _outlive_failover(lab: StorageLab, inject: Callable[[], None], undo: Callable[[], None]) -> str:
    """Keep the old server alive past its failover, and have a new row waiting when it returns."""
    victim = lab.primary
    with lab.writers.session(victim) as session:
        lab.writers.insert(victim, session)  # The next row then needs no reads from the volume.
        began_at = time.monotonic()
        inject()
        outcome = _wait_for_writes_without(lab, victim, began_at)
        try:
            lab.writers.insert(victim, session, meanwhile=undo)
        except OSError as error:
            undo()
            return f"{outcome}; the old server: {error}"
    raise AssertionError(f"two writers: {victim} acknowledged a row after its failover")


def cut_link(lab: StorageLab, rng: random.Random) -> str:
    """Drop one direction between two machines for a while. PostgreSQL may or may not move."""
    (speaker, hearer), lasts_s = rng.sample(lab.names, 2), rng.uniform(3, 15)
    lab.machines.cut(speaker, hearer, one_way=True)
    time.sleep(lasts_s)
    lab.machines.heal()
    return f"{speaker} to {hearer} for {lasts_s:.1f} s"


def short_pause(lab: StorageLab, rng: random.Random) -> str:
    """Pause PostgreSQL's machine for less than the toleration."""
    victim = lab.primary
    lasts_s = rng.uniform(0.4, 0.8) * lab.toleration_s if lab.toleration_s else HARMLESS_S
    with lab.undisturbed():
        lab.machines.pause(victim)
        time.sleep(lasts_s)
        lab.machines.resume(victim)
    return f"{victim} for {lasts_s:.1f} s"


def short_cut(lab: StorageLab, _: random.Random) -> str:
    """Cut PostgreSQL's machine off for less than the toleration, which includes reconnecting."""
    victim, lasts_s = lab.primary, lab.toleration_s / 2 if lab.toleration_s else HARMLESS_S
    with lab.undisturbed():
        heals_at = time.monotonic() + lasts_s
        for other in lab.others(victim):
            lab.machines.cut(victim, other)
        time.sleep(max(0, heals_at - time.monotonic()))
        lab.machines.heal()
    return f"{victim} for {lasts_s:.1f} s"


def power_cut(lab: StorageLab, _: random.Random) -> str:
    """Cut the power of all machines at once."""
    lab.machines.power_off(*lab.names)
    began_at = time.monotonic()
    lab.machines.power_on(*lab.names)
    return f"writes {lab.wait_for_commit() - began_at:.1f} s after the power returned"


def wipe(lab: StorageLab, rng: random.Random, *, reboot: bool) -> str:
    """Zero a disk that is in use, and replace it. With `reboot`, its machine restarts first."""
    victim = rng.choice(lab.names)
    (disk,) = (disk for disk in lab.pool()["status"]["disks"] if disk["disk"]["node"] == victim)
    block = f"{NODE_DIR}/{storage_files.DISKS}/{disk['uid']}/block"
    lab.run(victim, "fallocate", "--punch-hole", f"--length={DISK_SIZE}B", block)
    lab.run(victim, "sync", block)
    if reboot:
        lab.machines.power_off(victim)
        lab.machines.power_on(victim)
        lab.wait(
            lambda: any(d["state"] == "Lost" for d in lab.pool()["status"]["disks"]), "a lost disk"
        )
    lab.holdfast("storage", "replace", disk["disk"]["name"])
    return victim


def fill(lab: StorageLab, _: random.Random, *, add_disks: bool) -> str:
    """Fill the pool until writes wait. Recover by adding disks, or by deleting the filler."""
    disks = lab.pool()["status"]["disks"]
    used = max(100 * disk["usedBytes"] // disk["capacityBytes"] for disk in disks)
    reserve = min(100 - used - FILL_PERCENT, pools.RESERVE_PERCENT_MAX)
    filler = Path(__file__).with_name("filler.yaml").read_text()

    def is_blocked() -> bool:
        stalled = time.monotonic() - lab.writers.commits[-1].acknowledged_at > STALLED_S
        return stalled and lab.pool()["status"]["data"]["space"] == replicated.PoolSpace.FULL

    with lab.undisturbed():
        lab.holdfast("storage", "reserve", str(reserve))
        lab.apply(filler)
        lab.wait(is_blocked, "a full pool")
        began_at = time.monotonic()
        if add_disks:
            lab.holdfast("storage", "add", "--no-wait", *(f"{n}={DISK_SIZE}" for n in lab.names))
        else:
            lab.holdfast("delete", "-f", "-", "--timeout=5m", stdin=filler)
            lab.wait(lambda: len(lab.volumes()) == 1, "the deletion of the filler's volume")
        took_s = lab.wait_for_commit() - began_at
        lab.holdfast("storage", "reserve", str(pools.RESERVE_PERCENT_DEFAULT))
        if add_disks:
            lab.holdfast("delete", "-f", "-", "--timeout=5m", stdin=filler)
            for disk in disks:
                lab.holdfast("storage", "remove", "--no-wait", disk["disk"]["name"])
    return f"at {100 - reserve} %, writes {took_s:.1f} s after the remedy began"


FAULTS: dict[str, tuple[Callable[[StorageLab, random.Random], str], int]] = {
    "plug": (plug, 14),
    "plug-other": (plug_other, 5),
    "plug-leaders": (plug_leaders, 2),
    "pause": (pause, 20),
    "cut-outgoing": (functools.partial(isolate, outgoing=True), 10),
    "cut-incoming": (functools.partial(isolate, outgoing=False), 10),
    "cut-link": (cut_link, 13),
    "short-pause": (short_pause, 9),
    "short-cut": (short_cut, 3),
    "power-cut": (power_cut, 5),
    "wipe": (functools.partial(wipe, reboot=False), 3),
    "wipe-reboot": (functools.partial(wipe, reboot=True), 2),
    "full-delete": (functools.partial(fill, add_disks=False), 3),
    "full-add": (functools.partial(fill, add_disks=True), 1),
}
"""Each fault by name, and how often it occurs in every hundred."""


def plan(seed: int, count: int) -> list[str]:
    """Return the names of a run's faults. A shorter run is a prefix of a longer one."""
    rng, deck = random.Random(seed), [name for name, (_, n) in FAULTS.items() for _ in range(n)]
    names: list[str] = []
    while len(names) < count:
        names += rng.sample(deck, len(deck))
    return names[:count]
