"""The gRPC service VolumeUsage, which asks nodes how full volumes are."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import TYPE_CHECKING

from google.protobuf.message import DecodeError

from holdfast.api.client.volume_usage import CLAIMS_MAX, SERVICE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.kinds.indexes import CLAIM
from holdfast.api.objects.storage import claims, size_limits
from holdfast.api.objects.storage.size_limits import SizeLimitState
from holdfast.api.rpc.v1 import volume_usage_pb2 as wire
from holdfast.api.rpc.v1.sessions_pb2 import Ticket
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.authorization import authorize
from holdfast.control.audit import recording
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.manager import RpcGuards
    from holdfast.control.sessions.streams import StreamBroker

QUERIES_MAX = 16
"""How many volumes are measured at a time, for all callers together."""
TIMEOUT_S = 6.0
REPLY_BYTES_MAX = 4 << 10


class VolumeUsageService:
    """Implements holdfast.api.rpc.v1.VolumeUsage."""

    def __init__(self, view: Cache, streams: StreamBroker) -> None:
        self._view, self._streams = view, streams
        self._seats = asyncio.Semaphore(QUERIES_MAX)

    def handlers(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        """Yield the handler to register with the gRPC server."""
        measure = leader_only(rpc.require, self.measure)
        handler = unary(
            "VolumeUsage/Measure", rpc.authenticate, wire.MeasureVolumesRequest, measure
        )
        yield ServiceHandler(SERVICE, {"Measure": handler})

    async def measure(
        self, request: wire.MeasureVolumesRequest, caller: Identity
    ) -> wire.MeasureVolumesReply:
        """Return the usage of each claim, or why that is unknown. Raises ApiError."""
        if not request.namespace or len(request.claims) > CLAIMS_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"name a namespace, and at most {CLAIMS_MAX} claims")
        recording.record_read("list", claims.CLAIMS, request.namespace)
        authorize(caller, "list", claims.CLAIMS, namespace=request.namespace, view=self._view)
        namespace, inspect = request.namespace, request.inspect
        found = (self.usage_of(namespace, name, inspect=inspect) for name in request.claims)
        return wire.MeasureVolumesReply(claims=await asyncio.gather(*found))

    async def usage_of(
        self, namespace: str, claim: str, *, inspect: bool = False
    ) -> wire.ClaimUsage:
        """Return the usage of one claim, or why that is unknown. It authorizes nobody."""
        try:
            node, query = self._locate(namespace, claim)
            query.inspect = inspect
            async with concurrency.timeout(TIMEOUT_S), self._seats:
                stream = await self._streams.open(node, Ticket(volume_usage=query))
                try:
                    data = await stream.read_reply(REPLY_BYTES_MAX)
                finally:
                    stream.finish()
            usage = wire.ClaimUsage.FromString(data or b"")
        except ApiError as error:
            usage = wire.ClaimUsage(unknown=error.message)
        except (TimeoutError, DecodeError):
            usage = wire.ClaimUsage()
        if not (usage.capacity_bytes or usage.unknown):
            usage.unknown = "its node has not answered"
        usage.claim = claim
        return usage

    def _locate(self, namespace: str, name: str) -> tuple[str, wire.NodeVolumeQuery]:
        """Return the node that can measure a claim's volume, and what to ask. Raises ApiError."""
        claim = self._view.get(claims.CLAIMS, namespace, name)
        entry = claim and self._view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        if not (claim and entry and claims.refers_to(entry.message, claim.message)):
            raise ApiError(Reason.NOT_FOUND, "it has no storage yet")
        if claims.is_builtin(volume := entry.message):
            return node_of(volume), wire.NodeVolumeQuery(
                directory=volume.spec.persistentVolumeSource.local.path,
                shares_disk=size_limits.state(volume) is not SizeLimitState.ENFORCED,
            )
        for pod in (
            each.message for each in self._view.by_index("pods", CLAIM, f"{namespace}/{name}")
        ):
            for mounted in filter(claims.is_claim, pod.spec.volumes):
                if pod.status.phase == "Running" and claims.name_of(pod, mounted) == name:
                    query = wire.NodeVolumeQuery(pod_uid=pod.metadata.uid, volume=mounted.name)
                    return pod.spec.nodeName, query
        raise ApiError(Reason.NOT_FOUND, "nothing that runs has mounted it")
