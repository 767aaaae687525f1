"""Lets the agent pull from the cluster's own image store, and at the leader's request."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.api.rpc.v1.sessions_pb2 import Frame, Ticket
from holdfast.node.extensions import AgentParts, NodeHooks

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.node.features.images.inspection import ImageInspector
    from holdfast.node.features.images.salts import LayerSalts
    from holdfast.node.hollow import HollowNode
    from holdfast.node.streams.dial import TicketStream


def register(hooks: NodeHooks) -> None:
    """Give each agent the source and the handler."""
    hooks.on_agent += _attach_store, _attach_inspector
    hooks.hollow_performers["image_pull"] = _simulate_pull


async def _simulate_pull(_node: HollowNode, ticket: Ticket, stream: TicketStream) -> None:
    """A hollow node has every image, and each of those has every user."""
    image = PulledImage(user="1000:1000" if ticket.image_pull.user else "")
    await stream.write(Frame(data=image.SerializeToString(), end=True))


def _attach_inspector(agent: AgentParts) -> None:
    inspector: ImageInspector | None = None

    async def pull(ticket: Ticket, stream: TicketStream) -> None:
        from holdfast.node.features.images.inspection import ImageInspector

        nonlocal inspector
        inspector = inspector or ImageInspector(agent.deps, agent.image_puller())
        image = await inspector.pull(ticket.image_pull)
        await stream.write(Frame(data=image.SerializeToString(), end=True))

    agent.performers["image_pull"] = pull


def _attach_store(agent: AgentParts) -> None:
    salts: LayerSalts | None = None

    async def find(pod: Pod, image: str) -> Callable[[], Awaitable[None]]:
        from holdfast.node.features.images.download import ImageDownload
        from holdfast.node.features.images.salts import FILE, LayerSalts

        nonlocal salts
        salts = salts or LayerSalts(agent.deps.node_context.data / FILE)
        download = ImageDownload(agent.deps, pod, image, salts)
        await download.resolve()
        return download.run

    agent.deps.stored_images = find
