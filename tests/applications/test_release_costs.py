"""A release costs what it changes. These tests count work, and measure no time."""

import sys

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
from holdfast.applications import compiler
from holdfast.applications.controller import released_workloads
from holdfast.applications.controller.evaluation import DIAGNOSES_PER_S
from holdfast.applications.model import stored_variables
from holdfast.applications.model.observation import ObservedApplication
from holdfast.applications.model.records import ReleaseBasis, ReleasePhase
from holdfast.applications.planner import planner
from holdfast.applications.planner.compile_cache import CompileCache
from holdfast.control.planning.diagnosis import owners
from tests.applications.watched import WatchedShop, service
from tests.support.releases import Shop, describe


def project(count, **first):
    """Return services of which every fifth is needed by the next four."""
    image = f"app:{count}"  # Projects of different sizes share nothing that is cached.
    services = {
        f"s{index}": {"image": image, "restart": "always", "environment": {"COLOR": "red"}}
        | ({"depends_on": [f"s{index - index % 5}"]} if index % 5 else {})
        for index in range(count)
    }
    return services | {"s1": services["s1"] | first}


def calls_of(function, *arguments):
    """Return how many functions are called, and generators resumed, by a call."""
    count = 0

    def note(*_):
        nonlocal count
        count += 1

    sys.setprofile(note)
    try:
        function(*arguments)
    finally:
        sys.setprofile(None)
    return count


def dry_run(count):
    description, release = describe(project(count)), ApplicationRelease()
    release.spec.description.CopyFrom(description.spec)
    observed = ObservedApplication("default")
    planner.preview(release, description.values, ReleaseBasis(), observed, CompileCache())


def store(count):
    stored = {f"VAR_{index}": b"value" for index in range(count)}
    return stored_variables.applied(describe(project(2)), stored, stored.keys())


def unset(count):
    description, observed = store(count), ObservedApplication("default")
    result = stored_variables.removed(description, {*description.values.stored}, observed)
    assert not result.values.stored


@pytest.mark.parametrize(("work", "count"), [(dry_run, 10), (store, 200), (unset, 200)])
def test_work_is_linear(work, count):
    work(2)
    assert calls_of(work, 5 * count) < 5.2 * calls_of(work, count)


async def test_a_release_compiles_only_the_service_that_it_changes(monkeypatch):
    shop, compiled, compile_services = await Shop.create(), [], compiler.compile_services
    await shop.deploy(project(3))
    await shop.finish()

    def record(compilation, services):
        compiled.extend(services)
        compile_services(compilation, services)

    monkeypatch.setattr(compiler, "compile_services", record)
    await shop.deploy(project(3, environment={"COLOR": "blue"}))
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED and compiled == ["s1"]


async def test_a_pod_s_event_examines_only_its_own_service(monkeypatch):
    shop, examined, load = await Shop.create(), [], released_workloads.load
    name = await shop.deploy(project(3))
    assert shop.status(name).phase == ReleasePhase.WATCHING

    def record(view, entry, services):
        examined.append(entry.key.name)
        return load(view, entry, services)

    monkeypatch.setattr(released_workloads, "load", record)
    (pod,) = shop.pods("s1")
    await shop.world.do(
        shop.world.running(shop.world.cache.get("pods", "default", pod.metadata.name), "False")
    )
    await shop.world.settle()
    assert shop.status(name).message == "waiting for deployment/s1" and {*examined} == {"s1"}
    await shop.world.wait(1)
    assert {*examined} == {"s1"}


async def stalled(count):
    """Return a shop whose release has started this many services, of which none is ready."""
    shop = await WatchedShop.create()
    await shop.deploy({f"s{index}": service("app:1") for index in range(count)})
    for index in range(count):
        await shop.set_ready(f"s{index}", False)
    return shop


async def test_a_release_diagnoses_a_few_services_in_a_second():
    shop, diagnosed = await stalled(DIAGNOSES_PER_S + 5), []

    def note(frame, event, _):
        if event == "call" and frame.f_code is owners.diagnose_replicated.__code__:
            diagnosed.append(frame.f_locals["entry"].key.name)

    sys.setprofile(note)
    try:
        await shop.world.wait(1)
        assert len(diagnosed) == DIAGNOSES_PER_S
        await shop.world.wait(1)
    finally:
        sys.setprofile(None)
    assert len({*diagnosed}) == DIAGNOSES_PER_S + 5
