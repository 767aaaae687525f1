"""Property test that the controllers converge from any state and after any crash.

Hypothesis draws a sequence of disturbances to a Deployment and its pods. The test applies them with
all controllers running in a random order, and then checks the final state. This is promise I8 in
docs/ARCHITECTURE.md.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

import asyncio
import random

from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.objects import readiness
from holdfast.control.controllers import create_controllers
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.endpointslice.services import service, state
from tests.control.controllers.writes import write
from tests.support.objects import deployment, pod
from tests.support.world import World

DISTURBANCES = (
    "scale",
    "image",
    "kill",
    "fail",
    "relabel",
    "stray",
    "crash",
    "steps",
    "remove_set",
    "edit",
)
"""The disturbances that the test draws from.

- "scale" and "image" both give the Deployment a random replica count and image.
- "kill" deletes a pod, "fail" marks one as Failed, and "relabel" takes one out of the selector.
- "stray" creates a matching pod that has no owner.
- "crash" restarts the controllers, and "steps" lets them run for a random number of steps.
- "remove_set" deletes a ReplicaSet, and "edit" changes the replica count of one.
"""


async def disturb(world: World, name: str, rng: random.Random) -> None:
    """Apply the disturbance `name`, which is one of `DISTURBANCES`. Its write may be rejected."""
    pods = world.cache.list("pods", "default")
    sets = world.cache.list("replicasets.apps", "default")
    if name == "crash":
        world.start(*create_controllers())
    elif name == "steps":
        for _ in range(rng.randrange(30)):
            await world.step()
            if rng.random() < 0.3:
                await world.agents()
    elif name == "stray":
        await write(world, Intent(IntentVerb.CREATE, "pods", "", "", _stray(rng)))
    elif name in ("scale", "image"):
        copy = world.copy("deployments.apps", "web")
        copy.spec.replicas = rng.randrange(6)
        copy.spec.template.spec.containers[0].image = f"web:{rng.randrange(3)}"
        await write(world, Intent(IntentVerb.UPDATE, "deployments.apps", "default", "web", copy))
    elif name in ("remove_set", "edit") and sets:
        entry = rng.choice(sets)
        copy = type(entry.message)()
        copy.CopyFrom(entry.message)
        copy.spec.replicas = rng.randrange(6)
        verb = IntentVerb.DELETE if name == "remove_set" else IntentVerb.UPDATE
        message = None if verb is IntentVerb.DELETE else copy
        await write(world, Intent(verb, *entry.key, message))
    elif pods:
        entry = rng.choice(pods)
        copy = type(entry.message)()
        copy.CopyFrom(entry.message)
        if name == "kill":
            await write(world, Intent(IntentVerb.DELETE, *entry.key))
        elif name == "fail":
            copy.status.phase = "Failed"
            await write(world, Intent(IntentVerb.UPDATE, *entry.key, copy, "status"))
        else:
            copy.metadata.labels["app"] = "other"
            await write(world, Intent(IntentVerb.UPDATE, *entry.key, copy))


def _stray(rng: random.Random) -> object:
    """Return a pod with no owner whose labels match the Deployment's selector."""
    from holdfast.api import codec
    from holdfast.api.core.v1 import core_pb2 as core

    return codec.from_json(core.Pod, pod(f"stray-{rng.randrange(4)}"))[0]


def check(world: World) -> None:
    """Assert that pods, status counts and endpoints match the spec, and all pods' owners exist."""
    stored = world.get("deployments.apps", "web")
    image = stored.spec.template.spec.containers[0].image
    owned = [
        p
        for p in world.all("pods")
        if readiness.pod_active(p)
        and p.metadata.labels.get("app") == "web"
        and any(owner.controller for owner in p.metadata.ownerReferences)
    ]
    assert len(owned) == stored.spec.replicas
    assert {p.spec.containers[0].image for p in owned} <= {image}
    status = stored.status
    assert status.availableReplicas == status.updatedReplicas == stored.spec.replicas
    serving = {
        p.metadata.name
        for p in world.all("pods")
        if readiness.pod_active(p) and p.metadata.labels.get("app") == "web"
    }
    assert set(state(world)) == serving  # `state` has a key for each pod in the EndpointSlices.
    uids = {p.metadata.uid for p in world.all("replicasets.apps")}
    for p in world.all("pods"):
        assert {owner.uid for owner in p.metadata.ownerReferences} <= uids


async def run(actions: list[str], seed: int) -> None:
    """Apply the disturbances in `actions` to a new cluster, and check the final state."""
    world = await World(seed).boot()
    await world.node()
    world.start(*create_controllers())
    await world.create("services", service())
    await world.create("deployments.apps", deployment())
    for name in actions:
        await disturb(world, name, world.rng)
    await world.settle()
    await world.wait(61)
    check(world)
    revision = world.cache.revision
    world.start(*create_controllers())
    await world.settle()
    assert world.cache.revision == revision, "a restart after convergence must write nothing"


@settings(max_examples=40, deadline=None)
@given(st.lists(st.sampled_from(DISTURBANCES), max_size=12), st.integers(0, 2**16))
def test_controllers_converge(acts: list[str], seed: int) -> None:
    asyncio.run(run(acts, seed))
