"""Has nodes pull images for pods that do not exist yet."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest, PulledImage
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.sessions.streams import StreamBroker

PULL_S = 900.0
REPLY_BYTES_MAX = 128 << 10


class NodeImages(Protocol):
    """The interface through which controllers have images pulled."""

    async def pull(self, node: str, request: ImagePullRequest) -> PulledImage:
        """Return the image once the node has it.

        Raises ApiError. Only with the reason UNAVAILABLE can it help to call again.
        """


class SessionNodeImages:
    """Implements `NodeImages` with tickets."""

    def __init__(self, streams: StreamBroker) -> None:
        self._streams = streams
        self._pulls: list[tuple[str, str, str]] = []

    def is_pulling(self, node: str, namespace: str, image: str) -> bool:
        """Return whether a node has been asked for an image, and so may read it (I9)."""
        return (node, namespace, image) in self._pulls

    async def pull(self, node: str, request: ImagePullRequest) -> PulledImage:
        """See `NodeImages.pull`."""
        self._pulls.append(pull := (node, request.namespace, request.image))
        try:
            async with concurrency.timeout(PULL_S):
                return PulledImage.FromString(await self._call(node, request))
        except TimeoutError:
            raise ApiError(Reason.TIMEOUT, f"the pull took more than {PULL_S:g} s") from None
        except DecodeError:
            raise ApiError(Reason.INTERNAL, "its reply is damaged") from None
        finally:
            self._pulls.remove(pull)

    async def _call(self, node: str, request: ImagePullRequest) -> bytes:
        try:
            stream = await self._streams.open(node, wire.Ticket(image_pull=request))
        except ApiError as error:  # A timeout, or too many tickets.
            raise ApiError(Reason.UNAVAILABLE, error.message) from None
        try:
            reply = await stream.read_reply(REPLY_BYTES_MAX)
        finally:
            stream.finish()
        if reply is None:
            raise ApiError(Reason.UNAVAILABLE, f'node "{node}" sent no result')
        return reply
