"""Test automatic rollbacks and canary steps of all three kinds, in an in-memory cluster."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.objectives import slo
from holdfast.api.objects import readiness, rollouts
from holdfast.api.rollout import history, status
from tests.features.rollouts.releases import (
    AUTO,
    CANARY,
    DAEMON_SETS,
    DEPLOYMENTS,
    RESOURCES,
    STATEFUL_SETS,
    Release,
    image_of,
    manifest,
)
from tests.support.diagnosis import report
from tests.support.objects import template
from tests.support.world import World

all_kinds = pytest.mark.parametrize("resource", RESOURCES)
OLD, NEW = {"web:1": 4}, {"web:2": 4}


async def test_a_rollback_says_where_the_pod_listens() -> None:
    release = await Release.create(DEPLOYMENTS, AUTO)
    await release.update("broken")
    sentence = "it listens on port 3000, not on 8080"
    for pod in (pod for pod in release.pods if image_of(pod) == "broken"):

        def start(message: Any) -> None:
            message.status.containerStatuses.add(
                name="main", started=True
            ).state.running.SetInParent()

        await release.world.change("pods", pod.metadata.name, start, "status")
        failure = f"Readiness probe failed: connection refused; {sentence}"
        await report(release.world, pod, "Unhealthy", failure, "main")
    await release.world.wait(601)
    assert release.failure.endswith(f"; {sentence}")


@all_kinds
async def test_pods_that_never_become_ready_are_rolled_back(resource: str) -> None:
    release = await Release.create(resource, AUTO, revisionHistoryLimit=0)
    await release.update("broken")
    await release.world.wait(599)
    assert not release.failure
    await release.world.wait(2)
    assert release.images == OLD
    assert image_of(release.workload.spec.template) == "broken"
    with pytest.raises(ApiError, match=r"^rolled back: pod web-\S+ was not ready within 10m$"):
        _ = release.status
    outcomes = [history.outcome_of(revision) for _, revision in release.revisions]
    assert outcomes == ["last good", release.failure]
    assert ("RolledBack", f"Revision 2 {release.failure}") in release.world.events
    revision = release.world.cache.revision
    release.change_leader()
    await release.update("broken")
    await release.world.wait(3600)
    assert release.world.cache.revision == revision


async def test_kubernetes_clients_see_a_rollback_as_an_exceeded_deadline() -> None:
    release = await Release.create(DEPLOYMENTS, AUTO, strategy={"type": "Recreate"})
    await release.update("web:2")
    await release.act("abort")
    assert release.images == OLD
    progressing = readiness.condition(release.workload.status.conditions, "Progressing")
    assert (progressing.status, progressing.reason) == ("False", "ProgressDeadlineExceeded")
    assert progressing.message == "rolled back: aborted on request"


@all_kinds
async def test_a_crash_loop_is_rolled_back_but_one_restart_is_not(resource: str) -> None:
    release = await Release.create(resource, AUTO)
    await release.update("web:2")
    await release.report("web:2", restarts=1)
    await release.world.wait(50)
    assert (release.images, release.status.done) == (NEW, False)
    await release.report("web:2", restarts=5)
    assert release.failure.endswith('container "main" restarted 5 times (Error, exit code 1)')
    assert release.images == OLD


async def test_a_stuck_member_is_replaced_after_all_members_were_updated() -> None:
    release = await Release.create(STATEFUL_SETS, AUTO | {rollouts.PROGRESS_DEADLINE: "5s"})
    await release.update("web:2")
    world = release.world
    await world.do(world.running(world.cache.list("pods")[1], "False"))
    await world.wait(6)
    assert release.images == OLD


@all_kinds
async def test_opting_in_together_with_an_image_that_cannot_be_pulled(resource: str) -> None:
    release = await Release.create(resource, {})
    await release.update("broken", AUTO)
    await release.report("broken", waiting="ImagePullBackOff")
    await release.world.wait(31)
    assert "cannot be pulled" in release.failure
    assert release.images == OLD


@all_kinds
async def test_the_window_closes(resource: str) -> None:
    release = await Release.create(resource, AUTO)
    await release.update("web:2")
    assert "too few requests to compare (0 of 20)" in release.status.text
    await release.world.wait(60)
    await release.report("web:2", restarts=9)
    assert (release.images, release.status.done) == (NEW, True)
    assert not release.world.requeue_at


@all_kinds
async def test_a_first_rollout_has_nothing_to_return_to(resource: str) -> None:
    release = await Release.create(resource, CANARY, template=template("broken"))
    await release.world.wait(700)
    assert not release.failure
    await release.update("web:2")
    assert (release.images, release.status.done) == (NEW, True)


@all_kinds
async def test_a_lost_node_is_not_the_fault_of_the_revision(resource: str) -> None:
    release = await Release.create(resource, CANARY)
    await release.update("broken")
    await release.world.ready("n1", "Unknown")
    await release.world.wait(700)
    assert not release.failure


async def test_a_full_cluster_is_not_the_fault_of_the_revision() -> None:
    release = await Release.create(DEPLOYMENTS, CANARY)
    await release.edit("web:2")
    await release.world.settle(agents=False)
    await release.world.wait(700, agents=False)
    assert (release.failure, release.shares) == ("", {"web:2": 0})


async def test_errors_from_a_lost_node_are_ignored() -> None:
    release = await Release.create(DAEMON_SETS, CANARY)
    await release.update("web:2")
    release.error_rates["web:2"] = 1
    assert await release.serve(20, until_withdrawn="web:2") < 20
    await release.world.ready("n1", "Unknown")
    release.error_rates.clear()
    await release.world.wait(10)
    await release.world.ready("n1", "True")
    await release.serve(5)
    assert (release.failure, release.shares) == ("", {"web:2": 5})


@all_kinds
async def test_a_canary_that_fails_a_tenth_of_its_requests(resource: str) -> None:
    release = await Release.create(resource, CANARY)
    release.error_rates = {"web:1": 0.001, "web:2": 0.1}
    await release.update("web:2")
    assert await release.serve(31) <= 30
    assert " % errors, against " in release.failure
    assert release.failed < release.total / 100
    assert (release.images, release.shares) == (OLD, {})


@all_kinds
async def test_steps_survive_leader_changes(resource: str) -> None:
    release = await Release.create(resource, CANARY)
    await release.update("web:2")
    for percent, pods, seconds in ((5, 1, 30), (25, 1, 60), (50, 2, 60)):
        old_pods = 4 if resource == DEPLOYMENTS else 4 - pods
        await release.world.wait(15)
        release.change_leader()
        await release.world.settle()
        assert release.shares == {"web:2": percent}
        assert release.images == {"web:1": old_pods, "web:2": pods}
        assert f"({percent} % for " in release.status.text
        await release.world.wait(seconds - 15)
    assert (release.images, release.shares) == (NEW, {})
    await release.world.wait(60)
    assert release.status.done


@all_kinds
async def test_the_share_is_recorded_before_the_first_pod(resource: str) -> None:
    release = await Release.create(resource, CANARY)
    await release.edit("web:2")

    def check() -> None:
        assert "web:2" in release.shares or "web:2" not in release.images

    await release.world.settle(check=check)


async def test_an_outage_of_both_revisions_rolls_nothing_back() -> None:
    release = await Release.create(DEPLOYMENTS, {rollouts.CANARY_STEPS: "50%:20s"})
    await release.update("web:2")
    await release.serve(10)
    release.error_rates = {"web:1": 0.4, "web:2": 0.4}
    await release.serve(15)
    release.change_leader()
    await release.serve(60)
    assert (release.images, release.status.done) == (NEW, True)


@all_kinds
async def test_errors_after_the_last_pod_is_replaced(resource: str) -> None:
    release = await Release.create(resource, AUTO)
    await release.serve(20)
    await release.update("web:2")
    release.change_leader()
    release.error_rates["web:2"] = 0.1
    await release.serve(30)
    assert release.failure.endswith("% errors, against 0 % before")
    assert release.images == OLD


@pytest.mark.parametrize(
    ("slow_s", "old_ms", "fails"), [(60, 10, True), (15, 10, False), (60, 900, False)]
)
async def test_an_objective_is_checked_after_the_warm_up(
    slow_s: int, old_ms: int, fails: bool
) -> None:
    release = await Release.create(DEPLOYMENTS, AUTO)
    spec = {"percent": "99%", "latency": "200ms", "selector": {"app": "web"}}
    metadata = {"name": "fast", "namespace": "default"}
    await release.world.create(slo.RESOURCE, {"metadata": metadata, "spec": spec})
    release.durations_ms = {"web:1": old_ms, "web:2": 900}
    await release.serve(10)
    await release.update("web:2")
    await release.serve(slow_s)
    release.durations_ms.clear()
    await release.serve(60 - slow_s)
    assert ("the objective fast allows 1 %" in release.failure) == fails


@all_kinds
async def test_promote_abort_retry_and_force(resource: str) -> None:
    release = await Release.create(resource, {rollouts.CANARY_STEPS: "10%:manual, 50%:manual"})
    await release.update("web:2")
    await release.world.wait(86400)
    assert release.shares == {"web:2": 10}
    await release.act("promote")
    assert release.shares == {"web:2": 50}
    await release.act("abort")
    assert release.images == OLD
    await release.edit(annotations={rollouts.ACTION: "retry"})
    await release.world.settle(check=lambda: release.status and None)
    assert release.shares == {"web:2": 10}
    await release.act("abort")
    await release.act("promote-full")
    assert (release.images, release.status.done) == (NEW, True)
    assert rollouts.ACTION not in release.workload.metadata.annotations


@all_kinds
async def test_a_newer_template_restarts_the_steps(resource: str) -> None:
    release = await Release.create(resource, {rollouts.CANARY_STEPS: "5%:1s, 75%:manual"})
    await release.update("web:2")
    await release.world.wait(1)
    await release.update("web:3")
    assert release.shares == {"web:3": 5}
    assert release.images == {"web:1": 4 if resource == DEPLOYMENTS else 3, "web:3": 1}
    await release.update("web:1")
    assert (release.images, release.shares, release.status.done) == (OLD, {}, True)


@all_kinds
async def test_undo_after_two_failures_finds_the_last_good_revision(resource: str) -> None:
    release = await Release.create(resource, CANARY)
    for image in ("web:2", "web:3"):
        await release.update(image)
        await release.act("abort")
    by_kubectl = release.revisions[-2][1]
    assert history.outcome_of(by_kubectl) == "last good"
    assert status.find_revision(release.workload, release.revisions, 0) is by_kubectl
    await release.update("web:1")
    assert release.status.done
    await release.update("web:3")
    assert release.shares == {"web:3": 5}


async def _during_an_undo(resource: str) -> Release:
    """Return a workload that went from "web:1" to "web:2", and is observing its way back."""
    release = await Release.create(resource, AUTO)
    await release.update("web:2")
    await release.world.wait(100)
    await release.update("web:1")
    assert (release.images, release.status.done) == (OLD, False)
    return release


@all_kinds
async def test_a_failure_during_an_undo_does_not_bring_back_the_undone(resource: str) -> None:
    release = await _during_an_undo(resource)
    await release.update("web:3")
    release.change_leader()
    await release.act("abort")
    assert release.images == OLD
    outcomes = [history.outcome_of(revision) for _, revision in release.revisions]
    assert outcomes == ["good", "last good", release.failure]


@all_kinds
async def test_an_undo_can_fail_itself(resource: str) -> None:
    release = await _during_an_undo(resource)
    await release.act("abort")
    await release.update("web:3")
    await release.act("abort")
    assert release.images == NEW


@all_kinds
async def test_a_second_undo_returns_at_once_and_leaves_both_revisions_good(resource: str) -> None:
    release = await _during_an_undo(resource)
    await release.update("web:2")
    assert (release.images, release.status.done) == (NEW, True)
    outcomes = [history.outcome_of(revision) for _, revision in release.revisions]
    assert outcomes == ["good", "last good"]


@pytest.mark.parametrize(("resource", "old_pods"), [(DEPLOYMENTS, 12), (STATEFUL_SETS, 9)])
async def test_scaling_during_a_canary(resource: str, old_pods: int) -> None:
    release = await Release.create(resource, {rollouts.CANARY_STEPS: "25%:manual"})
    await release.update("web:2")
    await release.update(replicas=12)
    assert (release.images, release.shares) == ({"web:1": old_pods, "web:2": 3}, {"web:2": 25})
    await release.update(replicas=0)
    assert (release.images, release.status.done) == ({}, True)


async def test_pausing_holds_the_step_but_not_a_rollback() -> None:
    release = await Release.create(DEPLOYMENTS, CANARY)
    await release.update("web:2")
    await release.update(paused=True)
    await release.world.wait(1000)
    await release.update(paused=False)
    assert release.shares == {"web:2": 5}
    await release.update(paused=True)
    await release.report("web:2", restarts=5)
    assert release.images == OLD


async def test_a_daemon_set_that_selects_no_node_can_be_aborted() -> None:
    release = await Release.create(DAEMON_SETS, AUTO)

    def select_nothing(daemon_set: Any) -> None:
        daemon_set.spec.template.spec.nodeSelector["disk"] = "none"

    await release.world.change(DAEMON_SETS, "web", select_nothing)
    await release.world.settle()
    await release.act("abort")
    assert release.images == OLD


@all_kinds
async def test_opting_out_leaves_nothing_behind(resource: str) -> None:
    release = await Release.create(resource, CANARY)
    await release.update("web:2")
    await release.update(annotations={rollouts.CANARY_STEPS: "false"})
    assert (release.images, release.shares, release.status.done) == (NEW, {}, True)
    assert not any(
        rollouts.record_of(revision.message)
        for revision in release.world.cache.list(history.REVISION_RESOURCES[resource])
    )


@pytest.mark.parametrize(
    ("resource", "annotations", "spec", "error"),
    [
        (DEPLOYMENTS, {rollouts.AUTO_ROLLBACK: "yes"}, {}, 'must be one of "true", "false"'),
        (DEPLOYMENTS, {rollouts.CANARY_STEPS: "5%"}, {}, "or steps such as"),
        (DEPLOYMENTS, {rollouts.CANARY_STEPS: "150%:1m"}, {}, "between 1% and 100%"),
        (DEPLOYMENTS, {rollouts.CANARY_STEPS: "9%:1m,5%:1m"}, {}, "must not be smaller"),
        (DEPLOYMENTS, {rollouts.CANARY_STEPS: "5%:1y"}, {}, "is not a duration"),
        (DEPLOYMENTS, AUTO | {rollouts.ROLLBACK_WINDOW: "-1s"}, {}, "at least 0s"),
        (DEPLOYMENTS, CANARY | {rollouts.AUTO_ROLLBACK: "false"}, {}, "implies it"),
        (DEPLOYMENTS, {rollouts.ACTION: "abort"}, {}, "needs the annotation"),
        (DEPLOYMENTS, CANARY, {"strategy": {"type": "Recreate"}}, "not Recreate"),
        (DAEMON_SETS, AUTO, {"updateStrategy": {"type": "OnDelete"}}, "not OnDelete"),
        (
            STATEFUL_SETS,
            CANARY,
            {"updateStrategy": {"rollingUpdate": {"partition": 1}}},
            "partition",
        ),
    ],
)
async def test_invalid_annotations(
    world: World, resource: str, annotations: dict[str, str], spec: dict[str, Any], error: str
) -> None:
    with pytest.raises(ApiError, match=error) as caught:
        await world.create(resource, manifest(resource, annotations, **spec))
    (cause,) = caught.value.causes
    assert cause.field.startswith("metadata.annotations[holdfast.dev/")


async def test_a_misspelled_annotation_gets_a_warning(world: World) -> None:
    stored = await world.create(
        DEPLOYMENTS, manifest(DEPLOYMENTS, {"holdfast.dev/autorollback": "true"})
    )
    (warning,) = rollouts.warnings(stored)
    assert warning.endswith("did you mean holdfast.dev/auto-rollback?")
