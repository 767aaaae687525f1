"""Performs the parts of a conversion's steps that create objects or wait for them.

Each can be repeated. It raises UnmovableError if the move must fail, and ApiError with the reason
Unavailable if the dispatcher should report that it waits, and try again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import moves
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, csi
from holdfast.api.rpc.v1.volume_moves_pb2 import VolumeMoveRequest
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeLocation
from holdfast.control.controllers.persistentvolume.lifecycle import attached_volume
from holdfast.control.features.volumes import readers, rebinding
from holdfast.control.features.volumes.moves import conversions
from holdfast.control.features.volumes.moves.conversions import NAMESPACE
from holdfast.control.features.volumes.moves.move_rules import UnmovableError
from holdfast.control.features.volumes.moves.relay import CopyEnd
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import MovedVolume, VolumeMove
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry

POLLS_MAX = 150
"""A step reports what it waits for only after this many polls, because a short wait is normal."""


class ConversionSteps(NamedTuple):
    """The work for one VolumeMove in one leader term."""

    cache: Cache
    registry: Registry
    term: int
    move: VolumeMove
    poll_s: float = 0.2

    async def check_admission(self) -> None:
        """Fail if a quota or a policy would reject a write that the move needs later."""
        cache, move = self.cache, self.move
        intents = [conversions.claim_update(cache, move, moved) for moved in move.status.volumes]
        await self._commit(intents, dry_run=True)
        if moves.leaves_pool(move) and move.status.phase not in moves.HOLDING:
            node = move.status.targetNode
            reader = readers.build_reader(cache, moves.RESOURCE, move, intents[0].message, node)
            await self._create("pods", reader, dry_run=True)

    async def provision(self) -> None:
        """Create the new replicated volumes."""
        for moved in self.move.status.volumes:
            helper = conversions.build_helper_claim(self.cache, self.move, moved)

            async def obstacle(helper: core.PersistentVolumeClaim = helper) -> str:
                await self._create(claims.CLAIMS, helper)
                entry = self.cache.get(claims.CLAIMS, NAMESPACE, name := helper.metadata.name)
                if entry is not None and claims.is_bound(entry.message):
                    return ""
                return f"waiting for the new volume (holdfast why pvc/{name} -n {NAMESPACE})"

            await self._wait(obstacle)

    async def mount(self, moved: MovedVolume, *, is_final: bool) -> tuple[CopyEnd, CopyEnd]:
        """Have the replicated volume mounted, and return the sender and the receiver of a copy."""
        await self._wait(lambda: self._mount_obstacle(moved, is_final=is_final))
        status, mount = self.move.status, self.mount_of(moved)
        assert mount is not None, "nothing has run since it was found"
        send, receive = (
            VolumeMoveRequest(move_uid=self.move.metadata.uid, volume=name, final=is_final)
            for name in (moved.volumeName, moved.targetVolumeName)
        )
        if moves.enters_pool(self.move):
            send.action, receive.action = send.SEND, receive.RECEIVE_MOUNTED
            receive.mount.CopyFrom(mount[1])
        else:
            send.action, receive.action = send.SEND_MOUNTED, receive.RECEIVE
            send.mount.CopyFrom(mount[1])
        source, target = status.sourceNode or mount[0], status.targetNode or mount[0]
        return CopyEnd(source, send), CopyEnd(target, receive)

    def mount_of(self, moved: MovedVolume) -> tuple[str, VolumeLocation] | None:
        """Return the node and the place at which the replicated volume is mounted, or None."""
        namespace, name = self.move.metadata.namespace, moved.claimName
        location = VolumeLocation(namespace=namespace, claim=name)
        if moves.enters_pool(self.move):
            namespace, name = self._pod_key(moved)
        mount = readers.best_mount(self.cache, namespace, name)
        if mount is None or not readiness.pod_active(mount[0]):
            return None
        location.pod_uid, location.pod_volume = mount[0].metadata.uid, mount[1]
        return mount[0].spec.nodeName, location

    async def wait_until_unmounted(self) -> None:
        """Wait for the end of the helper pods and the reader, which their controllers delete."""

        async def obstacle() -> str:
            for moved in self.move.status.volumes:
                if pod := self.cache.get("pods", *self._pod_key(moved)):
                    return f"waiting for node {pod.message.spec.nodeName} to unmount the volume"
            return ""

        await self._wait(obstacle)

    async def disown_fields(self) -> None:
        """Leave the claims' fields to those who apply their manifests."""
        await self._commit([*conversions.disown_fields(self.cache, self.move)])

    async def wait_until_reclaimed(self) -> None:
        """Wait until the old volumes are deleted, except for those that are retained."""

        async def obstacle() -> str:
            for moved in self.move.status.volumes:
                old = self.cache.get(claims.VOLUMES, "", moved.volumeName)
                if old and old.message.spec.persistentVolumeReclaimPolicy == "Delete":
                    return f"the old volume is not deleted yet (holdfast why pv/{old.key.name})"
            return ""

        await self._wait(obstacle)

    def _pod_key(self, moved: MovedVolume) -> tuple[str, str]:
        if moves.enters_pool(self.move):
            return NAMESPACE, conversions.helper_name(self.move, moved)
        return self.move.metadata.namespace, readers.name_for(self.move, moved.claimName)

    async def _mount_obstacle(self, moved: MovedVolume, *, is_final: bool) -> str:
        cache, move = self.cache, self.move
        if mount := self.mount_of(moved):
            # A pod that was deleted by force can go on writing until its node is detached.
            if not is_final:
                return ""
            for entry in cache.list(csi.ATTACHMENTS):
                node = entry.message.spec.nodeName
                if attached_volume(entry.message) == moved.volumeName and node != mount[0]:
                    return f"waiting for node {node} to unmount the volume"
            return ""
        namespace, name = self._pod_key(moved)
        if (pod := cache.get("pods", namespace, name)) is not None:
            if readiness.pod_finished(pod.message) and not pod.is_deleting:
                raise UnmovableError(f'pod "{name}" has failed: {pod.message.status.message}')
        elif moves.enters_pool(move):
            await self._create("pods", conversions.build_helper_pod(move, moved))
        else:
            claim = conversions.claim_of(cache, move, moved).message
            intent = readers.creation(cache, moves.RESOURCE, move, claim, move.status.targetNode)
            if intent is None:
                return f'waiting for a pod of claim "{moved.claimName}" to start'
            await self._commit([intent])
        return f"waiting for the volume to be mounted (holdfast why pod/{name} -n {namespace})"

    async def _create(
        self, resource: str, item: core.Pod | core.PersistentVolumeClaim, *, dry_run: bool = False
    ) -> None:
        key = resource, item.metadata.namespace, item.metadata.name
        if self.cache.get(*key) is None:
            await self._commit([Intent(IntentVerb.CREATE, *key, item)], dry_run=dry_run)

    async def _commit(self, intents: Sequence[Intent], *, dry_run: bool = False) -> None:
        if not intents:
            return
        result, *_ = await self.registry.commit(
            intents, rebinding.MOVE_CONTROLLER, term=self.term, atomic=True, dry_run=dry_run
        )
        if isinstance(result, ApiError):
            if result.reason in (Reason.FORBIDDEN, Reason.INVALID, Reason.BAD_REQUEST):
                raise UnmovableError(result.message)
            raise ApiError(Reason.UNAVAILABLE, result.message)

    async def _wait(self, find_obstacle: Callable[[], Awaitable[str]]) -> None:
        for _ in range(POLLS_MAX):
            if not (obstacle := await find_obstacle()):
                return
            await asyncio.sleep(self.poll_s)
        raise ApiError(Reason.UNAVAILABLE, obstacle)
