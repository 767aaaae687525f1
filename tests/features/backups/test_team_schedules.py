"""A team's own schedule keeps to its limits, outlives its author, and reports to the team."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.backups.v1.backups_pb2 import BackupScheduleSpec, BackupSpec
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.backups import BACKUPS, REPOSITORIES, SCHEDULES
from holdfast.api.identity import Identity, for_controller
from holdfast.api.rpc.v1.backups_pb2 import TeamScheduleChange, TeamScheduleRequest
from holdfast.control.features.backups import schedule_health, team_rules, visibility
from holdfast.control.features.backups.lifecycle import BackupScheduleController
from holdfast.control.features.backups.queue import BackupQueue
from holdfast.control.features.backups.team_backups import TeamBackups
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from tests.support.backup_objects import (
    JANE,
    REPOSITORY,
    backup,
    deleted,
    finish,
    grant,
    offer,
    take,
    write,
)
from tests.support.world import ADMIN, World

OWN = {"namespaces": ["default"]}
BINDINGS = "rolebindings.rbac.authorization.k8s.io"


async def team_world() -> World:
    world = await World().boot()
    world.writer = for_controller(BackupScheduleController.name)
    await write(world, REPOSITORIES, REPOSITORY)
    await grant(world, "secrets", "list")
    await grant(world, "pods/exec", "create")
    await offer(world, "main")
    world.start(BackupScheduleController())
    return world


async def schedule(world: World, caller: Identity = JANE, **spec: Any) -> None:
    fields = {"schedule": "@hourly", "retention": {"count": 2}, "template": OWN} | spec
    change = TeamScheduleChange(spec=BackupScheduleSpec(**fields), replace=True)
    await TeamBackups(world.cache, world.registry).set_schedule(change, caller)
    await world.settle()


def problems(world: World, permits: Any = permit_all) -> dict[str, str]:
    context = DiagnosisContext(world.cache, world.now, permits)
    diagnosis = context.rules.examine(context, world.cache.get("namespaces", "", "default"))
    return {problem.reason: problem.cause for problem in diagnosis.lasting()}


@pytest.mark.parametrize(
    ("spec", "error"),
    [
        ({"schedule": "*/30 * * * *"}, "one backup an hour"),
        ({"schedule": "0,1 3 * * *"}, "one backup an hour"),
        ({"schedule": "@every 59m"}, "one backup an hour"),
        ({"schedule": "soon"}, "spec.schedule"),
        ({"retention": {"count": 49}}, "at most 48"),
        ({"template": {}}, "one namespace"),
        ({"template": {"namespaces": ["kube-system"]}}, "list Secrets"),
        ({"template": OWN | {"repository": "other"}}, "must first offer"),
        ({"template": OWN | {"retrySeconds": 9}}, "time limits"),
    ],
)
async def test_limits(spec: dict[str, Any], error: str) -> None:
    with pytest.raises(ApiError, match=error):
        await schedule(await team_world(), **spec)


async def test_an_age_limit_does_not_lift_the_count() -> None:
    await schedule(world := await team_world(), retention={"maxAgeSeconds": 1 << 28})
    assert world.get(SCHEDULES, "team-default").spec.retention.count == 48
    assert not schedule_health.has_active_schedule(DiagnosisContext(world.cache, world.now))


def test_long_namespaces_get_different_names() -> None:
    names = {team_rules.schedule_name("a" * 57 + end) for end in ("", "b", "bb", "bbbbbb")}
    assert len(names) == 4 and max(map(len, names)) == 63


async def test_it_expires_only_its_own_backups() -> None:
    world = await team_world()
    await write(world, BACKUPS, OWN | {"repository": "main", "schedule": "team-default"}, name="a")
    await finish(world)
    teams = TeamBackups(world.cache, world.registry)
    await schedule(world)
    await take(world, 3)
    assert deleted(world) == [False, True, False, False]
    for _ in range(backups.TEAM_KEPT_MAX + 2):
        await teams.create(BackupSpec(**OWN), JANE)
        await finish(world)
    gone = [item.spec.schedule for item in world.all(BACKUPS, "") if backups.is_deleted(item)]
    assert sorted(gone) == ["", "team-default"]


async def test_the_backups_of_copies_displace_only_each_other() -> None:
    world = await team_world()
    teams = TeamBackups(world.cache, world.registry)
    manual = await teams.create(BackupSpec(**OWN), JANE)
    for _ in range(backups.TEAM_KEPT_MAX + 2):
        await finish(world)
        copied = await teams.create_for_copy(BackupSpec(**OWN), JANE)
    gone = [item.metadata.name for item in world.all(BACKUPS, "") if backups.is_deleted(item)]
    assert len(gone) == 1 and manual.metadata.name not in gone
    assert backups.is_requested(manual) and not backups.is_requested(copied)


async def test_it_leaves_an_administrators_schedule_alone() -> None:
    world, template = await team_world(), OWN | {"repository": "main"}
    await write(world, SCHEDULES, {"schedule": "@daily", "template": template}, name="team-default")
    with pytest.raises(ApiError, match="an administrator's schedule"):
        await schedule(world)
    teams = TeamBackups(world.cache, world.registry)
    with pytest.raises(ApiError, match="no schedule of its own"):
        await teams.delete_schedule(TeamScheduleRequest(namespace="default"), JANE)


async def test_it_stops_and_goes_on_with_the_offer() -> None:
    await schedule(world := await team_world(), retention={"maxAgeSeconds": 7000})
    await take(world, 2)
    await offer(world, "")
    assert list(problems(world)) == ["ScheduleStopped"]
    await take(world, 2)
    assert deleted(world) == [False, False]
    await offer(world, "main")
    await world.wait(30)
    await finish(world)
    assert len(deleted(world)) == 3 and not problems(world)


async def test_it_outlives_its_author_but_the_hooks_do_not() -> None:
    hook = {"name": "dump", "selector": {"matchLabels": {"app": "db"}}, "before": ["true"]}
    settings = {"template": OWN | {"hooks": [hook]}, "retention": {"count": 9}}
    await schedule(world := await team_world(), **settings)
    await take(world)
    await world.delete(BINDINGS, "create")
    await take(world)
    assert list(problems(world)) == ["HooksStopped"]
    await schedule(world, ADMIN, **settings)
    await take(world)
    assert [len(item.spec.hooks) for item in world.all(BACKUPS, "")] == [1, 0, 1]
    assert not problems(world)


async def test_only_the_team_hears_why_its_backup_failed() -> None:
    await schedule(world := await team_world())
    await take(world, phase="Failed")
    assert "the disk is full" in problems(world)["BackupFailed"]
    assert not problems(world, lambda *_: False)
    assert visibility.reduce(world.all(BACKUPS, "")[0], bool).status.message == "the disk is full"
    await take(world)
    assert not problems(world)


def test_teams_leave_an_administrator_a_turn() -> None:
    def of_team(name: str, **spec: str) -> Any:
        item = backup(name, spec={"namespaces": [name], **spec})
        item.metadata.labels[backups.TEAM_LABEL] = name
        return item

    queue = BackupQueue({name: of_team(name) for name in "abc"})
    assert "3 backups of teams" in queue.obstacle(of_team("d"))
    assert not queue.obstacle(backup("other", spec={"namespaces": ["e"]}))
    queue = BackupQueue({"a": of_team("a")}, waiting={"whole": backup("whole")})
    assert '"whole"' in queue.obstacle(of_team("b", schedule="team-b"))
    assert not queue.obstacle(of_team("b"))
