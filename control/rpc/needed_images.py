"""Images.SelectNeeded, which a node calls before it removes images that it cannot pull again.

A node sees only its own pods, whereas a rollback, a schedule or a failover can bring it a pod of
any workload. It learns only whether the names that it sends are needed, and not by what (I9).
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.client.needed_images import NAMES_MAX, SERVICE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.sessions_pb2 import ImageNames
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.values import names
from holdfast.control.registry.image_references import RESOURCES, images_of
from holdfast.control.rpc.interceptors import Authenticate, leader_only, unary
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.verbs.verbs import RequireLeader

FRESH_S = 10.0
"""How long the result of one pass over the cache answers the requests of all nodes."""


class NeededImagesService:
    """Implements SelectNeeded of holdfast.api.rpc.v1.Images."""

    def __init__(self, cache: Cache, clock: Callable[[], float]) -> None:
        self._cache = cache
        self._clock = clock
        self._scanning = asyncio.Lock()
        self._needed: set[str] = set()
        self._scanned_at = -math.inf

    def handler(self, authenticate: Authenticate, require: RequireLeader) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        method = leader_only(require, self.select)
        call = unary("Images/SelectNeeded", authenticate, ImageNames, method)
        return ServiceHandler(SERVICE, {"SelectNeeded": call})

    async def select(self, request: ImageNames, caller: Identity) -> ImageNames:
        """Return the names of the request that an object refers to. Raises ApiError."""
        if not caller.node:
            raise ApiError(Reason.FORBIDDEN, "only nodes may ask which images are needed")
        if len(request.names) > NAMES_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"names must have at most {NAMES_MAX} items")
        async with self._scanning:
            if not 0 <= self._clock() - self._scanned_at < FRESH_S:
                written = {image for _, image in await scan(self._cache)}
                self._needed = written.union(map(names.image_name, written))
                self._scanned_at = self._clock()
        return ImageNames(names=[name for name in request.names if name in self._needed])


async def scan(cache: Cache) -> set[tuple[str, str]]:
    """Return all images that objects name, as they are written, each after its namespace."""
    custom = filter(kinds.is_custom, cache.resources())
    slices = Slices()
    needed: set[tuple[str, str]] = set()
    for resource in (*RESOURCES, *custom):
        for entry in cache.list(resource):
            needed.update((entry.key.namespace, image) for image in images_of(entry) if image)
            await slices.pause()
    return needed
