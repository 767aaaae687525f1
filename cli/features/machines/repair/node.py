"""Give a node new credentials when it has lost its own. Its pods keep running."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.errors import ApiError, Reason
from holdfast.api.tls import credentials
from holdfast.api.tls.tokens import JoinTarget
from holdfast.cli.features.machines import cluster_calls, contact, installation, join, layout
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings

NEW_TOKEN = RecoveryStep(
    "run this on a control node, and then the printed command here",
    ("holdfast token create --uses=1 --print-join-command",),
)


def find(machine: MachineSettings, options: RepairOptions) -> Iterator[Repair]:
    """Find that the node's credentials are missing or damaged."""
    if not machine.is_node:
        return
    try:
        cluster_calls.as_node()
    except ApiError as error:
        problem = error.message
        if error.reason is Reason.NOT_FOUND:
            problem = f"the node's credentials in {layout.CREDENTIALS} are incomplete"
    else:
        problem = (
            "" if credentials.exist(layout.CREDENTIALS) else f"{layout.CREDENTIALS} lacks a link"
        )
    if not problem:
        return
    if options.token or (machine.is_control and contact.is_serving(machine)):
        yield Repair(problem, "get new credentials", partial(rejoin, machine, options.token))
    else:
        yield Repair(problem, advice=(NEW_TOKEN,), is_symptom=machine.is_control)


def rejoin(machine: MachineSettings, token: JoinTarget | None) -> None:
    """Join as the machine's node, and wait until it is Ready. A control node needs no token."""
    target = join.node_target(token, machine.name) if token else installation.own_target(machine)
    installation.certify_node(machine, target)
    installation.start_node(machine)
