"""Tests for group commit: requests share commits, but each is admitted and answered separately.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, Identity, for_node
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.event_budget import EventBudget
from holdfast.control.verbs.read import ReadHandler
from holdfast.control.verbs.write import WriteHandler
from tests.control.registry.policies import message_of
from tests.support.registry import ADMIN, RegistryLab, config_map, pod, registry_lab


class WriteClient:
    """A client of the write handler. `commits` lists the object names that each commit changed."""

    def __init__(self, env: RegistryLab) -> None:
        self.env, self.commits = env, []
        reader = ReadHandler(env.engine, env.cache, env.registry.conversions)
        # The Event budget needs a function that counts changes. `int` serves as one that returns 0.
        self.writer = WriteHandler(
            env.registry, env.cache, reader, EventBudget(int, time.monotonic)
        )
        env.engine.listen(
            lambda changes: self.commits.append([change.key.name for change in changes])
        )

    async def create(self, name: str, identity: Identity = ADMIN, **options: Any) -> Any:
        """Create a ConfigMap, and return its name or the reason of the error."""
        message = config_map(name)
        request = wire.CreateRequest(
            resource="configmaps", object=message.SerializeToString(), options=options
        )
        try:
            return message.FromString(
                (await self.writer.create(request, identity)).object
            ).metadata.name
        except ApiError as error:
            return error.reason

    async def report_status(self, node: str, name: str) -> bool:
        """Write a pod's status as `node`, and return whether the write was accepted."""
        message = pod(name)
        message.status.phase = "Running"
        request = wire.BatchRequest(options={"field_manager": "holdfast-node"})
        request.writes.add(
            verb=wire.UPDATE,
            resource="pods",
            subresource="status",
            object=message.SerializeToString(),
        )
        return not (await self.writer.batch(request, for_node(node))).outcomes[0].refusal


@pytest.fixture
async def client(tmp_path: Path) -> AsyncIterator[WriteClient]:
    """Yield a client of the API server's write handler, on a real store."""
    async with registry_lab(tmp_path) as env:
        yield WriteClient(env)


async def test_each_request_gets_its_own_result(client: WriteClient) -> None:
    answers = await asyncio.gather(*map(client.create, ("a", "NO", "b", "a", "c")))
    assert answers == ["a", Reason.INVALID, "b", Reason.ALREADY_EXISTS, "c"]
    assert client.commits == [["a", "b"], ["c"]]


async def test_next_requests_of_answered_clients_join_a_waiting_one(client: WriteClient) -> None:
    async def create_twice(name: str) -> None:
        await client.create(name)
        await client.create(name * 2)

    async def create_late() -> None:
        await asyncio.sleep(0)
        await asyncio.sleep(0)  # The first commit has started.
        await client.create("late")

    await asyncio.gather(*map(create_twice, "abc"), create_late())
    assert client.commits == [["a", "b", "c"], ["late", "aa", "bb", "cc"]]


async def test_requests_with_different_users_or_options_are_not_grouped(
    client: WriteClient,
) -> None:
    answers = await asyncio.gather(
        client.create("plain"),
        client.create("other", Identity("jane", (ADMINS,))),
        client.create("managed", field_manager="helm"),
        client.create("once", request_id=bytes(16)),
        client.create("dry", dry_run=True),
        client.create("bad", field_manager="\0"),
    )
    assert answers == ["plain", "other", "managed", "once", "dry", Reason.BAD_REQUEST]
    assert sorted(client.commits) == [["managed"], ["once"], ["other"], ["plain"]]


@pytest.mark.parametrize(("loop_iterations", "written"), [(1, ["stays"]), (2, ["leaves", "stays"])])
async def test_cancelled_request_does_not_affect_the_others(
    client: WriteClient, loop_iterations: int, written: list[str]
) -> None:
    """A request that is cancelled early is not written. One that is cancelled later is."""
    cancelled, surviving = (
        asyncio.create_task(client.create(name)) for name in ("leaves", "stays")
    )
    for _ in range(loop_iterations):
        await asyncio.sleep(0)
    cancelled.cancel()
    assert await surviving == "stays"
    assert client.commits == [written]


async def test_policies_see_the_identity_of_each_node_in_a_commit(client: WriteClient) -> None:
    env = client.env
    for name in "abcd":
        await env.create("pods", pod(name, node=name))
    rule = {
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "operations": ["UPDATE"],
        "resources": ["pods/status"],
    }
    stamp_username = (
        "[JSONPatch{op: 'add', path: '/status/message', value: request.userInfo.username}]"
    )
    mutations = [{"patchType": "JSONPatch", "jsonPatch": {"expression": stamp_username}}]
    validations = [{"expression": "request.userInfo.username != 'system:node:b'"}]
    for kind, policy, binding in (
        ("Mutating", {"mutations": mutations, "reinvocationPolicy": "Never"}, {}),
        ("Validating", {"validations": validations}, {"validationActions": ["Deny"]}),
    ):
        policy["matchConstraints"], binding["policyName"] = {"resourceRules": [rule]}, "p"
        await env.create(*message_of(f"{kind}AdmissionPolicy", "p", policy))
        await env.create(*message_of(f"{kind}AdmissionPolicyBinding", "p", binding))
    # The arguments are the nodes, then the pods. In the last pair, node a writes node d's pod.
    accepted = await asyncio.gather(*map(client.report_status, "abca", "abcd"))
    assert accepted == [True, False, True, False]
    assert client.commits[-1] == ["a", "c"]
    assert env.get("pods", "c").status.message == "system:node:c"
