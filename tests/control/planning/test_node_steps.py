"""Test the commands that `why` proposes for a node."""

from __future__ import annotations

from holdfast.api.objects import unreachable
from holdfast.api.objects.node_network import CLONES, NETPROXY_DOWN
from tests.support.diagnosis import why
from tests.support.node_failures import mark_unreachable
from tests.support.placement import cluster, node_manifest


async def test_removal_is_proposed_last_and_only_after_a_long_silence():
    world = await cluster(node_manifest("n1"))
    await mark_unreachable(world)
    assert "leave" not in await why(world, "nodes", "n1")
    await world.wait(unreachable.TOLERATION_S)
    output = await why(world, "nodes", "n1")
    assert output.index("holdfast repair") < output.index("holdfast leave --dead n1")
    assert "erases the Node n1" in output


async def test_a_stopped_netproxy_is_repaired():
    world = await cluster(node_manifest("n1"))
    down = {"type": "NetworkUnavailable", "status": "True", "reason": NETPROXY_DOWN}
    await world.change("nodes", "n1", lambda node: node.status.conditions.add(**down), "status")
    assert "holdfast repair" in await why(world, "nodes", "n1")


async def test_a_clone_may_replace_only_a_silent_original():
    world, listed = await cluster(node_manifest("n1")), {CLONES: "192.0.2.2,not an address"}
    await world.change("nodes", "n1", lambda node: node.metadata.annotations.update(listed))
    output = await why(world, "nodes", "n1")
    assert "a clone of its machine at 192.0.2.2 is" in output
    assert "--replace-original" not in output
    await mark_unreachable(world)
    assert "--replace-original" in await why(world, "nodes", "n1")
