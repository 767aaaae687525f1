"""`Client`, the asynchronous client for the Resources and Cluster gRPC services.

Every write carries a new request ID, so a write that is retried on another control node is applied
once. Calls follow redirects to the leader. A watch is served by the current control node, which is
the one that the client is connected to, whether or not it leads.

A call that no control node answers fails at once. During a call, the client pings a silent control
node, and switches to another after 1.2 s without a reply, but keeps waiting for one that is only
slow. It abandons a watch that has been silent for 25 s. `up` and `control --kubeconfig` write all
addresses into the kubeconfig, and agents keep them in `credentials/endpoints.json`.
"""

from __future__ import annotations

import builtins
import os
from collections.abc import AsyncIterator, Iterable, Sequence
from typing import Any

from google.protobuf.message import Message

from holdfast.api import grpc_status, kinds
from holdfast.api.authentication.v1 import authentication_pb2
from holdfast.api.client import decoding, waits
from holdfast.api.client.caller import Caller
from holdfast.api.client.events import Event, EventType, Listed, Outcome, Write
from holdfast.api.client.retry import RetryPolicy
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.transport.status import RpcError

BATCH_WRITES_MAX = 1000
"""The most writes that one call to `Client.batch` may contain."""
PAGE_OBJECTS = 500
"""The page size with which `Client.list` fetches a whole list."""

_SERVICE = "/holdfast.api.rpc.v1.Resources/"
_PATCH_TYPES = {
    "json": resources_pb2.JSON_PATCH,
    "merge": resources_pb2.MERGE_PATCH,
    "strategic": resources_pb2.STRATEGIC_PATCH,
}


