"""Property test that supervised rollouts converge, in any order of events and after any crash."""

from __future__ import annotations

import asyncio

from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.objects import readiness, rollouts
from holdfast.api.objects.rollouts import RevisionPhase
from holdfast.api.rollout import history
from tests.features.rollouts.disturbances import DISTURBANCES, disturb
from tests.features.rollouts.releases import RESOURCES, Release, image_of

ANNOTATIONS = {
    rollouts.CANARY_STEPS: "5%:5s, 50%:5s",
    rollouts.PROGRESS_DEADLINE: "20s",
    rollouts.ROLLBACK_WINDOW: "5s",
}


async def run(resource: str, disturbances: list[str], seed: int) -> None:
    release = await Release.create(resource, ANNOTATIONS, seed, revisionHistoryLimit=0)
    for name in disturbances:
        await disturb(release, name)
    for _ in range(8):
        await release.world.wait(21)
    (stable,) = (
        revision
        for _, revision in release.revisions
        if (record := rollouts.record_of(revision)) and record.phase is RevisionPhase.STABLE
    )
    image = history.pod_template(stable)["spec"]["containers"][0]["image"]
    assert release.images == {image: getattr(release.workload.spec, "replicas", 4)}
    assert all(map(readiness.pod_ready, release.pods))
    assert bool(release.failure) == (image != image_of(release.workload.spec.template))
    assert release.failure or release.status.done
    assert not release.shares
    revision = release.world.cache.revision
    release.change_leader()
    await release.world.settle()
    assert release.world.cache.revision == revision, "a restart after convergence writes nothing"


@settings(max_examples=60, deadline=None)
@given(
    st.sampled_from(RESOURCES),
    st.lists(st.sampled_from(DISTURBANCES), max_size=12),
    st.integers(0, 2**16),
)
def test_supervised_rollouts_converge(resource: str, disturbances: list[str], seed: int) -> None:
    asyncio.run(run(resource, disturbances, seed))
