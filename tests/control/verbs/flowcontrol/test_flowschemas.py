"""Tests for FlowSchemas, which map requests to priority levels with their own seats and queues.

As in Kubernetes' API Priority and Fairness, a seat is a unit of request concurrency.
`controller.acquire(user, seats)` reserves seats, by default one. `controller.taken` is the number
of seats in use, and `controller.waiting` is the number of queued requests.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.flowcontrol.v1.flowcontrol_pb2 import FlowSchema
from holdfast.api.identity import Identity
from holdfast.api.objects.conditions import is_true
from holdfast.api.objects.flowcontrol import LEVELS, SCHEMAS
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.controllers.flowschema import FlowSchemaController
from holdfast.control.verbs.flowcontrol import flowschemas
from holdfast.control.verbs.flowcontrol.controller import FlowController
from tests.support.world import World

ANN, BEN = Identity("ann", ("team",)), Identity("ben", ("team",))
ROBOT = Identity("system:serviceaccount:ci:robot")
TEAM = {"kind": "Group", "group": {"name": "team"}}
RULE = {
    "subjects": [
        TEAM,
        {"kind": "ServiceAccount", "serviceAccount": {"namespace": "ci", "name": "*"}},
    ],
    "resourceRules": [
        {
            "verbs": ["get"],
            "apiGroups": ["apps"],
            "resources": ["deployments/scale"],
            "namespaces": ["*"],
        }
    ],
    "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/openapi/*"]}],
}


def _schema(name: str, **spec: Any) -> dict[str, Any]:
    """Return the FlowSchema `name`, which sends the group "team" to the priority level `name`."""
    rule = {"subjects": [TEAM], "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}]}
    spec = {"priorityLevelConfiguration": {"name": name}, "rules": [rule], **spec}
    return {"metadata": {"name": name}, "spec": spec}


async def _with_one_seat(**response: Any) -> tuple[World, FlowController]:
    """Return a cluster and its flow controller, with a one-seat priority level.

    The level serves the group "team", and `response` is its `limitResponse`.
    """
    world, controller = await World().boot(), FlowController()
    controller.watch_configuration(world.cache)
    spec = {
        "type": "Limited",
        "limited": {"nominalConcurrencyShares": 0, "limitResponse": response},
    }
    await world.create(LEVELS, {"metadata": {"name": "low"}, "spec": spec})
    await world.create(SCHEMAS, _schema("low", distinguisherMethod={"type": "ByUser"}))
    return world, controller


@pytest.mark.parametrize(
    ("identity", "attributes", "flow"),
    [
        (ANN, AccessAttributes("get", "deployments.apps", "shop", "a", "scale"), "low/shop"),
        (ANN, AccessAttributes("get", "deployments.apps", "shop", "a"), ""),
        (ANN, AccessAttributes("get", "deployments.apps", "", "a", "scale"), ""),
        (ANN, AccessAttributes("get", "deployments.a.io", "shop", "a", "scale"), ""),
        (ANN, AccessAttributes("patch", "deployments.apps", "shop", "a", "scale"), ""),
        (ROBOT, AccessAttributes("get", "", path="/openapi/v3"), "low/"),
        (ROBOT, AccessAttributes("get", "", path="/openapis"), ""),
        (
            Identity("system:serviceaccount:cis:robot"),
            AccessAttributes("get", "", path="/openapi/v3"),
            "",
        ),
    ],
)
def test_which_requests_a_schema_matches(
    identity: Identity, attributes: AccessAttributes, flow: str
) -> None:
    """`flow` is the expected flow, as "schema/namespace", or "" if the schema does not match."""
    tree = _schema("low", rules=[RULE], distinguisherMethod={"type": "ByNamespace"})
    schema, _ = codec.from_json(FlowSchema, tree)
    assert flowschemas.classify([schema], identity, attributes) == (
        ("low", flow) if flow else ("", identity.name)
    )


async def test_first_schema_with_an_existing_level_applies() -> None:
    world, controller = await _with_one_seat(type="Reject")
    world.start(FlowSchemaController())
    await world.create(SCHEMAS, _schema("exempt", matchingPrecedence=1))
    await world.settle()
    assert is_true(world.get(SCHEMAS, "exempt").status.conditions, "Dangling")
    with await controller.acquire(ANN, 16), await controller.acquire(ROBOT):
        with pytest.raises(ApiError, match='"low/ben" has too many concurrent requests'):
            await controller.acquire(BEN)
        await world.create(LEVELS, {"metadata": {"name": "exempt"}, "spec": {"type": "Exempt"}})
        await world.settle()
        with await controller.acquire(BEN):
            assert controller.taken == 2
    assert not is_true(world.get(SCHEMAS, "exempt").status.conditions, "Dangling")


async def test_queued_requests_are_served_even_if_their_level_is_deleted() -> None:
    world, controller = await _with_one_seat(
        type="Queue", queuing={"handSize": 1, "queueLengthLimit": 1}
    )
    with await controller.acquire(ANN):
        ann_task, ben_task = (asyncio.create_task(controller.acquire(user)) for user in (ANN, BEN))
        await asyncio.sleep(0)
        with pytest.raises(ApiError, match="too many concurrent"):
            await controller.acquire(ANN)
        await world.delete(LEVELS, "low")
        with await controller.acquire(ANN):
            assert (controller.taken, controller.waiting) == (2, 2)
    (await ben_task).release()
    (await ann_task).release()
    assert (controller.taken, controller.waiting) == (0, 0)
