"""Test that what a node reports about a pod is stored without the values of the pod's Secrets."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.identity import for_node
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.objects import pod
from tests.support.world import World

URL = "postgres://app:hush-hush@db/app"
QUOTED, REDACTED = (f'exec: "server {value}": no such file' for value in (URL, "[redacted]"))


@pytest.fixture
async def cluster() -> World:
    world = await World().boot()
    await world.node()
    secrets = {"db": {"URL": URL, "A": "postgres"}, "file": {"a": "mounted"}, "x": {"a": "foreign"}}
    for name, data in secrets.items():
        metadata = {"name": name, "namespace": "default"}
        await world.create("secrets", {"metadata": metadata, "stringData": data})
    container = {"name": "main", "image": "postgres:16", "envFrom": [{"secretRef": {"name": "db"}}]}
    volume = {"name": "file", "secret": {"secretName": "file"}}
    await world.create("pods", pod("web", nodeName="n1", containers=[container], volumes=[volume]))
    return world


async def as_node(world: World, intent: Intent):
    (result,) = await world.registry.commit([intent], for_node("n1"))
    assert not isinstance(result, ApiError), result
    return result.entry.message


async def report(world: World, field: str = "containerStatuses", **states) -> core.ContainerStatus:
    status = core.PodStatus(**{field: [{"name": "main", **states}]})
    stored = await as_node(world, Intent.status_of("pods", world.get("pods", "web"), status))
    return getattr(stored.status, field)[0]


def exited(message: str, code: int = 128, run: str = "a") -> dict:
    return {"terminated": {"exitCode": code, "message": message, "containerID": run}}


def warning(message: str, verb: IntentVerb = IntentVerb.CREATE, about: str = "web") -> Intent:
    event = core.Event(
        metadata={"name": "e", "namespace": "default"},
        involvedObject={"kind": "Pod", "namespace": "default", "name": about},
        type="Warning",
        reason="Failed",
        message=message,
    )
    return Intent(verb, "events", "default", "e", event)


@pytest.mark.parametrize("kind", ["container", "initContainer", "ephemeralContainer"])
async def test_statuses_lose_the_values(cluster: World, kind: str) -> None:
    states = {"state": {"waiting": {"message": QUOTED}}, "lastState": exited(QUOTED)}
    status = await report(cluster, f"{kind}Statuses", **states)
    assert status.state.waiting.message == status.lastState.terminated.message == REDACTED
    assert not status.state.HasField("terminated") and not status.lastState.HasField("waiting")


async def test_a_message_discloses_nothing_by_what_it_lacks(cluster: World) -> None:
    status = await report(cluster, state=exited("postgres:16 foreign mounted"))
    assert status.state.terminated.message == "postgres:16 foreign [redacted]"


async def test_the_result_of_a_successful_container_is_data(cluster: World) -> None:
    assert (await report(cluster, state=exited(URL, code=0))).state.terminated.message == URL


async def test_a_repeated_report_stays_redacted_without_the_secret(cluster: World) -> None:
    await report(cluster, state=exited(QUOTED))
    assert (await as_node(cluster, warning(QUOTED))).message == REDACTED
    await cluster.delete("secrets", "db")
    status = await report(cluster, state=exited("other", run="b"), lastState=exited(QUOTED))
    assert status.lastState.terminated.message == REDACTED
    assert status.state.terminated.message == "other"
    assert (await as_node(cluster, warning(QUOTED, IntentVerb.UPDATE))).message == REDACTED


async def test_an_event_about_a_deleted_pod_loses_credentials(cluster: World) -> None:
    assert "hush" not in (await as_node(cluster, warning(QUOTED, about="gone"))).message


async def test_a_users_event_is_stored_as_it_is(cluster: World) -> None:
    await cluster.do(warning(QUOTED))
    assert cluster.get("events", "e").message == QUOTED
