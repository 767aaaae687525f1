"""Calls the Backups service, which also serves users who may not read Backup objects.

All functions raise ApiError.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.rpc.v1 import backups_pb2 as wire
from holdfast.api.rpc.v1.backups_pb2_grpc import BackupsStub
from holdfast.api.transport.status import RpcError

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.client.client import Client

ATTEMPTS_MAX = 60
RETRY_S = 0.5
_REVIEWS = "selfsubjectaccessreviews.authorization.k8s.io"
_TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.TOO_MANY_REQUESTS)


async def list_backups(client: Client, name: str = "") -> list[Backup]:
    """Return what the user may see of all backups or of one, the oldest first."""
    replies = _stream(client, "List", wire.BackupListRequest(name=name))
    return [Backup.FromString(reply.backup) async for reply in replies]


async def require_writable(client: Client, backup: Backup) -> None:
    """Refuse to delete a backup in a read-only repository, where it would be found again."""
    from holdfast.api.features.backups import backups

    name, is_read_only = backup.spec.repository, False
    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        is_read_only = (await client.get(backups.REPOSITORIES, name)).spec.readOnly
    if is_read_only and backup.status.id:
        message = f'backup "{backup.metadata.name}" is in the read-only repository "{name}"'
        raise ApiError(Reason.BAD_REQUEST, message)


async def delete_with_data(client: Client, name: str, uid: str) -> None:
    """Begin to delete a backup and its data in the repository. Call `require_writable` first."""
    from holdfast.api.features.backups import backups

    confirmation = {"metadata": {"uid": uid, "annotations": {backups.DELETE_DATA: "true"}}}
    await client.patch(backups.BACKUPS, name, "", "merge", json.dumps(confirmation).encode())
    await client.delete(backups.BACKUPS, name, uid=uid)


def read_objects(
    client: Client, name: str, namespaces: Sequence[str] = ()
) -> AsyncGenerator[wire.BackupObjectsReply, None]:
    """Yield a backup's objects. They are complete only if the iteration ends without an error."""
    request = wire.BackupObjectsRequest(name=name, namespaces=namespaces)
    return _stream(client, "ReadObjects", request)


def verify(client: Client, name: str) -> AsyncGenerator[wire.BackupVerifyReply, None]:
    """Have the leader read all data of a backup, and yield each part that is intact."""
    return _stream(client, "Verify", wire.BackupVerifyRequest(name=name))


async def may_create(client: Client, resource: str, namespace: str) -> bool:
    """Return whether the user may create objects of a resource."""
    from holdfast.api.authorization.v1.authorization_pb2 import SelfSubjectAccessReview

    review = SelfSubjectAccessReview()
    attributes = review.spec.resourceAttributes
    attributes.verb, attributes.namespace = "create", namespace
    attributes.resource, _, attributes.group = resource.partition(".")
    return bool((await client.create(_REVIEWS, review)).status.allowed)


async def _stream(client: Client, method: str, request: Message) -> AsyncGenerator[Any, None]:
    """Yield the leader's replies. The call is retried only until the first one arrives."""
    has_replied = False
    for attempt in range(1, ATTEMPTS_MAX + 1):
        await client.find_leader()
        address = client.address
        call = getattr(BackupsStub(client.channel), method)(request, metadata=client.metadata())
        try:
            async for reply in call:
                has_replied = True
                yield reply
        except RpcError as rpc_error:
            error = client.refusal(rpc_error, address)
            if has_replied or error.reason not in _TRANSIENT or attempt == ATTEMPTS_MAX:
                raise error from None
        else:
            return
        finally:
            call.cancel()
        await asyncio.sleep(RETRY_S)
