"""The agent's side of self-fencing: track the pods that opted in, and renew the node's lease.

A pod opts in if it must never run twice. When the lease from the control plane expires, a separate
watchdog process stops these pods. This module calls them held pods, after the file `held` that
lists them for the watchdog.

A container of such a pod starts only after three steps, in this order: the watchdog knows the pod,
the lease is valid, and the control plane then confirms that the pod should still run here. A pod
that was replaced while this node was unreachable therefore never starts again, however late the
agent learns of it.

Files are read and written in threads, so that a stalled disk does not stop the heartbeats.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
import time
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.storage import claims, fencing
from holdfast.api.objects.storage.fencing import ClaimedVolume
from holdfast.node import host
from holdfast.node.fencing import protocol
from holdfast.node.fencing.lease import FencingLease
from holdfast.node.machine.instructions import RecordPodEvent
from holdfast.node.machine.state import SandboxState
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping
    from pathlib import Path

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.cgroups import CgroupManager
    from holdfast.node.machine.pod import PodMachine
    from holdfast.node.object_cache import NodeObjectCache

RENEW_S = 2.0  # The interval between lease renewals.
RETRY_S = 0.25  # The delay after a renewal that failed.
WATCHDOG_EXIT_S = 5.0  # The longest wait for the watchdog to exit after the last pod is gone.
NO_LEASE = (
    "the node has no lease: no control node has responded recently, or one is still replacing "
    "the node's pods"
)
FENCED = RecordPodEvent(
    "Warning",
    "SelfFenced",
    f"The node stopped this pod because it could not renew its lease for {fencing.LEASE_S:g} s,"
    f" and the pod has the annotation {fencing.ANNOTATION}",
)

log = structlog.get_logger()


def boottime() -> float:
    """Return the seconds since boot, including time spent in suspend."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class FencingManager:
    """Renews the fencing lease and supervises the watchdog. Start `run` as a task."""

    def __init__(
        self,
        data: Path,
        objects: NodeObjectCache,
        cgroups: CgroupManager,
        get_pods: Callable[[], Mapping[str, PodMachine] | None],
        record: Callable[[PodMachine, RecordPodEvent], None] = lambda _machine, _event: None,
        request_lease: Callable[[], Awaitable[bool]] | None = None,
    ) -> None:
        """Build a manager for the agent's directory `data`.

        `get_pods` returns this node's pods by UID, or None until they are synced. `record` records
        an Event about a pod. `request_lease` requests a lease renewal and returns whether it was
        granted.
        """
        self._record = record
        self._started: set[str] = set()  # Pods that were allowed to run under the lease.
        self._fenced: set[str] = set()  # Pods that were stopped and have no Event yet.
        self._write_lock = asyncio.Lock()  # Files are written in the order of the changes.
        self._request_lease = request_lease
        self._directory = data / protocol.DIRECTORY
        self._objects = objects
        self._cgroups = cgroups
        self._synced_pods = get_pods
        self._boot = host.boot_id()
        self._lease = FencingLease()
        self._held_pods: dict[str, protocol.FencedPod] = {}
        self._saved: tuple[protocol.FencedPod, ...] = ()  # The pods that the watchdog's file lists.
        self._loaded = False
        self._has_checked_running_pods = False
        self._needed = asyncio.Event()  # Set while there are pods to fence.
        self._watchdog_start_lock = asyncio.Lock()
        self._process: subprocess.Popen[bytes] | None = None

    async def run(self) -> None:
        """Renew the lease and keep the watchdog running while there are pods to fence."""
        while True:
            renewed = False
            try:
                await self._load()
                if await self._hold_running_pods():
                    await self._needed.wait()
                elif not self._needed.is_set():
                    await asyncio.sleep(RETRY_S)
                    continue
                await self._release_gone_pods()
                if not self._held_pods:
                    await self._await_watchdog_exit()
                    continue
                await self._ensure_watchdog()
                if renewed := await self._renew():
                    self._report_fenced()
            except OSError as error:
                log.warning("failed to maintain self-fencing", why=str(error))
            await asyncio.sleep(RENEW_S if renewed else RETRY_S)

    async def check_start(self, pod: core.Pod, sandbox_id: str) -> str:
        """Return why the pod's containers must not start now, or "". Raises ApiError or OSError."""
        await self._load()
        uid = pod.metadata.uid
        if not await self._needs_fencing(pod):
            return ""
        self._hold(uid, sandbox_id)
        await self._save()
        await self._ensure_watchdog()
        if not self._lease.allows_start(boottime()) and not await self._renew():
            return NO_LEASE
        if uid not in self._lease.confirmed:
            if not await self._objects.should_run(pod):
                return "the pod is no longer assigned to this node"
            self._lease.confirmed.add(uid)
        self._started.add(uid)
        return ""

    async def _needs_fencing(self, pod: core.Pod) -> bool:
        if not fencing.asks_for_fencing(pod) or mirrors.is_static(pod):
            return False
        return pod.metadata.uid in self._held_pods or not await self._has_local_data(pod)

    def _hold(self, uid: str, sandbox_id: str) -> None:
        path = self._cgroups.path
        self._held_pods[uid] = protocol.FencedPod(uid, path(uid), path(uid, sandbox_id))
        self._needed.set()

    async def _hold_running_pods(self) -> bool:
        """Hold the running pods that the file has lost. Return whether all have been checked."""
        if self._has_checked_running_pods or (machines := self._synced_pods()) is None:
            return self._has_checked_running_pods
        with contextlib.suppress(ApiError):
            for uid, machine in list(machines.items()):
                is_running = machine.sandbox_state is SandboxState.READY
                is_unlisted = is_running and uid not in self._held_pods
                if is_unlisted and await self._needs_fencing(machine.pod):
                    await self._renew()  # The watchdog would stop the pod without a lease.
                    self._hold(uid, machine.sandbox_id)
                    self._started.add(uid)
            self._has_checked_running_pods = True
        return self._has_checked_running_pods

    async def _has_local_data(self, pod: core.Pod) -> bool:
        """Return whether the pod's volumes tie it to this node, so that it needs no fencing."""
        volumes = []
        for name in claims.used_by(pod):
            claim = await self._objects.claim(pod.metadata.namespace, name)
            if claim is not None:
                volumes.append(
                    ClaimedVolume(claim, await self._objects.volume(claim.spec.volumeName))
                )
        return fencing.is_node_bound(volumes)

    async def _renew(self) -> bool:
        """Request a lease renewal, and return whether it was granted.

        If the old lease had expired meanwhile, the pods that ran under it count as fenced.
        """
        sent_at = boottime()
        if self._request_lease is None or not await self._request_lease():
            return False
        previous_expiry = self._lease.until_s
        self._lease.renew(sent_at)
        async with self._write_lock:
            await asyncio.to_thread(self._write_until, self._lease.until_s)
        if boottime() >= previous_expiry:
            self._fenced |= self._started
            self._started = set()
        return True

    def _report_fenced(self) -> None:
        """Record Events for fenced pods. This has to wait until a control node responds again."""
        if (machines := self._synced_pods()) is not None:
            for uid in self._fenced & machines.keys():
                self._record(machines[uid], FENCED)
            self._fenced.clear()

    async def _release_gone_pods(self) -> None:
        """Stop tracking the pods that are gone, or that do not ask for fencing any more."""
        if (machines := self._synced_pods()) is None:
            return
        released = [
            uid
            for uid in self._held_pods
            if uid not in machines or not fencing.asks_for_fencing(machines[uid].pod)
        ]
        for uid in released:
            del self._held_pods[uid]
            self._lease.confirmed.discard(uid)
            self._started.discard(uid)
        await self._save()

    async def _ensure_watchdog(self) -> None:
        """Start the watchdog if it is needed and not running. Raises OSError."""
        async with self._watchdog_start_lock:
            if self._held_pods and (self._process is None or self._process.poll() is not None):
                # A watchdog also exits if its files are deleted or truncated.
                async with self._write_lock:
                    await asyncio.to_thread(self._write_until, self._lease.until_s)
                await self._save(is_forced=True)
                self._process = await asyncio.to_thread(start_watchdog, self._directory)

    async def _await_watchdog_exit(self) -> None:
        """Wait for the watchdog, which exits on its own after the last pod is gone."""
        self._needed.clear()
        if self._process is not None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                await asyncio.to_thread(self._process.wait, WATCHDOG_EXIT_S)

    async def _load(self) -> None:
        """Load the previous agent's state once. Raises OSError.

        The files must not be overwritten until they have been read.
        """
        if self._loaded:
            return
        async with self._write_lock:
            if not self._loaded:
                self._saved, until_s = await asyncio.to_thread(self._read)
                self._lease = FencingLease(until_s)
                self._held_pods = {pod.uid: pod for pod in self._saved}
                self._started = set(self._held_pods)
                self._loaded = True
        if self._held_pods:
            self._needed.set()

    def _read(self) -> tuple[tuple[protocol.FencedPod, ...], float]:
        fenced_pods, until_s = protocol.NOTHING, 0.0
        with contextlib.suppress(FileNotFoundError):
            fenced_pods = protocol.parse((self._directory / protocol.HELD).read_text())
            until_s = protocol.parse_expiry((self._directory / protocol.UNTIL).read_text())
        return (fenced_pods.pods, until_s) if fenced_pods.boot == self._boot else ((), 0.0)

    async def _save(self, *, is_forced: bool = False) -> None:
        """Write the held pods to the watchdog's file if they have changed. Raises OSError."""
        async with self._write_lock:
            pods = tuple(self._held_pods.values())
            if is_forced or pods != self._saved:
                await asyncio.to_thread(self._write_held, pods)
                self._saved = pods

    def _write_held(self, pods: tuple[protocol.FencedPod, ...]) -> None:
        self._directory.mkdir(mode=0o700, exist_ok=True)
        data = protocol.serialize(protocol.FencedPods(self._boot, pods)).encode()
        atomic_files.write(self._directory / protocol.HELD, data, Durability.NONE, ORDINARY_MODE)

    def _write_until(self, until_s: float) -> None:
        """Overwrite the expiry in place.

        The text has a fixed length, so a reader sees either the old or the new value.
        """
        self._directory.mkdir(mode=0o700, exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC
        file = os.open(self._directory / protocol.UNTIL, flags, 0o600)
        try:
            os.pwrite(file, f"{until_s:020.3f}\n".encode(), 0)
        finally:
            os.close(file)


def start_watchdog(directory: Path) -> subprocess.Popen[bytes]:
    """Start the watchdog in a session of its own, so that it outlives the agent. Raises OSError."""
    process = subprocess.Popen(
        [sys.executable, "-Pm", protocol.PROGRAM, str(directory)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        start_new_session=True,
    )
    assert process.stdout is not None
    with process.stdout as output:
        if not output.read(1):
            raise OSError("the fencing watchdog did not start")
    return process


def stop_watchdog(data: Path) -> None:
    """Stop the watchdog after its pods are gone.

    `data` is the agent's directory. Raises OSError.
    """
    directory = data / protocol.DIRECTORY
    if directory.is_dir():
        command = [sys.executable, "-Pm", protocol.PROGRAM, "--end", str(directory)]
        if subprocess.run(command, check=False).returncode:
            raise OSError("the fencing watchdog did not stop")
