"""What may happen to a cluster in the middle of a rollout."""

from __future__ import annotations

from holdfast.api.objects import rollouts
from holdfast.api.objects.rollouts import RolloutAction
from tests.features.rollouts.releases import DAEMON_SETS, Release

DISTURBANCES = ("image", "broken", "scale", "kill", "crash", "time", "action")


async def disturb(release: Release, name: str) -> None:
    """Apply a disturbance, and let the controllers take a random number of steps."""
    world, rng = release.world, release.world.rng
    if name in ("image", "broken"):
        await release.edit(f"web:{rng.randrange(3)}" if name == "image" else "broken")
    elif name == "scale" and release.resource != DAEMON_SETS:
        await release.edit(replicas=rng.randrange(1, 6))
    elif name == "kill" and release.pods:
        await world.delete("pods", rng.choice(release.pods).metadata.name)
    elif name == "crash":
        release.change_leader()
    elif name == "time":
        await world.wait(rng.randrange(25))
    elif name == "action":
        action = rng.choice([RolloutAction.PROMOTE, RolloutAction.ABORT, RolloutAction.RETRY])
        await release.edit(annotations={rollouts.ACTION: action})
    for _ in range(rng.randrange(20)):
        await world.step()
        if rng.random() < 0.3:
            await world.agents()
