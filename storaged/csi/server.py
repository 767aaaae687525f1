"""Serves the CSI driver on a Unix socket.

An operation continues when its caller gives up, because copies take long, and formatting or
unmounting must not be interrupted. A repeated call waits for the same operation. As CSI specifies,
another call for the same volume is aborted meanwhile.
"""

from __future__ import annotations

import asyncio
import errno
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import structlog

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.errors import ApiError
from holdfast.api.objects.storage.replicated import DRIVER
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.server import GrpcServer
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import StatusCode
from holdfast.storaged.commands import EngineError
from holdfast.storaged.csi import handles
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

if TYPE_CHECKING:
    from holdfast.storaged.csi.controller import ReplicatedController
    from holdfast.storaged.csi.node import ReplicatedMounter

VOLUMES_MAX = 100
"""The most volumes on one node."""
OPERATIONS_MAX = 16
"""The most concurrent operations of each method of the controller service."""
WAIT_S = 60.0
KEEP_S = 1800.0
"""How long a finished copy waits for its caller to ask again."""
_CONTROLLER_CAPABILITIES = (
    *("CREATE_DELETE_VOLUME", "PUBLISH_UNPUBLISH_VOLUME", "EXPAND_VOLUME"),
    *("CREATE_DELETE_SNAPSHOT", "CLONE_VOLUME", "SINGLE_NODE_MULTI_WRITER"),
)
_NODE_CAPABILITIES = ("STAGE_UNSTAGE_VOLUME", "EXPAND_VOLUME", "SINGLE_NODE_MULTI_WRITER")

Handler = Callable[[Any], Awaitable[Any]]

log = structlog.get_logger()


class _Failure(NamedTuple):
    code: StatusCode
    message: str


class _Operation(NamedTuple):
    method: str
    request: Any
    task: asyncio.Task[bytes | _Failure]


class ReplicatedDriver:
    """The driver of the node `name`."""

    def __init__(
        self, name: str, controller: ReplicatedController, mounter: ReplicatedMounter
    ) -> None:
        self._handlers: dict[str, Handler] = {
            "CreateVolume": controller.create_volume,
            "DeleteVolume": controller.delete_volume,
            "ControllerPublishVolume": controller.publish_volume,
            "ControllerUnpublishVolume": controller.unpublish_volume,
            "ControllerExpandVolume": controller.expand_volume,
            "ControllerModifyVolume": controller.modify_volume,
            "CreateSnapshot": controller.create_snapshot,
            "DeleteSnapshot": controller.delete_snapshot,
            "NodeStageVolume": mounter.stage_volume,
            "NodeUnstageVolume": mounter.unstage_volume,
            "NodePublishVolume": mounter.publish_volume,
            "NodeUnpublishVolume": mounter.unpublish_volume,
            "NodeExpandVolume": mounter.expand_volume,
        }
        self._facts: dict[str, dict[str, Any]] = {
            "GetPluginInfo": {"name": DRIVER},
            "ControllerGetCapabilities": _capabilities(_CONTROLLER_CAPABILITIES),
            "NodeGetCapabilities": _capabilities(_NODE_CAPABILITIES),
            "NodeGetInfo": {"node_id": name, "max_volumes_per_node": VOLUMES_MAX},
        }
        self._operations: dict[tuple[object, ...], _Operation] = {}
        self._tasks = TaskSet()

    async def serve(self, socket: Path) -> None:
        """Serve until cancelled. The socket stays, so the node keeps the driver over a restart."""
        server = GrpcServer()
        for service in csi.DESCRIPTOR.services_by_name.values():
            names = set(service.methods_by_name) & {*self._handlers, *self._facts}
            methods = {name: MethodHandler.unary_unary(partial(self._call, name)) for name in names}
            server.add_services([ServiceHandler(service.full_name, methods)])
        await server.listen(f"unix:{socket}")
        try:
            await asyncio.Event().wait()
        finally:
            await server.stop(0)
            await cancel_and_wait(*self._tasks)

    async def _call(self, method: str, data: bytes, context: ServerCall) -> bytes:
        if method in self._facts:
            response = getattr(csi, f"{method}Response")(**self._facts[method])
            return bytes(response.SerializeToString())
        result = await self._join(method, getattr(csi, f"{method}Request").FromString(data))
        if isinstance(result, _Failure):
            await context.abort(*result)
        assert isinstance(result, bytes)
        return result

    async def _join(self, method: str, request: Any) -> bytes | _Failure:
        """Wait for the request's operation, which is started unless it exists."""
        is_node = method.startswith("Node")
        fields = ("volume_id", "name", "snapshot_id", "node_id")
        key = (is_node, *(getattr(request, name, "") for name in fields))
        operation = self._operations.get(key)
        if operation is None:
            running = [each.method for each in self._operations.values() if not each.task.done()]
            if not is_node and running.count(method) >= OPERATIONS_MAX:
                return _Failure(StatusCode.ABORTED, "the storage pool is busy")
            task = self._tasks.spawn(self._perform(method, request))
            operation = self._operations[key] = _Operation(method, request, task)
            task.add_done_callback(lambda _: self._finish(key))
        elif method != "CreateVolume" and (operation.method, operation.request) != (
            method,
            request,
        ):
            return _Failure(StatusCode.ABORTED, f"{operation.method} is still in progress")
        await asyncio.wait([operation.task], timeout=WAIT_S)  # noqa: TID251  # One task.
        if not operation.task.done():
            return _Failure(StatusCode.ABORTED, f"{method} is still in progress")
        self._forget(key, operation)
        return operation.task.result()

    def _finish(self, key: tuple[object, ...]) -> None:
        operation = self._operations.get(key)
        if operation and operation.method == "CreateVolume":
            asyncio.get_running_loop().call_later(KEEP_S, self._forget, key, operation)
        elif operation:
            self._forget(key, operation)

    def _forget(self, key: tuple[object, ...], operation: _Operation) -> None:
        if self._operations.get(key) is operation:
            del self._operations[key]

    async def _perform(self, method: str, request: Any) -> bytes | _Failure:
        started_at = time.monotonic()
        subject = getattr(request, "volume_id", "") or getattr(request, "name", "")
        try:
            if hasattr(request, "volume_id"):
                handles.check_volume(request.volume_id)
            response = await self._handlers[method](request)
        except handles.VolumeRequestError as error:
            return _Failure(StatusCode.INVALID_ARGUMENT, str(error))
        except (ApiError, EngineError, OSError) as error:
            log.warning("CSI call failed", method=method, subject=subject, why=str(error))
            code = error.code if isinstance(error, EngineError) else 0
            if code == errno.ETIMEDOUT:  # After UNAVAILABLE, the leader would try the next node.
                return _Failure(StatusCode.DEADLINE_EXCEEDED, str(error))
            # For the other methods, NOT_FOUND would mean that there is nothing left to undo.
            if code == errno.ENOENT and method.startswith(("Create", "ControllerPublish")):
                return _Failure(StatusCode.NOT_FOUND, str(error))
            return _Failure(StatusCode.UNAVAILABLE, str(error))
        took_s = round(time.monotonic() - started_at, 1)
        log.info("CSI call succeeded", method=method, subject=subject, took_s=took_s)
        return b"" if response is None else bytes(response.SerializeToString())


def _capabilities(names: tuple[str, ...]) -> dict[str, Any]:
    return {"capabilities": [{"rpc": {"type": name}} for name in names]}
