"""Property test that the storage controllers converge (promise I8 in docs/ARCHITECTURE.md).

Claims and volumes become consistent from any state, in any order of events and after any crash.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

import asyncio
import random

from hypothesis import example, given, settings
from hypothesis import strategies as st

from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import ClaimBinder, VolumeLifecycleController
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.bootstrap import STORAGE_CLASS
from tests.control.controllers.writes import create_intent, write
from tests.support.objects import claim, pod
from tests.support.volumes import mounting, storage_class, volume
from tests.support.world import World

CLAIMS, VOLUMES, CLASSES = claims.CLAIMS, claims.VOLUMES, claims.CLASSES
DISTURBANCES = (
    "claim", "claim", "volume", "pod", "select", "delete claim", "delete volume", "delete pod",
    "force volume", "grow", "crash", "steps", "steps", "agent",
)  # fmt: skip
"""The disturbances that the test draws from. A name that is listed twice is twice as likely.

"claim", "volume" and "pod" create such an object. "select" sets a claim's selected node, "grow"
expands a claim, and "force volume" removes a volume's finalizers. "crash" restarts the controllers,
"steps" lets them run for a few steps, and "agent" simulates the node agents.
"""
NODES = ("n1", "n2")


async def disturb(world: World, name: str, rng: random.Random) -> None:
    """Apply the disturbance `name`, which is one of `DISTURBANCES`. Its write may be rejected."""
    target = f"x{rng.randrange(3)}"
    if name == "crash":
        world.start(ClaimBinder(), VolumeLifecycleController())
    elif name == "steps":
        for _ in range(rng.randrange(12)):
            await world.step()
    elif name == "agent":
        await agent(world)
    elif name == "claim":
        classes = (STORAGE_CLASS, "disks", "")
        await write(
            world, create_intent(CLAIMS, claim(target, storageClassName=rng.choice(classes)))
        )
    elif name == "volume":
        extra = {"storageClassName": rng.choice(("disks", "")), "node": rng.choice(("", *NODES))}
        if rng.random() < 0.3:
            extra["claimRef"] = {"namespace": "default", "name": target}
        await write(world, create_intent(VOLUMES, volume(target, **extra)))
    elif name == "pod":
        spec = mounting(target, nodeName=rng.choice(NODES))
        await write(world, create_intent("pods", pod(target, **spec)))
    elif name == "delete pod":
        await write(world, Intent(IntentVerb.DELETE, "pods", "default", target, grace_period_s=0))
    else:
        await change(world, name, rng)


async def change(world: World, name: str, rng: random.Random) -> None:
    """Apply the disturbance `name` to a random existing claim or volume."""
    entries = world.cache.list(VOLUMES if "volume" in name else CLAIMS)
    if not entries:
        return
    entry = rng.choice(entries)
    if name.startswith("delete"):
        await write(world, Intent(IntentVerb.DELETE, *entry.key))
        return
    copy = type(entry.message)()
    copy.CopyFrom(entry.message)
    if name == "select":
        copy.metadata.annotations[claims.SELECTED_NODE] = rng.choice(NODES)
    elif name == "grow":
        copy.spec.resources.requests["storage"].string = "2Gi"
    else:
        del copy.metadata.finalizers[:]
    await write(world, Intent(IntentVerb.UPDATE, *entry.key, copy))


async def agent(world: World) -> bool:
    """Simulate the node agents, which remove a deleted volume's data and then their finalizer.

    Return whether there was such a volume.
    """
    any_removed = False
    for entry in world.cache.list(VOLUMES):
        meta = entry.message.metadata
        if meta.HasField("deletionTimestamp") and [*meta.finalizers] == [
            claims.NODE_DATA_FINALIZER
        ]:
            copy = type(entry.message)()
            copy.CopyFrom(entry.message)
            del copy.metadata.finalizers[:]
            await write(world, Intent(IntentVerb.UPDATE, *entry.key, copy))
            any_removed = True
    return any_removed


def check(world: World) -> None:
    """Assert that claims and volumes agree, and that deleted objects are gone unless in use."""
    used_claims = {name for p in world.all("pods") for name in claims.used_by(p)}
    claim_by_volume: dict[str, str] = {}
    for pvc in world.all(CLAIMS):
        name, status = pvc.metadata.name, pvc.status
        assert not pvc.metadata.HasField("deletionTimestamp") or name in used_claims
        if pvc.metadata.HasField("deletionTimestamp") or status.phase == "Lost":
            continue
        assert (status.phase == "Bound") is claims.is_bound(pvc)
        if status.phase == "Bound":
            assert claim_by_volume.setdefault(pvc.spec.volumeName, name) == name
            pv = world.get(VOLUMES, pvc.spec.volumeName)
            assert pv.spec.claimRef.uid == pvc.metadata.uid
            assert pv.status.phase == "Bound"
            assert status.capacity.get("storage") == pv.spec.capacity.get("storage")
    claim_uids = {pvc.metadata.uid for pvc in world.all(CLAIMS)}
    for pv in world.all(VOLUMES, ""):
        if pv.metadata.HasField("deletionTimestamp") or pv.spec.claimRef.uid not in claim_uids:
            phases = ("Available", "Released", "Failed", "Bound")
            assert pv.status.phase in phases, "every volume must have a phase"
            assert pv.metadata.name in claim_by_volume or pv.status.phase != "Bound" or used_claims


async def run(actions: list[str], seed: int) -> None:
    """Apply the disturbances in `actions` to a new cluster, and check the final state."""
    world = await World(seed).boot()
    for name in NODES:
        await world.node(name)
    world.start(ClaimBinder(), VolumeLifecycleController())
    await world.create(CLASSES, storage_class("disks", claims.NO_PROVISIONER))
    for name in actions:
        await disturb(world, name, world.rng)
    await world.settle(agents=False)
    while await agent(world):
        await world.settle(agents=False)
    check(world)
    revision = world.cache.revision
    world.start(ClaimBinder(), VolumeLifecycleController())
    await world.settle(agents=False)
    assert world.cache.revision == revision, "a restart after convergence must write nothing"


@settings(max_examples=60, deadline=None)
@example(["claim"] * 5 + ["volume", "steps", "delete volume"], 1)  # Deleted while unbound.
@given(st.lists(st.sampled_from(DISTURBANCES), max_size=16), st.integers(0, 2**16))
def test_claims_and_volumes_converge(acts: list[str], seed: int) -> None:
    asyncio.run(run(acts, seed))
