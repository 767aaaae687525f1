"""Test that a workload keeps its old pods, and runs no timer, while it waits for dependencies."""

from __future__ import annotations

import pytest

from holdfast.api.objects import readiness
from holdfast.control.controllers.daemonset import rollout as daemon_rollout
from holdfast.control.controllers.daemonset.nodes import DaemonFit
from holdfast.control.controllers.deployment import progress, sizes
from holdfast.control.controllers.statefulset import rollout as member_rollout
from holdfast.control.controllers.supervision import Supervision
from tests.features.rollouts.releases import (
    DAEMON_SETS,
    DEPLOYMENTS,
    STATEFUL_SETS,
    Release,
)

pytestmark = pytest.mark.parametrize("is_waiting", [True, False])


async def test_a_stateful_set_replaces_no_member(is_waiting: bool) -> None:
    release = await Release.create(STATEFUL_SETS, {})
    pods, now = dict(enumerate(release.pods)), release.world.now
    snapshot = member_rollout.StatefulSetSnapshot(release.workload, "newer", pods, now)
    steps = member_rollout.next_steps(snapshot._replace(is_waiting=is_waiting))
    assert bool(steps.delete) != is_waiting


async def test_a_daemon_set_replaces_no_pod(is_waiting: bool) -> None:
    release = await Release.create(DAEMON_SETS, {})
    pods = {pod.spec.nodeName: [pod] for pod in release.pods}
    fits, now = dict.fromkeys(pods, DaemonFit.RUNS), release.world.now
    snapshot = daemon_rollout.DaemonSetSnapshot(release.workload, "newer", fits, pods, (), now)
    steps = daemon_rollout.next_steps(snapshot._replace(is_waiting=is_waiting))
    assert bool(steps.delete) != is_waiting


async def test_the_progress_deadline_does_not_run(is_waiting: bool) -> None:
    release = await Release.create(DEPLOYMENTS, {})
    olds, now = release.world.cache.list("replicasets.apps"), release.world.now
    supervision, desired = Supervision(is_waiting=is_waiting), sizes.DesiredScale(4, 1, 1)
    computed = progress.compute_status(release.workload, None, olds, desired, now, "", supervision)
    reason = readiness.condition(computed.status.conditions, "Progressing").reason
    assert (computed.requeue_at is None) == (reason == progress.WAITING) == is_waiting
