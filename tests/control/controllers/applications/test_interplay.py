"""Test supervised rollouts, configuration, dependencies, objectives and readiness together."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.features.objectives import slo
from holdfast.api.objects import configuration, dependencies, readiness, rollouts, terminations
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.templates import HASH_LABEL
from holdfast.control.controllers.deployment import revisions
from holdfast.control.features.objectives import inventory
from holdfast.control.registry.intents import Propagation
from tests.control.controllers.applications.application import (
    DEPENDENT,
    EVERYTHING,
    FOLLOWING,
    SUPERVISED,
    Application,
)
from tests.features.dependencies import manifests
from tests.features.objectives.scenario import objective
from tests.features.rollouts.releases import (
    DAEMON_SETS,
    DEPLOYMENTS,
    RESOURCES,
    STATEFUL_SETS,
    image_of,
)

each_kind = pytest.mark.parametrize("resource", RESOURCES)


async def rolled_back(resource: str, annotations: dict[str, str] = EVERYTHING) -> Application:
    """Return a workload whose change to the color "bad" was rolled back."""
    app = await Application.start(resource, annotations)
    await app.set_color("bad")
    await app.run()
    assert app.colors["bad"] == 1
    assert app.state().startswith("in progress")
    await app.crash("bad")
    await app.world.settle()
    assert app.colors == {"red": 4}
    return app


async def kubectl_undo(app: Application) -> None:
    """Replace the template and the annotations, as kubectl does for a Deployment."""
    target = app.revisions[-2][1]
    kept = (LAST_APPLIED, revisions.REVISION, revisions.HISTORY, revisions.DESIRED)

    def change(deployment: Any) -> None:
        own = {k: v for k, v in deployment.metadata.annotations.items() if k in kept}
        copied = {k: v for k, v in target.metadata.annotations.items() if k not in kept}
        deployment.metadata.annotations.clear()
        deployment.metadata.annotations.update(own | copied)
        deployment.spec.template.CopyFrom(target.spec.template)
        del deployment.spec.template.metadata.labels[HASH_LABEL]

    await app.world.change(DEPLOYMENTS, "web", change)


@each_kind
@pytest.mark.parametrize("fixed", ["red", "green"])
async def test_bad_configuration_is_rolled_back_until_it_is_fixed(
    resource: str, fixed: str
) -> None:
    app = await rolled_back(resource)
    await app.run(2, 100)
    await app.lose_pod()
    assert app.colors == {"red": 4}
    assert app.state().startswith("failed: rolled back: pod")
    assert app.state("configmaps", "settings").startswith("failed")

    def never_fails() -> None:
        assert not app.state().startswith("failed")

    await app.set_color(fixed)
    for _ in range(3):
        await app.world.settle(check=never_fails)
        app.world.now += 3
        app.change_leader()
    await app.finish()
    assert app.colors == {fixed: 4}
    assert app.state() == app.state("configmaps", "settings") == "ready"


@each_kind
@pytest.mark.parametrize("annotations", [EVERYTHING, FOLLOWING | DEPENDENT])
async def test_a_waiting_revision_keeps_and_heals_the_old_pods(
    resource: str, annotations: dict[str, str]
) -> None:
    app = await Application.start(resource, annotations)
    uids = app.uids
    await app.fail_database()
    await app.set_color("green")
    await app.run(4, 700)
    assert app.uids == uids
    assert app.state() == "failed: waits for pod/db, which has failed"
    assert not any(condition.status == "False" for condition in app.workload.status.conditions)
    await app.lose_pod()
    assert app.colors == {"red": 4}
    await app.restore_database()
    await app.finish()
    assert (app.colors, app.state()) == ({"green": 4}, "ready")


@each_kind
@pytest.mark.parametrize("actions", [["promote"], ["promote-full"], ["abort", "retry"]])
async def test_no_action_replaces_a_pod_while_the_revision_waits(
    resource: str, actions: list[str]
) -> None:
    app = await Application.start(resource)
    uids = app.uids
    await app.fail_database()
    await app.update("web:2")
    await app.run()
    for action in actions:
        await app.act(action)
    assert app.uids == uids
    await app.restore_database()
    await app.finish()
    assert (app.images, app.state()) == ({"web:2": 4}, "ready")


async def test_a_waiting_daemon_set_keeps_the_nodes_that_it_no_longer_selects() -> None:
    app = await Application.start(DAEMON_SETS, DEPENDENT)
    uids = app.uids
    await app.fail_database()
    await app.world.change(
        DAEMON_SETS, "web", lambda ds: ds.spec.template.spec.nodeSelector.update(disk="ssd")
    )
    await app.run()
    assert app.uids == uids


@each_kind
async def test_a_rollback_finishes_while_the_next_revision_waits(resource: str) -> None:
    app = await Application.start(resource)
    await app.set_color("bad")
    await app.run()
    await app.run(1, 21)
    await app.crash("bad")
    while not any(
        (record := rollouts.record_of(revision)) and record.phase is rollouts.RevisionPhase.FAILED
        for _, revision in app.revisions
    ):
        assert await app.world.step()
    await app.fail_database()
    await app.edit("web:2")
    await app.run()
    assert (app.colors, app.images) == ({"red": 4}, {"web:1": 4})


@each_kind
async def test_a_superseded_canary_ends_while_the_next_revision_waits(resource: str) -> None:
    app = await Application.start(resource)
    await app.set_color("green")
    await app.run()
    await app.run(1, 21)
    assert app.colors["green"] == 2
    await app.fail_database()
    await app.set_color("blue")
    await app.run()
    assert app.colors == {"red": 4}


@each_kind
async def test_a_revision_in_its_rollback_window_stays_while_the_next_waits(resource: str) -> None:
    app = await rolled_back(resource, EVERYTHING | {rollouts.ROLLBACK_WINDOW: "1h"})
    await app.set_color("green")
    await app.finish()
    await app.fail_database()
    await app.set_color("blue")
    await app.run()
    await app.lose_pod()
    assert app.colors == {"green": 4}


@each_kind
async def test_the_last_good_revision_heals_if_it_predates_the_dependency(resource: str) -> None:
    app = await rolled_back(resource, SUPERVISED | FOLLOWING)
    await app.fail_database()
    await app.edit("web:2", DEPENDENT)
    await app.run()
    await app.lose_pod()
    assert (app.colors, app.images) == ({"red": 4}, {"web:1": 4})


@each_kind
async def test_a_dependency_that_was_rolled_back_says_so(resource: str) -> None:
    app = await rolled_back(resource)
    name = f"{resource.removesuffix('s.apps')}/web"
    await app.world.create(DEPLOYMENTS, manifests.workload("client", name))
    await app.run()
    assert app.state(DEPLOYMENTS, "client").startswith(
        f"failed: waits for {name}, which was rolled back: pod"
    )
    await app.set_color("red")
    await app.run()
    assert app.state(DEPLOYMENTS, "client") == "ready"


async def changed_after_the_opt_in() -> Application:
    """Return a Deployment whose previous ReplicaSet was pointed at a copy after its creation."""
    app = await Application.start(DEPLOYMENTS, {})
    await app.edit(annotations=FOLLOWING)
    await app.run()
    await app.set_color("green")
    await app.run()
    return app


async def test_a_replica_set_that_predates_the_opt_in_counts_as_started() -> None:
    app = await changed_after_the_opt_in()
    await kubectl_undo(app)
    await app.edit(annotations={rollouts.CANARY_STEPS: "25%:manual"})
    await app.world.create(DEPLOYMENTS, manifests.workload("client", "deployment/web:started"))
    await app.run()
    assert app.colors == {"green": 4, "red": 1}
    assert manifests.states(app.world, "client") == ["Running"]


async def test_a_replica_set_that_predates_the_opt_in_heals_while_the_next_waits() -> None:
    app = await changed_after_the_opt_in()
    await kubectl_undo(app)
    await app.run()
    await app.fail_database()
    await app.edit("web:2", DEPENDENT)
    await app.run()
    await app.lose_pod()
    assert (app.colors, app.images) == ({"red": 4}, {"web:1": 4})


async def test_records_do_not_travel_between_a_deployment_and_its_replica_sets() -> None:
    app = await rolled_back(DEPLOYMENTS)
    uids = app.uids
    await app.fail_database()
    await kubectl_undo(app)
    await app.run()
    assert (app.uids, app.state()) == (uids, "ready")
    await app.restore_database()
    await app.set_color("green")
    await app.run()
    assert app.colors == {"red": 4, "green": 1}
    for _, replica_set in app.revisions:
        assert not {configuration.RECORD, dependencies.STATUS} & {*replica_set.metadata.annotations}


@pytest.mark.parametrize("resource", [DEPLOYMENTS, STATEFUL_SETS])
async def test_an_objective_scales_a_workload_at_a_canary_step(resource: str) -> None:
    app = await Application.start(resource, EVERYTHING | {rollouts.CANARY_STEPS: "25%:manual"})
    await app.set_color("green")
    await app.run()
    await app.world.create(
        slo.RESOURCE, objective(minReplicas=8, workloads=["deployment/web", "statefulset/web"])
    )
    await app.run()
    assert app.colors == {"red": 8 if resource == DEPLOYMENTS else 6, "green": 2}
    assert [*app.shares.values()] == [25]
    assert "canary step 1 of 1" in app.state()


@pytest.mark.parametrize("resource", [DEPLOYMENTS, STATEFUL_SETS])
async def test_an_objective_sees_no_rollout_after_a_rollback_or_during_a_wait(
    resource: str,
) -> None:
    app = await rolled_back(resource)
    assert not inventory.is_rolling_out(app.workload)
    await app.fail_database()
    await app.set_color("green")
    await app.run()
    assert not inventory.is_rolling_out(app.workload)
    await app.restore_database()
    await app.run()
    assert inventory.is_rolling_out(app.workload)


@each_kind
async def test_a_rejected_copy_fails_the_wait_and_stops_nothing(resource: str) -> None:
    app = await Application.start(resource)
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    constraints = {"resourceRules": [{**rule, "operations": ["CREATE"]}]}
    policy = {"matchConstraints": constraints, "validations": [{"expression": "false"}]}
    binding = {"policyName": "p", "validationActions": ["Deny"]}
    policies = "validatingadmissionpolicies.admissionregistration.k8s.io"
    bindings = "validatingadmissionpolicybindings.admissionregistration.k8s.io"
    await app.world.create(policies, {"metadata": {"name": "p"}, "spec": policy})
    await app.world.create(bindings, {"metadata": {"name": "p"}, "spec": binding})
    await app.set_color("green")
    await app.run()
    assert app.state().startswith("failed: configmap/settings cannot be copied")
    await app.lose_pod()
    assert app.colors == {"red": 4}
    await app.world.delete(bindings, "p")
    await app.finish()
    assert (app.colors, app.state()) == ({"green": 4}, "ready")


@each_kind
async def test_a_workload_heals_although_its_configuration_keeps_changing(resource: str) -> None:
    app = await Application.start(resource)
    await app.fail_database()
    await app.set_color("0")
    await app.world.settle()
    assert configuration.resolved_template(app.workload) is None
    await app.lose_pod()
    for second in range(1, 12):
        await app.set_color(str(second))
        await app.world.wait(1)
    assert sum(map(readiness.pod_ready, app.pods)) == 4


@each_kind
@pytest.mark.parametrize("policy", [Propagation.FOREGROUND, Propagation.BACKGROUND])
async def test_a_workload_is_deleted_while_its_configuration_is_pending(
    resource: str, policy: Propagation
) -> None:
    app = await Application.start(resource)
    await app.set_color("green")
    await app.world.settle()
    await app.world.delete(resource, "web", propagation=policy)
    await app.run()
    assert (app.workload, app.pods) == (None, [])
    stored = app.world.all("configmaps")
    assert not any(configuration.COPY_OF in item.metadata.annotations for item in stored)


@pytest.mark.parametrize("annotations", [EVERYTHING, {}])
async def test_restarts_by_operations_fail_neither_a_rollout_nor_a_wait(
    annotations: dict[str, str],
) -> None:
    app = await Application.start(DEPLOYMENTS, annotations)
    await app.update("web:2")
    await app.run()

    def restart(pod: Any) -> None:
        pod.status.ClearField("conditions")
        ended = pod.status.containerStatuses.add(name="main", restartCount=9).state.terminated
        ended.reason, ended.finishedAt.seconds = (
            terminations.RESTARTED_BY_OPERATION,
            int(app.world.now),
        )

    name = next(pod.metadata.name for pod in app.pods if image_of(pod) == "web:2")
    await app.world.change("pods", name, restart, "status")
    await app.world.settle()
    assert app.state().startswith("in progress")
    assert "rollback" not in app.state()
