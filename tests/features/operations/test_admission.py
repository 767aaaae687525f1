"""Test the validation of Operations, and who may create and change them."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import identity
from holdfast.api.errors import ApiError
from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import RESOURCE
from holdfast.control.access.authorization import decide
from holdfast.control.registry import IntentVerb
from tests.features.operations.scenario import JANE, allow_exec, cluster_with_pods, manifest, write


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"selector": {}}, "spec.selector"),
        ({"command": []}, "spec.command"),
        ({"command": [""]}, "spec.command[0]"),
        ({"command": ["x" * 200_000]}, "spec"),
        ({"restart": True, "signal": "SIGHUP"}, "spec.signal"),
        ({"signal": "HANGUP"}, "spec.signal"),
        ({"podNames": ["a/b"]}, "spec.podNames[0]"),
        ({"parallelism": 0}, "spec.parallelism"),
        ({"timeoutSeconds": -1}, "spec.timeoutSeconds"),
        ({"failurePolicy": "Retry"}, "spec.failurePolicy"),
    ],
)
async def test_a_bad_value_gets_one_error(spec: dict[str, Any], field: str) -> None:
    with pytest.raises(ApiError) as raised:
        await write(await cluster_with_pods(0), manifest(**spec))
    assert [cause.field for cause in raised.value.causes] == [field]


async def test_the_creator_needs_exec_on_every_pod() -> None:
    world = await cluster_with_pods(2)
    await allow_exec(world, "web-0")
    for spec in ({}, {"podNames": ["web-1"]}, {"selector": {"matchLabels": {"app": "later"}}}):
        with pytest.raises(ApiError, match='cannot create resource "pods/exec"'):
            await write(world, manifest(**spec), JANE)
    await write(world, manifest(podNames=["web-0"]), JANE)


async def test_only_cancelling_changes_what_runs_or_as_whom() -> None:
    world, claimed = await cluster_with_pods(1), manifest()
    await allow_exec(world)
    claimed.status.creator.username = "somebody-else"
    await write(world, claimed, JANE)
    with pytest.raises(ApiError, match="only Holdfast writes the status"):
        await write(world, claimed, JANE, IntentVerb.UPDATE, "status")
    with pytest.raises(ApiError, match=r"spec\.command: Forbidden: is immutable"):
        await write(world, manifest(command=["other"]), JANE, IntentVerb.UPDATE)
    await write(world, manifest(cancel=True), JANE, IntentVerb.UPDATE)
    await write(world, claimed, JANE, IntentVerb.UPDATE)
    stored = world.get(RESOURCE, "op")
    assert (stored.spec.cancel, operations.creator(stored)) == (True, JANE)


@pytest.mark.parametrize("verb", ["get", "list", "watch", "create", "update"])
def test_nodes_have_no_access(verb: str) -> None:
    assert not decide(identity.for_node("n1"), verb, RESOURCE, namespace="default").allowed
