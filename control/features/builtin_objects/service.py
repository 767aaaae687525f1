"""Creates the shipped CRDs and the classes "standard" again, when an administrator asks for it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.crd import definitions
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.builtin_objects import STORAGE_GROUP
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.builtin_objects_pb2 import RestoreBuiltinsReply, RestoreBuiltinsRequest
from holdfast.control.access.authorization import authorize
from holdfast.control.audit import recording
from holdfast.control.features.volumes import snapshot_class
from holdfast.control.informer import wait_until
from holdfast.control.registry import Intent, IntentVerb, shipped_crds
from holdfast.control.registry.bootstrap import IDENTITY, storage_class_creation
from holdfast.control.registry.registry import CREATED_ONCE
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.registry import Registry

ESTABLISHED_S = 10.0
"""How long the new CRDs of one group may take until they accept objects."""


class BuiltinObjectsService:
    """Implements holdfast.api.rpc.v1.BuiltinObjects on the leader."""

    def __init__(
        self, cache: Cache, registry: Registry, bundles: Iterable[shipped_crds.CrdBundle]
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._bundles = {bundle.group: bundle for bundle in bundles}

    async def restore(
        self, request: RestoreBuiltinsRequest, caller: Identity
    ) -> RestoreBuiltinsReply:
        """Create what is missing of the groups that the cluster has once had. Raises ApiError."""
        recording.record_read("create", CRD_RESOURCE)
        authorize(caller, "*", "*.*", view=self._cache)
        cache, reply = self._cache, RestoreBuiltinsReply()
        known = [STORAGE_GROUP, *(g for g in self._bundles if cache.get(CREATED_ONCE, "", g))]
        if unknown := set(request.groups).difference(known):
            message = f'groups: "{min(unknown):.253}" must be one of {", ".join(known)}'
            raise ApiError(Reason.BAD_REQUEST, message)
        for group in dict.fromkeys(request.groups or known):
            if group == STORAGE_GROUP:
                has_default = claims.default_class(cache.list(claims.CLASSES))
                await self._create(storage_class_creation(is_default=not has_default), reply)
            else:
                await self._create_definitions(self._bundles[group], reply)
            if group == snapshots.GROUP and self._is_established(snapshots.CLASSES):
                await self._create(snapshot_class.creation(cache), reply)
        return reply

    async def _create_definitions(
        self, bundle: shipped_crds.CrdBundle, reply: RestoreBuiltinsReply
    ) -> None:
        cache, created = self._cache, []
        for crd in await asyncio.to_thread(shipped_crds.shipped_definitions, bundle):
            name = crd.metadata.name
            intent = Intent(IntentVerb.CREATE, CRD_RESOURCE, "", name, crd)
            if not self._registry.has(intent) and not shipped_crds.fits_installed(cache, crd):
                reason = "the other CRDs of its group are of another version"
                reply.failures.append(f"the CRD {name} was not created, because {reason}")
            elif await self._create(intent, reply):
                created.append(name)
        try:
            async with concurrency.timeout(ESTABLISHED_S):
                await wait_until(
                    cache, lambda: all(map(self._is_established, created)), CRD_RESOURCE
                )
        except TimeoutError:
            reply.failures.append(f"the CRDs of {bundle.group} are not established yet")

    async def _create(self, intent: Intent, reply: RestoreBuiltinsReply) -> bool:
        """Create an object unless it exists, and return whether it is new."""
        name = f"{intent.resource}/{intent.name}"
        if entry := self._registry.find(intent):
            if entry.is_deleting:
                reply.failures.append(f"{name} is still being deleted")
            return False
        # With this field manager, a CRD steps aside for an add-on's, as in a new cluster.
        (result,) = await self._registry.commit([intent], IDENTITY)
        if isinstance(result, ApiError):
            reply.failures.append(f"{name} was not created: {result.message}")
            return False
        reply.created.append(name)
        return True

    def _is_established(self, name: str) -> bool:
        entry = self._cache.get(CRD_RESOURCE, "", name)
        return entry is not None and definitions.read(entry.data).established
