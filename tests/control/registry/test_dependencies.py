"""Tests for the validation of `holdfast.dev/depends-on`, including cycles."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import DEPENDS_ON, DEPLOYMENTS, STATUS
from holdfast.control.registry import WriteResult
from tests.features.dependencies.manifests import running_world, service, workload
from tests.support.registry import creation
from tests.support.world import ADMIN


def test_short_names_plurals_and_conditions() -> None:
    items = dependencies.parse("svc/a,jobs.batch/b\n sts/c:started, deployments/d:ready, svc/a")
    assert [*map(str, items)] == ["service/a", "job/b", "statefulset/c:started", "deployment/d"]


@pytest.mark.parametrize(
    ("text", "detail"),
    [
        ("database/db", 'cannot depend on the kind "database"; use one of service, job'),
        ("configmap/db", 'cannot depend on the kind "configmap"'),
        ("db", "must be KIND/NAME"),
        ("other/service/db", "in the same namespace"),
        ("service/DB", 'the name "DB" is invalid'),
        ("job/a:ready", "must be complete or started"),
        (",".join(f"job/j{i}" for i in range(33)), "at most 32"),
        ("deploy/web", "cycle: deployment/web -> deployment/web"),
    ],
)
async def test_a_bad_value_gets_one_error_that_names_the_annotation(text: str, detail: str) -> None:
    world = await running_world()
    with pytest.raises(ApiError) as raised:
        await world.create(DEPLOYMENTS, workload("web", text))
    (cause,) = raised.value.causes
    assert str(cause).startswith(f"metadata.annotations[{DEPENDS_ON}]")
    assert detail in str(cause)


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(
    ("last", "cycle"),
    [
        (0, "deployment/a -> service/b -> deployment/b -> deployment/a"),
        (1, "service/b -> deployment/b -> deployment/a -> service/b"),
        (2, "deployment/b -> deployment/a -> service/b -> deployment/b"),
    ],
)
async def test_the_write_that_closes_a_cycle_is_rejected(
    last: int, cycle: str, dry_run: bool
) -> None:
    world = await running_world()
    intents = [
        creation(DEPLOYMENTS, workload("a", "service/b")),
        creation("services", service("b")),
        creation(DEPLOYMENTS, workload("b", "deployment/a")),
    ]
    intents.append(intents.pop(last))
    *accepted, error = await world.registry.commit(intents, ADMIN, dry_run=dry_run)
    assert all(isinstance(result, WriteResult) for result in accepted)
    assert str(error).endswith(cycle)
    if not dry_run:
        with pytest.raises(ApiError, match=cycle):
            await world.do(intents[-1])


async def test_a_cycle_from_concurrent_writes_gets_an_event() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("a", "deployment/b"))
    await world.create(DEPLOYMENTS, workload("b", "deployment/c"))
    change = {DEPENDS_ON: "deployment/a"}
    await world.change(DEPLOYMENTS, "b", lambda b: b.metadata.annotations.update(change), "status")
    await world.settle()
    assert any(r == "DependenciesBlocked" and "form a cycle" in text for r, text in world.events)


async def test_a_manifest_can_neither_forge_nor_drop_the_status() -> None:
    world = await running_world()
    manifest = workload("web", "service/db")
    manifest["metadata"]["annotations"][STATUS] = '{"completed":["x"]}'
    assert (await world.create(DEPLOYMENTS, manifest)).metadata.annotations[STATUS] == "{}"
    await world.settle()
    revision = world.cache.revision
    await world.change(DEPLOYMENTS, "web", lambda web: web.metadata.annotations.pop(STATUS))
    assert world.cache.revision == revision


async def test_an_unchanged_invalid_value_is_accepted() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("web"))
    change = {DEPENDS_ON: "nonsense"}
    await world.change(
        DEPLOYMENTS, "web", lambda w: w.metadata.annotations.update(change), "status"
    )
    await world.change(DEPLOYMENTS, "web", lambda web: setattr(web.spec, "replicas", 2))
    assert not dependencies.is_waiting(world.get(DEPLOYMENTS, "web"))


async def test_a_misspelled_key_gets_a_warning() -> None:
    world = await running_world()
    manifest = workload("web")
    manifest["metadata"]["annotations"]["holdfast.dev/dependsOn"] = "service/db"
    (result,) = await world.registry.commit([creation(DEPLOYMENTS, manifest)], ADMIN)
    assert isinstance(result, WriteResult)
    assert f'did you mean "{DEPENDS_ON}"?' in " ".join(result.warnings)