class Client(Caller):
    """A client that reads, writes and watches objects as one identity.

    Create it with `Client.connect`. It connects on first use; close it with `close` or `async
    with`. Objects are protobuf messages, and every failure raises ApiError.

    `resource` is the plural name followed by the API group, such as "pods" or "deployments.apps".
    `namespace` is "" for a cluster-scoped object. With `dry_run`, the server validates a write and
    returns its result without storing it.

    With `wait`, in seconds, a write returns the object once it is ready, and a delete returns once
    the object is gone. If that does not happen, the write stays in effect, and ApiError (NotReady)
    says why. Waiting needs permission to get the object.
    """

    async def create(
        self,
        resource: str,
        message: Message,
        namespace: str = "",
        *,
        dry_run: bool = False,
        subresource: str = "",
        name: str = "",
        wait: float | None = None,
    ) -> Any:
        """Create an object and return it as stored.

        With `subresource="binding"`, this binds the pod `name` to a node instead.
        """
        request = resources_pb2.CreateRequest(
            resource=resource,
            namespace=namespace,
            object=message.SerializeToString(),
            subresource=subresource,
            name=name,
            options=self._options(dry_run),
        )
        return await self._write("Create", request, wait, subresource, dry_run)

    async def account_token(
        self, account: str, namespace: str, spec: authentication_pb2.TokenRequestSpec
    ) -> authentication_pb2.TokenRequestStatus:
        """Request a token for a service account, and return it with its expiry time."""
        message = authentication_pb2.TokenRequest(spec=spec)
        request = resources_pb2.CreateRequest(
            resource="serviceaccounts",
            namespace=namespace,
            name=account,
            subresource="token",
            object=message.SerializeToString(),
        )
        reply = await self._call("Create", request)
        return authentication_pb2.TokenRequest.FromString(reply.object).status

    async def get(
        self,
        resource: str,
        name: str,
        namespace: str = "",
        *,
        subresource: str = "",
        stale: bool = False,
    ) -> Any:
        """Return one object, or raise ApiError (NotFound).

        The read is linearizable unless `stale` is set, which allows an outdated, cached result.
        """
        request = resources_pb2.GetRequest(
            resource=resource, namespace=namespace, name=name, subresource=subresource, stale=stale
        )
        return self._object(resource, await self._call("Get", request), subresource)

    async def list(
        self,
        resource: str,
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        limit: int = 0,
        continue_token: str = "",
        stale: bool = False,
    ) -> Listed:
        """Return the matching objects at one revision. An empty `namespace` means all namespaces.

        `labels` and `fields` are selectors in kubectl's syntax. By default all pages are fetched.
        With `limit`, one page of at most that many objects is returned; pass its `continue_token`
        to get the next. `stale` allows an outdated, cached result.
        """
        request = resources_pb2.ListRequest(
            resource=resource,
            namespace=namespace,
            label_selector=labels,
            field_selector=fields,
            limit=limit or PAGE_OBJECTS,
            continue_token=continue_token,
            stale=stale,
        )
        message_type: Any = kinds.message_of(resource)
        objects: list[Any] = []
        while True:
            reply = await self._call("List", request)
            objects += [message_type.FromString(data) for data in reply.objects]
            if limit or not reply.continue_token:
                return Listed(objects, reply.revision, reply.continue_token)
            request.continue_token = reply.continue_token

    async def update(
        self,
        resource: str,
        message: Any,
        *,
        namespace: str = "",
        name: str = "",
        subresource: str = "",
        dry_run: bool = False,
        wait: float | None = None,
    ) -> Any:
        """Replace an existing object and return it as stored.

        `namespace` and `name` default to those in the message. If `metadata.resourceVersion` is set
        and the object has changed since, this raises ApiError (Conflict).
        """
        request = resources_pb2.UpdateRequest(
            resource=resource,
            namespace=namespace or message.metadata.namespace,
            name=name or message.metadata.name,
            object=message.SerializeToString(),
            subresource=subresource,
            options=self._options(dry_run),
        )
        return await self._write("Update", request, wait, subresource, dry_run)

    async def patch(
        self,
        resource: str,
        name: str,
        namespace: str,
        type: str,  # noqa: A002
        body: bytes,
        *,
        subresource: str = "",
        dry_run: bool = False,
        wait: float | None = None,
    ) -> Any:
        """Patch an object and return it as stored.

        `type` is "json", "merge" or "strategic", and `body` is the patch as JSON.
        """
        request = resources_pb2.PatchRequest(
            resource=resource,
            namespace=namespace,
            name=name,
            type=_lookup(_PATCH_TYPES, type, "patch type"),
            patch=body,
            subresource=subresource,
            options=self._options(dry_run),
        )
        return await self._write("Patch", request, wait, subresource, dry_run)

    async def apply(
        self,
        resource: str,
        name: str,
        namespace: str,
        body: bytes,
        *,
        force: bool = False,
        dry_run: bool = False,
        wait: float | None = None,
    ) -> Any:
        """Create or update an object with server-side apply, and return it as stored.

        `body` is JSON with all fields that this client's field manager wants to own. Changing a
        field that another manager owns raises ApiError (Conflict), unless `force` is set.
        """
        request = resources_pb2.PatchRequest(
            resource=resource,
            namespace=namespace,
            name=name,
            type=resources_pb2.APPLY_PATCH,
            patch=body,
            options=self._options(dry_run),
            force=force,
        )
        return await self._write("Patch", request, wait, "", dry_run)

    async def delete(
        self,
        resource: str,
        name: str,
        namespace: str = "",
        *,
        uid: str = "",
        grace_period_s: int | None = None,
        propagation: str = "Background",
        dry_run: bool = False,
        resource_version: str = "",
        wait: float | None = None,
    ) -> Any:
        """Delete an object, and return its last state, or its current state if it is terminating.

        `uid` and `resource_version`, if set, are preconditions. `grace_period_s` overrides the
        object's own grace period. `propagation` is "Background", "Foreground" or "Orphan".
        """
        options = self._delete_options(uid, grace_period_s, propagation, dry_run)
        options.resource_version = resource_version
        request = resources_pb2.DeleteRequest(
            resource=resource, namespace=namespace, name=name, options=options
        )
        return await self._write("Delete", request, wait, "", dry_run)

    async def delete_collection(
        self,
        resource: str,
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        grace_period_s: int | None = None,
        propagation: str = "Background",
        dry_run: bool = False,
    ) -> int:
        """Delete the objects that match the selectors, and return their number."""
        options = self._delete_options("", grace_period_s, propagation, dry_run)
        request = resources_pb2.DeleteCollectionRequest(
            resource=resource,
            namespace=namespace,
            label_selector=labels,
            field_selector=fields,
            options=options,
        )
        reply = await self._call("DeleteCollection", request)
        return int(reply.deleted)

    async def batch(
        self,
        writes: Sequence[Write],
        *,
        atomic: bool = False,
        dry_run: bool = False,
    ) -> builtins.list[Outcome]:
        """Send up to `BATCH_WRITES_MAX` writes in one call, and return their outcomes in order.

        A rejected write is reported in its outcome. With `atomic`, either all writes are applied or
        none. An atomic batch may have at most 100 writes, each to a different object.
        """
        request = resources_pb2.BatchRequest(atomic=atomic)
        self.fill(request, writes, dry_run=dry_run)
        reply = await self._call("Batch", request)
        for outcome in reply.outcomes:
            self._warn(outcome.warnings)
        return decoding.outcomes(reply)

    def fill(
        self, request: resources_pb2.BatchRequest, writes: Sequence[Write], *, dry_run: bool = False
    ) -> None:
        """Add `writes` and this client's write options to a batch request, without sending it."""
        request.options.MergeFrom(self._options(dry_run))
        for write in writes:
            decoding.batch_write(request.writes.add(), write)

    async def watch(
        self,
        resource: str,
        namespace: str = "",
        *,
        labels: str = "",
        fields: str = "",
        after: int = 0,
        latest_only: bool = False,
        may_relist: bool = False,
    ) -> AsyncIterator[builtins.list[Event]]:
        """Yield the changes after the revision `after`, in batches that never split a commit.

        If `after` is 0, the watch starts with an ADDED event for each existing object, followed by
        a bookmark. `latest_only` lets the server skip intermediate states of an object.

        If the control node fails, the watch resumes on another one after the last event that it
        yielded. A failure during the initial list raises ApiError instead. The watch ends when the
        server ends it. Raises ApiError (Expired) if the revision has been compacted. With
        `may_relist`, it also does so if starting again with the existing objects is cheaper.
        """
        request = resources_pb2.WatchRequest(
            resource=resource,
            namespace=namespace,
            label_selector=labels,
            field_selector=fields,
            after_revision=after,
            latest_only=latest_only,
            may_relist=may_relist,
        )
        policy: RetryPolicy | None = None
        while True:
            if request.after_revision and self.before_resuming is not None:
                await self.before_resuming()
            await self.reach()  # switches to another control node if this one is unreachable
            address = self._channels.address
            try:
                async for batch in self._watch_once(request):
                    policy = None
                    yield batch
                    if (request.after_revision and batch) or _ends_initial_list(batch):
                        request.after_revision = batch[-1].revision
            except RpcError as error:
                throttled = grpc_status.from_rpc_error(error).reason is Reason.TOO_MANY_REQUESTS
                if not request.after_revision and not throttled:  # the initial list is incomplete
                    raise self.refusal(error, address) from None
                policy = policy or self._retry_policy()
                await self._wait_for_retry(policy, error, address)
            else:
                return

    async def _watch_once(
        self, request: resources_pb2.WatchRequest
    ) -> AsyncIterator[builtins.list[Event]]:
        """Yield the batches of a single Watch call. Raises RpcError."""
        message_type, address = kinds.message_of(request.resource), self._channels.address
        call = self._method("Watch", stream=True)(request, metadata=self.metadata())
        try:
            async for reply in call:
                self._channels.answered(address)
                await self._learn()  # refreshes the control nodes' addresses for failover
                yield [decoding.watch_event(message_type, item) for item in reply.events]
        finally:
            call.cancel()

    async def kinds(self) -> builtins.list[resources_pb2.Kind]:
        """Return the kinds that the current control node serves."""
        reply = await self._call("Kinds", resources_pb2.KindsRequest())
        return list(reply.kinds)

    async def wait(self, request: resources_pb2.WaitRequest) -> resources_pb2.WaitReply:
        """Return the states of objects once all are ready, one has failed, or the time is up."""
        reply: resources_pb2.WaitReply = await self.unary(
            _SERVICE + "Wait", request, resources_pb2.WaitReply.FromString
        )
        return reply

    async def _write(
        self, method: str, request: Any, wait_s: float | None, subresource: str, dry_run: bool
    ) -> Any:
        """Send a write, wait for its result if `wait_s` is set, and return the object."""
        if wait_s is not None:
            waits.validate(wait_s, subresource, dry_run=dry_run)
        resource, returned = request.resource, "" if method == "Create" else subresource
        message = self._object(resource, await self._call(method, request), returned)
        if wait_s is None:
            return message
        target = waits.target_of(resource, message, subresource, deleted=method == "Delete")
        data = await waits.after_write(self.wait, target, wait_s)
        return type(message).FromString(data) if data else message

    def _options(self, dry_run: bool) -> resources_pb2.WriteOptions:
        return resources_pb2.WriteOptions(
            dry_run=dry_run,
            field_manager=self._manager,
            request_id=os.urandom(16),
        )

    def _delete_options(
        self,
        uid: str,
        grace_period_s: int | None,
        propagation: str,
        dry_run: bool,
    ) -> resources_pb2.DeleteOptions:
        return resources_pb2.DeleteOptions(
            uid=uid,
            grace_period_s=grace_period_s,
            propagation=_lookup(decoding.PROPAGATIONS, propagation, "propagation policy"),
            write=self._options(dry_run),
        )

    def _warn(self, warnings: Iterable[str]) -> None:
        if self.warned is not None:
            for text in warnings:
                self.warned(text)

    def _object(self, resource: str, reply: Any, subresource: str = "") -> Any:
        """Report the warnings in a reply, and return the object that it contains."""
        self._warn(reply.warnings)
        return decoding.message_type(resource, subresource).FromString(reply.object)

    def _method(self, name: str, *, stream: bool = False) -> Any:
        path = name if name.startswith("/") else _SERVICE + name
        channel = self._channels.channel()
        factory = channel.unary_stream if stream else channel.unary_unary
        return factory(
            path,
            request_serializer=decoding.serialize,
            response_deserializer=decoding.REPLIES[path.rpartition("/")[2]],
        )

    async def _call(self, name: str, request: Message) -> Any:
        path = name if name.startswith("/") else _SERVICE + name
        return await self.unary(path, request, decoding.REPLIES[path.rpartition("/")[2]])


def _ends_initial_list(batch: Sequence[Event]) -> bool:
    """Return whether the batch completes the initial list of a watch."""
    return bool(batch) and batch[-1].type is EventType.BOOKMARK


def _lookup(table: dict[str, Any], word: str, label: str) -> Any:
    value = table.get(word)
    if value is None:
        choices = ", ".join(table)
        raise ApiError(Reason.BAD_REQUEST, f'unknown {label} "{word}": it must be one of {choices}')
    return value
