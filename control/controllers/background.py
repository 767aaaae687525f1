"""The calls that a reconcile can start without waiting for them.

A call changes no object. Its key is reconciled as usual meanwhile, and once more after its
`on_result`. The end of the leader's term cancels it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.image_pulls_pb2 import ImagePullRequest, PulledImage
    from holdfast.control.registry import Intent, Registry, WriteResult
    from holdfast.control.sessions.image_pulls import NodeImages


class ImagePullCall(NamedTuple):
    """Has a node pull an image."""

    node: str
    request: ImagePullRequest
    on_result: Callable[[PulledImage | ApiError], None]


class AdmissionCall(NamedTuple):
    """Admits writes in a dry run. Quotas do not apply, because each write is tried on its own."""

    intents: Sequence[Intent]
    caller: Identity
    on_result: Callable[[Sequence[WriteResult | ApiError]], None]


BackgroundCall = ImagePullCall | AdmissionCall


async def perform(call: BackgroundCall, registry: Registry, images: NodeImages | None) -> None:
    """Make a call, and pass its result on. Without `images`, no node can be reached."""
    if isinstance(call, AdmissionCall):
        call.on_result(
            await registry.commit(call.intents, call.caller, dry_run=True, ignores_quotas=True)
        )
        return
    result: PulledImage | ApiError = ApiError(Reason.UNAVAILABLE, "no node is connected")
    if images is not None:
        try:
            result = await images.pull(call.node, call.request)
        except ApiError as error:
            result = error
    call.on_result(result)
