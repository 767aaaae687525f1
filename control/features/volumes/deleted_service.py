"""The gRPC service DeletedVolumes, which writes PersistentVolumes for callers who may not."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import cache
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.client.deleted_volumes import SERVICE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.api.objects.storage.deleted import DeletionState, ReclaimOutcome
from holdfast.api.rpc.v1 import deleted_volumes_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.authorization import authorize, decide
from holdfast.control.features.volumes import deleted_volumes, kept_variables
from holdfast.control.rpc.interceptors import leader_only, unary

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.manager import RpcGuards
    from holdfast.control.features.volumes.deleted_volumes import DeletedVolumeEntry
    from holdfast.control.planning.diagnosis.context import Permits
    from holdfast.control.registry import Registry
    from holdfast.control.registry.intents import Intent

IDENTITY = identity.for_controller("deleted-volumes")
LISTED_MAX = 5000
_SHORT_POOL = (replicated.PoolSpace.NEARLY_FULL, replicated.PoolSpace.FULL)
_SLICE_ITEMS = 100
"""How many objects a search reads before it lets other work run."""


class DeletedVolumeService:
    """Implements holdfast.api.rpc.v1.DeletedVolumes. The methods raise ApiError."""

    def __init__(
        self,
        view: Cache,
        registry: Registry,
        clock: Callable[[], float],
        usage_of: Callable[[str, str], Awaitable[ClaimUsage]],
    ) -> None:
        """`usage_of` asks the node about a claim, given its namespace and name."""
        self._usage_of = usage_of
        self._view = view
        self._registry = registry
        self._clock = clock

    def handlers(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        """Yield the handler to register with the gRPC server."""
        methods = {
            name: unary(
                f"DeletedVolumes/{name}", rpc.authenticate, request, leader_only(rpc.require, call)
            )
            for name, request, call in (
                ("List", wire.ListDeletedVolumesRequest, self.list_volumes),
                ("Preview", wire.PreviewDeletionRequest, self.preview),
                ("Adopt", wire.AdoptVolumeRequest, self.adopt),
                ("Discard", wire.DiscardVolumeRequest, self.discard),
            )
        }
        yield ServiceHandler(SERVICE, methods)

    async def list_volumes(
        self, request: wire.ListDeletedVolumesRequest, caller: Identity
    ) -> wire.ListDeletedVolumesReply:
        """Return the volumes that the caller may see."""
        found = await self._search(self._permits(caller), request.namespace, request.name)
        found.sort(key=lambda each: (-each.record.deleted_at, each.record.name))
        return wire.ListDeletedVolumesReply(volumes=map(self._describe, found[:LISTED_MAX]))

    async def preview(
        self, request: wire.PreviewDeletionRequest, caller: Identity
    ) -> wire.PreviewDeletionReply:
        """Say what deleting each claim of a namespace would do to its data."""
        view, reply = self._view, wire.PreviewDeletionReply()
        if not request.namespace:
            raise ApiError(Reason.BAD_REQUEST, "namespace is required")
        authorize(caller, "list", claims.CLAIMS, namespace=request.namespace, view=view)
        wanted, listed = {*request.claims}, view.list(claims.CLAIMS, request.namespace)
        chosen = [each.message for each in listed if each.key.name in wanted or not wanted]
        for start in range(0, len(chosen), _SLICE_ITEMS):
            found = await asyncio.gather(*map(self._preview, chosen[start : start + _SLICE_ITEMS]))
            reply.claims.extend(filter(None, found))
        return reply

    async def _preview(self, claim: PersistentVolumeClaim) -> wire.ClaimDeletionPreview | None:
        """A node that does not answer is taken to have room."""
        meta, name = claim.metadata, claim.spec.volumeName
        volume = self._view.get(claims.VOLUMES, "", name)
        if volume is None or not claims.refers_to(volume.message, claim):
            return None
        if (outcome := deleted.outcome_of(volume.message)) is ReclaimOutcome.KEPT:
            if claims.is_builtin(volume.message):
                is_short = (await self._usage_of(meta.namespace, meta.name)).no_room_if_deleted
            else:
                pool = self._view.get(replicated.POOLS, "", replicated.POOL_NAME)
                is_short = pool is not None and pool.message.status.data.space in _SHORT_POOL
            outcome = ReclaimOutcome.NO_ROOM if is_short else outcome
        return wire.ClaimDeletionPreview(name=meta.name, volume_name=name, outcome=outcome)

    async def adopt(
        self, request: wire.AdoptVolumeRequest, caller: Identity
    ) -> wire.AdoptVolumeReply:
        """Give a volume to a claim, and its variables back. A repeated call succeeds."""
        namespace, view, permits = request.namespace, self._view, self._permits(caller)
        if not (request.name and namespace and request.claim):
            raise ApiError(Reason.BAD_REQUEST, "name, namespace and claim are required")
        authorize(
            caller, "update", claims.CLAIMS, namespace=namespace, name=request.claim, view=view
        )
        authorize(caller, "delete", "pods", namespace=namespace, view=view)
        named = view.get(claims.CLAIMS, namespace, request.claim)
        replaced = await self._preview(named.message) if named else None
        candidates = await self._search(permits, "", request.name)
        if (claim := view.get(claims.CLAIMS, namespace, request.claim)) is None:
            message = f"the claim {namespace}/{request.claim} does not exist"
            raise ApiError(Reason.NOT_FOUND, message)
        volume = view.get(claims.VOLUMES, "", request.name)
        if not candidates and volume and claims.refers_to(volume.message, claim.message):
            return wire.AdoptVolumeReply(volume_name=request.name)
        found = _choose(candidates, request.name, request.node)
        is_own = found.record.namespace == namespace
        if not (is_own and deleted_volumes.may_reach(view, permits, "create", found.record)):
            authorize(caller, "create", claims.VOLUMES, view=view)
        intent = deleted_volumes.plan_adoption(view, found, claim)
        if replaced is not None and replaced.outcome == ReclaimOutcome.NO_ROOM:
            raise ApiError(
                Reason.CONFLICT,
                f"the storage is nearly full, so the present data of the claim {request.claim}"
                " would be erased at once: free some space, or name a new claim with --claim",
            )
        variables = kept_variables.plan_return(view, found.record, claim.message)
        await self._commit(intent, *variables.intents)
        return wire.AdoptVolumeReply(
            volume_name=intent.name,
            restored_variables=variables.restored,
            withheld_variables=variables.withheld,
            withheld_secret=variables.secret,
        )

    async def discard(
        self, request: wire.DiscardVolumeRequest, caller: Identity
    ) -> wire.DiscardVolumeReply:
        """Have a volume erased."""
        if not request.name:
            raise ApiError(Reason.BAD_REQUEST, "name is required")
        view, permits = self._view, self._permits(caller)
        found = _choose(await self._search(permits, "", request.name), request.name, request.node)
        if not deleted_volumes.may_reach(view, permits, "delete", found.record):
            namespace = found.record.namespace
            authorize(caller, "delete", claims.CLAIMS, namespace=namespace, view=view)
            authorize(caller, "delete", claims.VOLUMES, view=view)
        if found.state is not DeletionState.ERASING:
            await self._commit(deleted_volumes.plan_discard(view, found))
        return wire.DiscardVolumeReply()

    def _permits(self, caller: Identity) -> Permits:
        @cache
        def permits(verb: str, resource: str, namespace: str, name: str) -> bool:
            view = self._view
            return decide(caller, verb, resource, namespace=namespace, name=name, view=view).allowed

        return permits

    async def _search(
        self, permits: Permits, namespace: str, name: str
    ) -> list[DeletedVolumeEntry]:
        # A volume can pass from its object to its holder's list while the search pauses.
        found: dict[tuple[str, str], DeletedVolumeEntry] = {}
        for index, each in enumerate(deleted_volumes.find_all(self._view, self._clock()), 1):
            if index % _SLICE_ITEMS == 0:
                await asyncio.sleep(0)
            if each is None or name not in ("", each.record.name):
                continue
            is_selected = namespace in ("", each.record.namespace)
            if is_selected and deleted_volumes.may_reach(self._view, permits, "list", each.record):
                found[each.node, each.record.handle] = each
        return list(found.values())

    def _describe(self, found: DeletedVolumeEntry) -> wire.DeletedVolume:
        record = found.record
        return wire.DeletedVolume(
            name=record.name,
            node=found.node,
            state=found.state,
            namespace=record.namespace,
            claim=record.claim,
            namespace_gone=not deleted_volumes.has_namespace(self._view, record),
            deleted_at=record.deleted_at,
            expires_at=record.expires_at,
            size=record.size,
            storage_class=record.storage_class,
            access_modes=filter(None, record.access_modes.split(",")),
            volume_mode=record.volume_mode,
            claim_labels=record.claim_labels,
        )

    async def _commit(self, *intents: Intent) -> None:
        result, *_ = await self._registry.commit(intents, IDENTITY, atomic=True)
        if isinstance(result, ApiError):
            raise result


def _choose(candidates: list[DeletedVolumeEntry], name: str, node: str) -> DeletedVolumeEntry:
    found = [each for each in candidates if node in ("", each.node)]
    if not found:
        message = f'there is no deleted volume "{name}": `holdfast volume list` shows them'
        raise ApiError(Reason.NOT_FOUND, message)
    if len(found) > 1:
        places = " and ".join(each.place for each in found)
        raise ApiError(Reason.BAD_REQUEST, f'{places} have a volume "{name}": choose with --node')
    return found[0]
