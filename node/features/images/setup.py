"""Lets the agent pull from the cluster's own image store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from holdfast.node.extensions import AgentParts, NodeHooks

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.node.features.images.salts import LayerSalts


def register(hooks: NodeHooks) -> None:
    """Give each agent the source."""
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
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
