"""Adds the gRPC service UserAccess to a control node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.user_access_pb2 import ListOwnNamespacesReply, ListOwnNamespacesRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.users import SERVICE
from holdfast.control.access.rbac.authorizer import grants
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.manager import ControlManager, RpcGuards


def register(manager: ControlManager) -> None:
    """Add the service."""

    async def list_own(_: ListOwnNamespacesRequest, caller: Identity) -> ListOwnNamespacesReply:
        return ListOwnNamespacesReply(namespaces=await own_namespaces(manager.cache, caller))

    def handlers(rpc: RpcGuards) -> Iterator[ServiceHandler]:
        name, method = "ListOwnNamespaces", leader_only(rpc.require, list_own)
        handler = unary(f"UserAccess/{name}", rpc.authenticate, ListOwnNamespacesRequest, method)
        yield ServiceHandler(SERVICE, {name: handler})

    manager.hooks.services.append(handlers)


async def own_namespaces(cache: Cache, caller: Identity) -> list[str]:
    """Return the namespaces in which a user has a role of that namespace alone, sorted."""
    names, slices = [], Slices()
    for name in sorted(entry.key.name for entry in cache.list("namespaces")):
        if any(grant.binding.metadata.namespace for grant in grants(cache, caller, name)):
            names.append(name)
        await slices.pause()
    return names
