"""Lets the agent pull from the cluster's own image store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from holdfast.node.extensions import AgentParts, NodeHooks

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod


def register(hooks: NodeHooks) -> None:
    """Give each agent the source."""
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    async def find(pod: Pod, image: str) -> Callable[[], Awaitable[None]]:
        from holdfast.node.features.images.download import ImageDownload

        download = ImageDownload(agent.deps, pod, image)
        await download.resolve()
        return download.run

    agent.deps.stored_images = find
