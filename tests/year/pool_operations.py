"""What happens to the storage pool, and to the databases on it, during a year."""

from __future__ import annotations

from functools import partial

import psutil

from holdfast.api.features.storagepool import pools
from holdfast.api.objects.storage import replicated
from tests.machines.light import storage_pools
from tests.support.waiting import until
from tests.year import checkers
from tests.year.teams import COMMAND_S, TIMEOUT, NamespaceUser, YearTeam

DISK_SIZE = "3Gi"
_FILLER = """
apiVersion: v1
kind: Pod
metadata: {name: filler}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: localhost/year:1
    command: [sh, -c, 'dd if=/dev/urandom of=/data/fill bs=1M count=350 conv=fsync && sleep 999']
    volumeMounts: [{name: data, mountPath: /data}]
  volumes:
  - name: data
    ephemeral:
      volumeClaimTemplate:
        spec:
          storageClassName: replicated
          accessModes: [ReadWriteOnce]
          resources: {requests: {storage: 1Gi}}
"""
"""Writes more than the tenth of a disk that the largest reserve leaves."""

_until = partial(until, most_s=COMMAND_S, poll_s=storage_pools.POLL_S)


def convert(workload: str, team: YearTeam) -> None:
    """Move a database into the pool or, if it is there, out of it."""
    before = team.claim(workload)
    wanted = "standard" if team.is_replicated(workload) else replicated.CLASS
    team.holdfast("volume", "move", before.metadata.name, f"--to-class={wanted}")
    checkers.eventually(lambda: checkers.workloads_run(team))
    after = team.claim(workload)
    assert (after.metadata.uid, after.spec.storageClassName) == (before.metadata.uid, wanted)


def fail_over(team: YearTeam) -> None:
    """Stop the agent of PostgreSQL's node, where the server runs on, until it is replaced."""
    node = team.pod("db").spec.nodeName
    agents = map(psutil.Process, team.lab.pids("holdfast.node"))
    (agent,) = (each for each in agents if any(word.endswith(node) for word in each.cmdline()))
    agent.suspend()
    try:
        _until(lambda: checkers.runs_elsewhere(team, "db", node), "PostgreSQL has failed over")
    finally:
        agent.resume()
    checkers.eventually(lambda: checkers.nodes_serve(team))
    storage_pools.wait_for_phase(team.lab, pools.PoolPhase.HEALTHY)


def replace_disk(team: YearTeam) -> None:
    """Replace the disk of PostgreSQL's node by a new one."""
    node = team.pod("db").spec.nodeName

    def disks() -> set[str]:
        listed = (entry["disk"] for entry in storage_pools.status(team.lab)["disks"])
        return {disk["name"] for disk in listed if disk["node"] == node}

    old = disks()
    team.admin.holdfast("storage", "replace", node)
    _until(lambda: disks() and disks().isdisjoint(old), "the old disk has left the pool")
    storage_pools.wait_for_phase(team.lab, pools.PoolPhase.HEALTHY)


def fill(team: YearTeam) -> None:
    """Let somebody else fill the pool under PostgreSQL, until the administrator makes room."""

    def is_full() -> bool:
        return storage_pools.status(team.lab)["data"].get("space") == replicated.PoolSpace.FULL

    admin = NamespaceUser(team.lab, team.admin.config, "default")
    admin.holdfast("apply", "-f", "-", "--wait", TIMEOUT, stdin=_FILLER)
    admin.holdfast("storage", "reserve", str(pools.RESERVE_PERCENT_MAX))
    _until(is_full, "the pool is full")
    explanation = team.lab.attempt(*team.command("why", "pvc/db")).stdout
    assert "full" in explanation, f"`why pvc/db` says: {explanation}"
    admin.holdfast("storage", "reserve", str(pools.RESERVE_PERCENT_DEFAULT))
    _until(lambda: not is_full(), "the pool has room")
    admin.holdfast("delete", "pod", "filler", "--cascade=foreground", TIMEOUT)


def replicate_postgres(team: YearTeam) -> None:
    """Move PostgreSQL into the pool, unless it is there."""
    if not team.is_replicated("db"):
        convert("db", team)
