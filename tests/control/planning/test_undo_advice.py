"""Test that the advice for a stuck rollout leads back to a revision that works."""

from __future__ import annotations

import re

import pytest

from holdfast.api.rollout import history, status
from tests.features.rollouts.releases import DEPLOYMENTS, Release
from tests.support.diagnosis import why


async def stuck_release(mistakes: int) -> Release:
    release = await Release.create(DEPLOYMENTS, {})
    for number in range(mistakes):

        def change(workload, number=number) -> None:
            workload.spec.template.spec.containers[0].image = "broken"
            workload.spec.template.metadata.annotations["attempt"] = str(number)

        await release.world.change(DEPLOYMENTS, "web", change)
        await release.world.settle()
    for _ in range(2):
        for pod in release.pods:
            if pod.spec.containers[0].image == "broken":
                await release.world.change("pods", pod.metadata.name, fail_pull, "status")
        await release.world.settle()
    return release


def fail_pull(pod) -> None:
    pod.status.startTime.CopyFrom(pod.metadata.creationTimestamp)
    del pod.status.containerStatuses[:]
    pod.status.containerStatuses.add(name="main").state.waiting.reason = "ImagePullBackOff"


@pytest.mark.parametrize("waited_s", [30, 700])
@pytest.mark.parametrize(("mistakes", "flag"), [(1, ""), (2, " --to-revision=1")])
async def test_undo_returns_to_the_revision_that_still_serves(mistakes, flag, waited_s) -> None:
    release = await stuck_release(mistakes)
    await release.world.wait(waited_s)
    text = await why(release.world, DEPLOYMENTS, "web")
    assert re.findall("holdfast rollout undo (.*)", text) == [f"deployment/web -n default{flag}"]
    target = status.find_revision(release.workload, release.revisions, 1 if flag else 0)
    assert history.pod_template(target)["spec"]["containers"][0]["image"] == "web:1"


async def test_a_rollout_that_is_only_slow_gets_no_such_advice() -> None:
    release = await Release.create(DEPLOYMENTS, {})
    await release.update("broken")
    await release.world.wait(30)
    assert "rollout undo" not in await why(release.world, DEPLOYMENTS, "web")


async def test_a_paused_rollout_is_resumed_first() -> None:
    release = await stuck_release(1)
    await release.update(paused=True)
    await release.world.wait(30)
    text = await why(release.world, DEPLOYMENTS, "web")
    assert re.findall(r"holdfast rollout (\w+)", text)[-2:] == ["resume", "undo"]
