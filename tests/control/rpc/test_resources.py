"""Tests for the gRPC Resources service, using the real client and a real server.

The fixture `rpc_site` is a control node's running gRPC server, with an administrator's client. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

import asyncio
import gc
import json

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2 as wire
from grpc_reflection.v1alpha import reflection_pb2_grpc as stubs

from holdfast.api.autoscaling.v1 import autoscaling_pb2 as autoscaling
from holdfast.api.client import Client, Endpoint, EventType, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.control.registry import Intent
from holdfast.control.registry.drafts import Draft
from holdfast.control.rest import statuses
from holdfast.control.rpc.server import GrpcListener, ListenError, serve
from holdfast.control.verbs import pagination
from tests.support.async_waiting import until
from tests.support.registry import config_map, deployment, node, pod
from tests.support.rpc_server import Site


async def test_create_get_update_delete(rpc_site: Site) -> None:
    created = await rpc_site.client.create("configmaps", config_map())
    assert created.metadata.uid
    assert int(created.metadata.resourceVersion) == rpc_site.world.engine.revision
    fetched = await rpc_site.client.get("configmaps", "settings", "default")
    assert fetched == created
    fetched.data["key"] = "new"
    updated = await rpc_site.client.update("configmaps", fetched)
    assert updated.metadata.resourceVersion != created.metadata.resourceVersion
    with pytest.raises(ApiError, match="modified") as refused:
        await rpc_site.client.update("configmaps", fetched)
    assert refused.value.reason is Reason.CONFLICT
    await rpc_site.client.delete("configmaps", "settings", "default", uid=created.metadata.uid)
    with pytest.raises(ApiError, match='configmaps "settings" not found') as excinfo:
        await rpc_site.client.get("configmaps", "settings", "default")
    assert (excinfo.value.reason, excinfo.value.name) == (Reason.NOT_FOUND, "settings")


async def test_rejected_write_leaves_no_reference_cycles(rpc_site: Site) -> None:
    def alive() -> dict[int, object]:
        return {id(each): each for each in gc.get_objects() if isinstance(each, Intent | Draft)}

    of_earlier_tests = alive()
    await rpc_site.client.create("configmaps", config_map())
    gc.collect()
    gc.disable()
    try:
        for invalid in (config_map(), config_map("Wrong_Name")):
            with pytest.raises(ApiError):
                await rpc_site.client.create("configmaps", invalid)
        with pytest.raises(ApiError):
            await rpc_site.client.patch("configmaps", "settings", "default", "merge", b'{"x": 1}')
        await asyncio.sleep(0)
        assert alive().keys() <= of_earlier_tests.keys()
    finally:
        gc.enable()


async def test_field_manager_is_recorded(rpc_site: Site) -> None:
    created = await rpc_site.client.managed_by("kubectl-edit").create("configmaps", config_map())
    assert [m.manager for m in created.metadata.managedFields] == ["kubectl-edit"]


async def test_lists_are_read_in_pages_at_one_revision(rpc_site: Site) -> None:
    for number in range(25):
        await rpc_site.client.create("configmaps", config_map(f"c{number:02}"))
    page = await rpc_site.client.list("configmaps", "default", limit=10)
    await rpc_site.client.delete("configmaps", "c12", "default")
    await rpc_site.client.create("configmaps", config_map("c125"))
    names = [item.metadata.name for item in page.objects]
    revisions = {page.revision}
    while page.continue_token:
        page = await rpc_site.client.list(
            "configmaps", "default", limit=10, continue_token=page.continue_token
        )
        names += [item.metadata.name for item in page.objects]
        revisions.add(page.revision)
    assert names == [f"c{number:02}" for number in range(25)]
    assert len(revisions) == 1
    assert all(item.metadata.resourceVersion for item in page.objects)


async def test_lists_by_selector(rpc_site: Site) -> None:
    for number in range(6):
        message = config_map(f"c{number}")
        message.metadata.labels["parity"] = "odd" if number % 2 else "even"
        await rpc_site.client.create("configmaps", message)
    odd = await rpc_site.client.list("configmaps", labels="parity=odd", limit=2)
    rest = await rpc_site.client.list(
        "configmaps", labels="parity=odd", limit=2, continue_token=odd.continue_token
    )
    assert [o.metadata.name for o in odd.objects + rest.objects] == ["c1", "c3", "c5"]
    by_name = await rpc_site.client.list("configmaps", fields="metadata.name=c4")
    assert [o.metadata.name for o in by_name.objects] == ["c4"]


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"labels": "a=("}, "a=("),
        ({"fields": "spec.foo=1"}, "field label not supported: spec.foo"),
        ({"limit": -1}, "limit must not be negative"),
        ({"continue_token": "bm9uc2Vuc2U="}, "continue_token"),
        ({"continue_token": "§"}, "continue_token"),
        (
            {
                "continue_token": pagination.encode_token(
                    pagination.ListPosition(1, "pods", "", "", "", -1)
                )
            },
            "belongs to another list",
        ),
    ],
)
async def test_bad_lists(rpc_site: Site, options: dict[str, object], text: str) -> None:
    with pytest.raises(ApiError) as refused:
        await rpc_site.client.list("configmaps", **options)  # type: ignore[arg-type]
    assert refused.value.reason is Reason.BAD_REQUEST
    assert text in str(refused.value)


async def test_patches(rpc_site: Site) -> None:
    await rpc_site.client.create("deployments.apps", deployment())
    merge = json.dumps({"spec": {"replicas": 7}}).encode()
    assert (
        await rpc_site.client.patch("deployments.apps", "web", "default", "merge", merge)
    ).spec.replicas == 7
    json_patch = b'[{"op": "replace", "path": "/spec/replicas", "value": 8}]'
    assert (
        await rpc_site.client.patch("deployments.apps", "web", "default", "json", json_patch)
    ).spec.replicas == 8
    strategic = json.dumps(
        {"spec": {"template": {"spec": {"containers": [{"name": "main", "image": "busybox:2"}]}}}}
    ).encode()
    after = await rpc_site.client.patch(
        "deployments.apps", "web", "default", "strategic", strategic
    )
    assert [c.image for c in after.spec.template.spec.containers] == ["busybox:2"]
    dry = await rpc_site.client.patch(
        "deployments.apps", "web", "default", "merge", b'{"spec":{"replicas":1}}', dry_run=True
    )
    assert dry.spec.replicas == 1
    assert rpc_site.world.get("deployments.apps", "web").spec.replicas == 8
    scaled = await rpc_site.client.patch(
        "deployments.apps", "web", "default", "merge", b'{"spec":{"replicas":2}}',
        subresource="scale",
    )  # fmt: skip
    assert scaled.spec.replicas == 2
    assert rpc_site.world.get("deployments.apps", "web").spec.replicas == 2


async def test_concurrent_patches_are_all_applied(rpc_site: Site) -> None:
    await rpc_site.client.create("configmaps", config_map())

    async def add(number: int) -> None:
        body = json.dumps({"data": {f"k{number}": "v"}}).encode()
        await rpc_site.client.patch("configmaps", "settings", "default", "merge", body)

    await asyncio.gather(*(add(number) for number in range(20)))
    assert len(rpc_site.world.get("configmaps", "settings").data) == 21


@pytest.mark.parametrize(
    ("kind", "body", "reason", "text"),
    [
        ("merge", b"{", Reason.BAD_REQUEST, "not JSON"),
        ("merge", b"[]", Reason.BAD_REQUEST, "a merge patch is a JSON object"),
        ("json", b"{}", Reason.BAD_REQUEST, "list of operations"),
        ("merge", b'{"data": 5}', Reason.BAD_REQUEST, "data"),
        ("merge", b'{"dta": {}}', Reason.BAD_REQUEST, "dta"),
        ("merge", b'{"kind": "Secret"}', Reason.BAD_REQUEST, "cannot change kind"),
        ("merge", b'{"metadata": {"resourceVersion": "1"}}', Reason.CONFLICT, "been modified"),
        ("merge", b'{"metadata": {"name": "other"}}', Reason.BAD_REQUEST, "name"),
        ("merge", b'{"metadata": {"labels": {"a b": "c"}}}', Reason.INVALID, "metadata.labels"),
        ("json", b'[{"op":"test","path":"/data/key","value":"x"}]', Reason.INVALID, "test"),
    ],
)
async def test_bad_patches(
    rpc_site: Site, kind: str, body: bytes, reason: Reason, text: str
) -> None:
    await rpc_site.client.create("configmaps", config_map())
    before = rpc_site.world.engine.revision
    with pytest.raises(ApiError) as refused:
        await rpc_site.client.patch("configmaps", "settings", "default", kind, body)
    assert refused.value.reason is reason, refused.value
    assert text in str(refused.value)
    assert rpc_site.world.engine.revision == before


async def test_status_scale_and_binding(rpc_site: Site) -> None:
    await rpc_site.client.create("deployments.apps", deployment())
    scale = await rpc_site.client.get("deployments.apps", "web", "default", subresource="scale")
    assert (scale.spec.replicas, scale.status.selector) == (3, "app=web")
    scale.spec.replicas = 4
    after = await rpc_site.client.update("deployments.apps", scale, subresource="scale")
    assert isinstance(after, autoscaling.Scale)
    assert after.spec.replicas == 4
    with pytest.raises(ApiError, match="modified"):
        await rpc_site.client.update("deployments.apps", scale, subresource="scale")
    await rpc_site.client.create("nodes", node())
    await rpc_site.client.create("pods", pod("p"))
    binding = core.Binding(target=core.ObjectReference(kind="Node", name="n1"))
    bound = await rpc_site.client.create(
        "pods", binding, "default", subresource="binding", name="p"
    )
    assert bound.spec.nodeName == "n1"
    bound.status.phase = "Running"
    assert (
        await rpc_site.client.update("pods", bound, subresource="status")
    ).status.phase == "Running"


async def test_batches(rpc_site: Site) -> None:
    await rpc_site.client.create("configmaps", config_map("old"))
    generated = config_map("")
    generated.metadata.generateName = "g-"
    outcomes = await rpc_site.client.batch(
        [
            Write(WriteVerb.CREATE, "configmaps", config_map("new")),
            Write(WriteVerb.CREATE, "configmaps", generated),
            Write(WriteVerb.UPDATE, "configmaps", config_map("old", key="2")),
            Write(WriteVerb.DELETE, "configmaps", namespace="default", name="none"),
            Write(WriteVerb.CREATE, "componentstatuses", core.ConfigMap()),
        ]
    )  # fmt: skip
    assert [bool(outcome.revision) for outcome in outcomes] == [True, True, True, False, False]
    assert outcomes[1].name.startswith("g-")
    reasons = [outcome.error.reason for outcome in outcomes if outcome.error]
    assert reasons == [Reason.NOT_FOUND, Reason.NOT_BUILT]
    writes = [Write(WriteVerb.CREATE, "configmaps", config_map("z"))] * 2
    atomic_outcomes = await rpc_site.client.batch(writes, atomic=True)
    assert {outcome.error.reason for outcome in atomic_outcomes if outcome.error} == {
        Reason.BAD_REQUEST
    }
    with pytest.raises(ApiError, match="at most 1000 writes"):
        await rpc_site.client.batch(writes * 501)


async def test_delete_collection(rpc_site: Site) -> None:
    for number in range(6):
        message = config_map(f"c{number}")
        message.metadata.labels["half"] = str(number // 3)
        await rpc_site.client.create("configmaps", message)
    assert await rpc_site.client.delete_collection("configmaps", "default", labels="half=1") == 3
    remaining = await rpc_site.client.list("configmaps", "default")
    assert [o.metadata.name for o in remaining.objects] == ["c0", "c1", "c2"]


async def test_watch_sends_initial_state_then_changes(rpc_site: Site) -> None:
    await rpc_site.client.create("configmaps", config_map("a"))
    events: list[tuple[EventType, str]] = []
    async for batch in rpc_site.client.watch("configmaps", "default"):
        for event in batch:
            name = event.object.metadata.name if event.object is not None else ""
            if event.object is not None:
                assert int(event.object.metadata.resourceVersion) == event.revision
            events.append((event.type, name))
            if event.type is EventType.BOOKMARK:
                await rpc_site.client.create("configmaps", config_map("b"))
                await rpc_site.client.update("configmaps", config_map("a", key="2"))
                await rpc_site.client.delete("configmaps", "b", "default")
        if (EventType.DELETED, "b") in events:
            break
    assert events == [
        (EventType.ADDED, "a"),
        (EventType.BOOKMARK, ""),
        (EventType.ADDED, "b"),
        (EventType.MODIFIED, "a"),
        (EventType.DELETED, "b"),
    ]


async def test_watch_ends_when_the_client_disconnects(rpc_site: Site) -> None:
    watch = rpc_site.client.watch("configmaps")
    await anext(watch)
    assert rpc_site.hub.watchers == 1
    await watch.aclose()  # type: ignore[attr-defined]
    await until(lambda: rpc_site.hub.watchers == 0, "the watcher is gone")


async def test_node_can_access_only_its_own_pods(rpc_site: Site) -> None:
    await rpc_site.client.create("nodes", node("n1"))
    await rpc_site.client.create("nodes", node("n2"))
    await rpc_site.client.create("pods", pod("mine", node="n1"))
    await rpc_site.client.create("pods", pod("other", node="n2"))
    node_client = rpc_site.connect("node:n1")
    try:
        listing = await node_client.list("pods", fields="spec.nodeName=n1")
        assert [p.metadata.name for p in listing.objects] == ["mine"]
        for call in (
            node_client.list("pods"),
            node_client.list("pods", fields="spec.nodeName=n2"),
            node_client.get("pods", "other", "default"),
            node_client.delete("pods", "other", "default", grace_period_s=0),
            node_client.patch("pods", "mine", "default", "merge", b"{}"),
            node_client.delete_collection("pods", "default", fields="spec.nodeName=n1"),
            anext(node_client.watch("pods")),
        ):
            with pytest.raises(ApiError) as refused:
                await call  # type: ignore[misc]
            assert refused.value.reason is Reason.FORBIDDEN
        own_pod, foreign_pod = (rpc_site.world.copy("pods", n) for n in ("mine", "other"))
        own_pod.status.phase = "Running"
        await node_client.update("pods", own_pod, subresource="status")
        outcomes = await node_client.batch(
            [
                Write(WriteVerb.UPDATE, "pods", own_pod, subresource="status"),
                Write(WriteVerb.UPDATE, "pods", foreign_pod, subresource="status"),
                Write(WriteVerb.DELETE, "pods", namespace="default", name="mine", grace_period_s=0),
            ]
        )
        assert [o.error.reason if o.error else None for o in outcomes] == [
            None, Reason.FORBIDDEN, None,
        ]  # fmt: skip
    finally:
        await node_client.close()


async def test_evicted_pod_gets_the_disruption_target_condition(rpc_site: Site) -> None:
    await rpc_site.client.create("nodes", node("n1"))
    await rpc_site.client.create("pods", pod("web", node="n1"))
    eviction = Write(WriteVerb.DELETE, "pods", namespace="default", name="web", evicts=True)
    (outcome,) = await rpc_site.client.batch([eviction])
    assert outcome.error is None
    conditions = (await rpc_site.client.get("pods", "web", "default")).status.conditions
    disruption = next(condition for condition in conditions if condition.type == "DisruptionTarget")
    assert (disruption.status, disruption.reason) == ("True", "EvictionByEvictionAPI")
    (refused,) = await rpc_site.client.batch(
        [eviction._replace(resource="nodes", namespace="", name="n1")]
    )
    assert refused.error is not None
    assert refused.error.message == "only pods can be evicted"


async def test_unauthenticated_caller_is_rejected(rpc_site: Site) -> None:
    client = rpc_site.connect("nobody")
    for call in (client.status(), client.get("pods", "x", "default"), anext(client.watch("pods"))):
        with pytest.raises(ApiError, match="nobody knows you") as refused:
            await call  # type: ignore[misc]
        assert refused.value.reason is Reason.UNAUTHORIZED
    await client.close()


async def test_status_kinds_health_and_reflection(rpc_site: Site) -> None:
    await rpc_site.client.create("nodes", node())
    status = await rpc_site.client.status()
    assert (status.cluster_id, status.leader, status.nodes) == ("test", "control-1", 1)
    assert status.revision == rpc_site.world.engine.revision
    kinds = {kind.resource: kind for kind in await rpc_site.client.kinds()}
    assert kinds["deployments.apps"].kind == "Deployment"
    assert "componentstatuses" not in kinds
    async with grpc.aio.insecure_channel(rpc_site.address) as channel:
        health = health_pb2_grpc.HealthStub(channel)
        response = await health.Check(health_pb2.HealthCheckRequest())
        assert response.status == health_pb2.HealthCheckResponse.SERVING
        call = stubs.ServerReflectionStub(channel).ServerReflectionInfo(
            iter([wire.ServerReflectionRequest(list_services="")])
        )
        reply = await call.read()
        names = [service.name for service in reply.list_services_response.service]
        assert "holdfast.api.rpc.v1.Resources" in names


async def test_two_control_nodes_cannot_share_a_port(rpc_site: Site) -> None:
    first = await serve([GrpcListener("127.0.0.1:0")], [], [])
    with pytest.raises(ListenError, match=f"cannot listen on {first.addresses[0]}"):
        await serve([GrpcListener(first.addresses[0])], [], [])
    await first.stop(0)


async def test_an_unreachable_control_node_is_named() -> None:
    async with Client.connect(Endpoint(("127.0.0.1:1",))) as client:
        with pytest.raises(
            ApiError, match=r"cannot reach the control node at 127\.0\.0\.1:1: "
        ) as e:
            await client.status()
    assert e.value.reason is Reason.UNAVAILABLE
    assert "connection refused" in str(e.value)


async def test_expired_list_can_continue_at_a_newer_revision(rpc_site: Site) -> None:
    for name in "bcde":
        await rpc_site.client.create("configmaps", config_map(name))
    first = await rpc_site.client.list("configmaps", limit=2)
    for name in "af":
        await rpc_site.client.create("configmaps", config_map(name))
    await rpc_site.world.engine.compact(rpc_site.world.engine.revision)
    with pytest.raises(ApiError, match="too old") as expired:
        await rpc_site.client.list("configmaps", limit=2, continue_token=first.continue_token)
    token = statuses.failure(expired.value)["metadata"]["continue"]
    second = await rpc_site.client.list("configmaps", limit=2, continue_token=token)
    third = await rpc_site.client.list("configmaps", limit=2, continue_token=second.continue_token)
    assert [message.metadata.name for message in second.objects + third.objects] == ["d", "e", "f"]
    assert first.revision < second.revision == third.revision
