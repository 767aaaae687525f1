"""Finds the namespaces of a user who may not list them all."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.user_access_pb2 import ListOwnNamespacesReply, ListOwnNamespacesRequest
from holdfast.api.users import SERVICE

if TYPE_CHECKING:
    from holdfast.api.client import Client


async def list_own(client: Client) -> list[str]:
    """Return the namespaces in which the caller has a role, sorted. Raises ApiError."""
    request, decode = ListOwnNamespacesRequest(), ListOwnNamespacesReply.FromString
    return list((await client.unary(f"/{SERVICE}/ListOwnNamespaces", request, decode)).namespaces)
