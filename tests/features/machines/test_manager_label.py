"""The node of a control machine counts as a manager in the constraints of stacks."""

import pytest

from holdfast.api import identity
from holdfast.api.features.machines import machines
from holdfast.api.machines.v1.machines_pb2 import Machine
from holdfast.api.objects.labels import MANAGER_LABEL
from holdfast.control.features.machines.manager_label import ManagerLabelController
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.world import World


@pytest.mark.parametrize(
    ("roles", "given", "expected"),
    [
        ([machines.CONTROL, machines.NODE], {}, "true"),
        ([machines.CONTROL, machines.NODE], {MANAGER_LABEL: "false"}, "false"),
        ([machines.NODE], {}, None),
        ([machines.CONTROL], {}, None),  # The node of that name is another machine.
    ],
)
async def test_only_the_node_of_a_control_machine_is_labelled(roles, given, expected):
    world = await World().boot()
    world.start(ManagerLabelController())
    await world.create("nodes", {"metadata": {"name": "a", "labels": given}})
    machine = Machine(metadata={"name": "a"}, status={"roles": roles})
    intent = Intent(IntentVerb.CREATE, machines.RESOURCE, "", "a", machine)
    await world.registry.commit([intent], identity.for_controller("machine-tracker"))
    await world.settle()
    assert world.get("nodes", "a").metadata.labels.get(MANAGER_LABEL) == expected
