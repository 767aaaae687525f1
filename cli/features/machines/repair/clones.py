"""Make a clone a node of its own, or let a machine take the place of the one that it replaces."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from holdfast.api.advice.recovery_steps import replacement_step
from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import machine_identity
from holdfast.api.tls.tokens import JoinTarget
from holdfast.cli.features.machines import cloned_state, contact, join, layout
from holdfast.cli.features.machines.repair import node
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings


def find(machine: MachineSettings, options: RepairOptions) -> Iterator[Repair]:
    """Find that the node's state was copied from another machine."""
    if not cloned_state.is_clone():
        return
    found = partial(Repair, f"this machine is a clone of {machine.name}", is_exclusive=True)
    # If the member votes here, the whole machine has moved.
    if options.is_replacement or (machine.is_control and contact.is_serving(machine)):
        yield found(f"run as {machine.name} from now on", partial(_replace, machine.name))
    elif machine.is_control:
        return
    elif options.token:
        action = "set the copied state aside, and join as a new node"
        yield found(action, partial(_join, options.token, options.addresses))
    else:
        yield found(advice=(node.NEW_TOKEN, replacement_step(machine.name)))


def _replace(name: str) -> None:
    if cloned_state.runs_elsewhere(name):
        raise ApiError(
            Reason.CONFLICT, f"{name} is running on another machine: turn that off first"
        )
    machine_identity.forget(layout.NODE_DIR)


def _join(token: JoinTarget, addresses: tuple[str, ...]) -> None:
    given = {"ipv6_address" if ":" in address else "address": address for address in addresses}
    node.rejoin(join.separate_clone(token, given), token)
