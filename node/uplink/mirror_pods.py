"""Create, update and delete the mirror pods that represent this node's static pods in the API.

The manifest on the node is the source of truth, so a mirror pod that is deleted or changed is
recreated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import TYPE_CHECKING

import structlog

from holdfast.api.client import Client, Reflector, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import mirrors
from holdfast.node.machine import status
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.nodestatus import NodeDescription
from holdfast.node.pod_manager import PodManager
from holdfast.node.timers import TimerHeap

if TYPE_CHECKING:
    from holdfast.node.machine.pod import PodMachine

GATHER_S = 0.05
"""How long to wait for further changes, so that they share one batch of writes."""
RETRY_S = 5.0

log = structlog.get_logger()


class MirrorPodSyncer:
    """Syncs mirror pods. Start `run` as a task; it sleeps until `changed` is set.

    `watch` is the reflector of the node's pods.
    """

    def __init__(
        self,
        client: Client,
        node_info: NodeDescription,
        pods: PodManager,
        watch: Reflector,
        timers: TimerHeap,
    ) -> None:
        self.changed = asyncio.Event()
        self._client = client
        self._node = node_info.name
        self._host_ip = node_info.internal_ip
        self._additional_ips = node_info.additional_ips
        self._pods = pods
        self._watch = watch
        self._timers = timers
        self._sent: dict[str, bytes] = {}  # The last status sent for each mirror pod, by UID.

    async def run(self, reported: asyncio.Event) -> None:
        """Sync until cancelled. Nothing is written before `reported` is set.

        The caller sets that event once the static pod manifests are loaded.
        """
        while True:
            await self.changed.wait()
            await reported.wait()
            await self._watch.synced.wait()
            await asyncio.sleep(GATHER_S)
            self.changed.clear()
            try:
                await self._write()
            except ApiError as error:
                log.warning("failed to sync mirror pods", why=error.message)
                await asyncio.sleep(RETRY_S)
                self.changed.set()

    async def _write(self) -> None:
        static_pods = {
            (machine.pod.metadata.namespace, machine.pod.metadata.name): machine
            for machine in self._pods.machines.values()
            if mirrors.is_static(machine.pod)
        }
        mirror_pods = {
            key: pod for key, pod in self._watch.objects.items() if mirrors.is_mirror(pod)
        }
        missing = [
            machine
            for key, machine in static_pods.items()
            if key not in mirror_pods
            and machine.lifecycle in (PodLifecycle.LIVE, PodLifecycle.OVER)
        ]
        writes = [
            write
            for key, mirror in mirror_pods.items()
            for write in self._changes(mirror, static_pods.get(key))
        ]
        if missing:
            node = await self._client.get("nodes", self._node)
            writes += [
                Write(WriteVerb.CREATE, "pods", message=mirrors.build_mirror_pod(static.pod, node))
                for static in missing
            ]
        uids = {pod.metadata.uid for pod in mirror_pods.values()}
        self._sent = {uid: data for uid, data in self._sent.items() if uid in uids}
        if not writes:
            return
        for outcome in await self._client.batch(writes):
            if outcome.error is not None:
                self._sent.clear()
                raise outcome.error

    def _changes(self, mirror: core.Pod, machine: PodMachine | None) -> Iterator[Write]:
        """Yield the write that deletes a stale mirror pod or updates its status, if one is needed.

        `machine` is the static pod's state machine, or None if the static pod is gone.
        """
        meta = mirror.metadata
        is_current = machine is not None and meta.annotations.get(mirrors.MIRROR) == machine.uid
        if machine is None or not is_current or meta.HasField("deletionTimestamp"):
            yield Write(
                WriteVerb.DELETE,
                "pods",
                namespace=meta.namespace,
                name=meta.name,
                uid=meta.uid,
                grace_period_s=0,
            )
            return
        pod_status = status.build(machine, self._host_ip, self._timers.now(), self._additional_ips)
        data = pod_status.SerializeToString(deterministic=True)
        if self._sent.get(meta.uid) != data:
            self._sent[meta.uid] = data
            status_update = core.Pod(status=pod_status)
            status_update.metadata.namespace = meta.namespace
            status_update.metadata.name = meta.name
            yield Write(
                WriteVerb.UPDATE, "pods", message=status_update, subresource="status", uid=meta.uid
            )
