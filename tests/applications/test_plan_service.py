"""The leader's dry run shows only what its caller may read (I15), and has limits (I18)."""

import asyncio

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1.applications_pb2 import ReleasePlanRequest
from holdfast.applications.controller import plan_service
from holdfast.applications.model import kinds, previews, records
from holdfast.control.cluster.manager import RpcGuards
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import always_leader
from holdfast.system.process.concurrency import cancel_and_wait
from tests.support.releases import NAME, Shop, describe, services
from tests.support.world import ADMIN


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.finish()
    return shop


@pytest.fixture
def service(shop):
    guards = RpcGuards(None, always_leader, FlowController())
    return plan_service.PlanService(shop.world.cache, guards)


def request_for(described, **options):
    description = describe(described)
    request = ReleasePlanRequest(namespace="default", **options)
    request.spec.application = NAME
    request.spec.description.CopyFrom(description.spec)
    request.values = description.values.SerializeToString()
    return request


async def sending(*parts):
    for part in parts:
        yield part


async def test_a_plan_names_the_changes_and_writes_nothing(shop, service):
    request = request_for(services(worker="app:2"), with_objects=True)
    rest = ReleasePlanRequest(values=request.values[5:])
    request.values = request.values[:5]
    plan = await service.plan(sending(request, rest), ADMIN)
    assert [(each.name, each.image) for each in plan.services if each.image] == [
        ("worker", "app:2")
    ]
    changed = [each.key for each in previews.changes_of(plan) if each.before != each.after]
    assert ("Deployment", "worker") in changed and ("Deployment", "db") not in changed
    assert len(shop.world.all(kinds.RELEASES)) == 1


async def test_a_plan_has_no_objects_unless_it_is_asked_for_them(service):
    plan = await service.plan(sending(request_for(services(color="secret-blue"))), ADMIN)
    assert plan.services and not plan.objects and b"secret-blue" not in plan.SerializeToString()


async def test_the_reasons_to_refuse_are_in_the_reply(service):
    described = services()
    del described["db"]["volumes"]
    plan = await service.plan(sending(request_for(described)), ADMIN)
    assert plan.error.reason == Reason.BAD_REQUEST and "--allow-detach" in plan.error.message
    assert not plan.services


@pytest.mark.parametrize(("role", "is_allowed"), [("view", False), ("edit", True)])
async def test_only_a_reader_of_secrets_gets_a_plan(shop, service, role, is_allowed):
    group = "rbac.authorization.k8s.io"
    binding = {
        "metadata": {"name": "ada", "namespace": "default"},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": role},
        "subjects": [{"apiGroup": group, "kind": "User", "name": "ada"}],
    }
    await shop.world.create(f"rolebindings.{group}", binding)
    planning = service.plan(sending(request_for(services("app:2"))), Identity("ada"))
    if is_allowed:
        assert (await planning).services
    else:
        with pytest.raises(ApiError, match="secrets") as raised:
            await planning
        assert raised.value.reason is Reason.FORBIDDEN


async def test_bad_requests_are_rejected(service):
    with pytest.raises(ApiError, match="namespace: it is required"):
        await service.plan(sending(), ADMIN)
    with pytest.raises(ApiError, match=r"spec\.application"):
        await service.plan(sending(ReleasePlanRequest(namespace="default")), ADMIN)
    filling = ReleasePlanRequest(values=bytes(records.VALUES_BYTES_MAX))
    with pytest.raises(ApiError, match="values are larger than 8 MiB"):
        await service.plan(sending(request_for(services()), filling), ADMIN)


async def test_one_user_cannot_take_all_places(service):
    async def stalled():
        yield request_for(services())
        await asyncio.Event().wait()

    count = plan_service.CALLS_PER_USER_MAX
    calls = [asyncio.create_task(service.plan(stalled(), ADMIN)) for _ in range(count)]
    await asyncio.sleep(0)
    with pytest.raises(ApiError, match="busy with other dry runs"):
        await service.plan(sending(request_for(services())), ADMIN)
    colleague = Identity("colleague", ADMIN.groups)
    assert (await service.plan(sending(request_for(services())), colleague)).services
    await cancel_and_wait(*calls)
    assert (await service.plan(sending(request_for(services())), ADMIN)).services
