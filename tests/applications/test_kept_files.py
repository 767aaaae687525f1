"""Test that a service keeps the files outside its volumes whenever Docker keeps its container."""

import pytest

from holdfast.api.objects import readiness, run_states
from holdfast.api.objects.application_labels import SERVICE_LABEL
from tests.support.objects import mark_stopped
from tests.support.releases import Shop, describe

SERVER = {"image": "app:1", "restart": "always", "configs": ["settings"]}
DATABASE = SERVER | {"volumes": ["data:/data"]}
LINKED = SERVER | {"links": ["db"]}
GUEST = SERVER | {"network_mode": "service:web", "configs": []}


@pytest.fixture(params=range(3))
async def shop(request):
    return await Shop.create(request.param)


def project(text="old", **services):
    return describe(services, configs={"settings": {"content": text}})


def pods_of(shop, service="web"):
    return [pod for pod in shop.world.all("pods") if pod.metadata.labels[SERVICE_LABEL] == service]


async def replace(shop, before, after, **options):
    """Release two projects, and return the one old pod of "web", and the new ones by host name."""
    await shop.deploy(before, unwatched=options.get("unwatched", False))
    await shop.finish()
    (old,) = pods_of(shop)
    await shop.deploy(after, **options)
    await shop.finish()
    new = [pod for pod in pods_of(shop) if readiness.pod_active(pod)]
    assert new and old.metadata.uid not in {pod.metadata.uid for pod in new}
    return old, sorted(new, key=lambda pod: pod.spec.hostname != old.spec.hostname)


def source_of(pod):
    return run_states.pod_state(pod).files_from or None


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(project(web=SERVER), project("new", web=SERVER), id="config"),
        pytest.param(
            project(web=LINKED, db={"image": "db:1"}),
            project(web=LINKED, db={"image": "db:2"}),
            id="link",
        ),
    ],
)
async def test_an_unchanged_service_takes_its_files_along(shop, before, after):
    old, (first, *others) = await replace(shop, before, after, unwatched=True)
    assert (source_of(first), first.spec.hostname) == (old.metadata.uid, old.spec.hostname)
    assert old.metadata.uid not in map(source_of, others)

    await shop.world.do(
        shop.world.finished(shop.world.cache.get("pods", "default", first.metadata.name))
    )
    await shop.world.settle()
    assert old.metadata.uid not in {pod.metadata.uid for pod in pods_of(shop)}


async def test_more_replicas_leave_the_first_pod_alone(shop):
    await shop.deploy(project(web=DATABASE), unwatched=True)
    await shop.finish()
    (old,) = pods_of(shop)
    await shop.deploy(project(web=DATABASE | {"scale": 3}), unwatched=True)
    await shop.finish()
    active = [*filter(readiness.pod_active, pods_of(shop))]
    assert old.metadata.uid in {pod.metadata.uid for pod in active}
    assert [*map(source_of, active)] == [None] * 3


@pytest.mark.parametrize(
    ("change", "options"),
    [
        ({"image": "app:2"}, {}),
        ({"environment": {"COLOR": "blue"}}, {}),
        ({"labels": {"tier": "back"}}, {}),
        ({}, {"recreatedServices": ["web"]}),
    ],
)
@pytest.mark.parametrize("service", [SERVER, DATABASE])
async def test_a_changed_service_begins_with_its_image(shop, service, change, options):
    service = service | {"environment": {"COLOR": "red"}}
    before, after = project(web=service), project("new", web=service | change)
    _, new = await replace(shop, before, after, unwatched=True, **options)
    assert [source_of(pod) for pod in pods_of(shop)] == [None] * len(new)


@pytest.mark.parametrize(
    ("service", "is_up", "is_kept"),
    [
        (DATABASE, False, True),
        (SERVER | {"deploy": {"update_config": {"order": "stop-first"}}}, False, True),
        (SERVER, False, False),
        (SERVER | {"deploy": {"update_config": {"order": "start-first"}}}, True, False),
    ],
)
async def test_no_service_stops_first_that_must_stay_available(shop, service, is_up, is_kept):
    before, after = project(web=service), project("new", web=service)
    old, (new,) = await replace(shop, before, after, unwatched=is_up)
    assert source_of(new) == (old.metadata.uid if is_kept else None)


async def test_only_the_changed_service_of_a_shared_pod_begins_anew(shop):
    before = project(web=SERVER, guest=GUEST)
    after = project(web=SERVER, guest=GUEST | {"command": "other"})
    old, (new,) = await replace(shop, before, after, unwatched=True)
    assert source_of(new) == old.metadata.uid
    assert run_states.pod_state(new).changed == "guest"


async def test_a_rollback_takes_the_files_back(shop):
    _, (new,) = await replace(shop, project(web=DATABASE), project("new", web=DATABASE))
    await shop.undo()
    await shop.finish()
    (again,) = filter(readiness.pod_active, pods_of(shop))
    assert source_of(again) == new.metadata.uid


async def start_task(shop, color, **options):
    """Release a Job, and return its pod."""
    task = {"image": "app:1", "environment": {"COLOR": color}, "deploy": {"mode": "replicated-job"}}
    await shop.deploy(project(web=task), unwatched=True, **options)
    await shop.finish()
    (pod,) = (each for each in pods_of(shop) if not run_states.is_of_earlier_run(each))
    return pod


async def run_task(shop, color, **options):
    """Release a Job, let its pod succeed, and return that."""
    pod = await start_task(shop, color, **options)
    await shop.world.do(
        shop.world.finished(shop.world.cache.get("pods", "default", pod.metadata.name))
    )
    await shop.world.settle()
    assert len(pods_of(shop)) == 1
    return pod


async def test_a_job_has_the_files_of_its_last_run_until_it_changes(shop):
    first, second = await run_task(shop, "red"), await run_task(shop, "red")
    assert source_of(second) == first.metadata.uid
    assert not source_of(await run_task(shop, "blue"))
    assert not source_of(recreated := await run_task(shop, "blue", recreatedServices=["web"]))
    assert source_of(await run_task(shop, "blue")) == recreated.metadata.uid


async def test_a_job_that_was_stopped_has_its_files_again(shop):
    def stop(job):
        job.spec.suspend = True
        mark_stopped(job)

    first = await start_task(shop, "red")
    await shop.world.change("jobs.batch", "web", stop)
    await shop.world.settle()
    assert not shop.world.get("jobs.batch", "web").status.succeeded
    assert source_of(await run_task(shop, "red")) == first.metadata.uid
