"""Make a node of an in-memory cluster fail and recover."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from tests.support.world import World

UNREACHABLE = "node.kubernetes.io/unreachable"


async def mark_unreachable(world: World, name: str = "n1") -> None:
    """Write the condition and taints that the leader sets when a node's heartbeats stop."""
    await world.ready(name, "Unknown")

    def taint(node: core.Node) -> None:
        for effect in ("NoSchedule", "NoExecute"):
            node.spec.taints.add(key=UNREACHABLE, effect=effect).timeAdded.seconds = int(world.now)

    await world.change("nodes", name, taint)


def taints(world: World, name: str = "n1") -> list[tuple[str, str]]:
    return [
        (taint.key.removeprefix("node.kubernetes.io/"), taint.effect)
        for taint in world.get("nodes", name).spec.taints
    ]


async def lose_node(world: World) -> None:
    """Mark the node n1 as unreachable, and run the controllers."""
    await mark_unreachable(world)
    await world.settle(agents=False)


async def recover_node(world: World) -> None:
    """Make the node n1 ready and untainted again, and run the controllers."""
    await world.change("nodes", "n1", lambda node: node.spec.ClearField("taints"))
    await world.ready("n1", "True")
    await world.settle(agents=False)


async def taint(world: World, key: str, effect: str) -> None:
    await world.change("nodes", "n1", lambda node: node.spec.taints.add(key=key, effect=effect))
    await world.settle(agents=False)
