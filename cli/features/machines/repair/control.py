"""Replace a control node's damaged data, from the other members if they can supply it.

A member that has lost data has also lost its votes, so it returns as a new member.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from holdfast.api.advice.member_rules import new_cluster_step
from holdfast.api.advice.recovery_steps import Precondition, RecoveryStep, shell_line
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.local.recovery_files import DAMAGE_NOTE, IMAGES
from holdfast.api.tls.tokens import JoinTarget
from holdfast.cli import access, members, quorum
from holdfast.cli.features.backups import download
from holdfast.cli.features.machines import (
    cluster_calls,
    contact,
    host,
    installation,
    join,
    layout,
    systemd,
)
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability, is_lost
from holdfast.system.network import ip_families

_CA, _KEY = (layout.CONTROL_DIR / "authority" / name for name in ("ca.pem", "ca.key"))
_RESCUED = layout.DATA / "rescued.backup"
_TOKEN_S = 600
_REFILL = "set the control node's data aside, and refill it from the others as a new member"
_FROM_BACKUP = RecoveryStep(
    "if no control node has the data, give this command a file of `backup save` with --from-backup",
    (),
    erases="the changes to objects since that backup",
)


def find(machine: MachineSettings, options: RepairOptions) -> Iterator[Repair]:
    """Find that the control node has lost its store or its CA."""
    if not machine.is_control:
        return
    if is_lost(_CA) and not is_lost(_KEY) and (ca_pem := _known_ca()):
        write = partial(atomic_files.write, _CA, ca_pem, Durability.NEW)
        yield Repair(f"{_CA} is missing or empty", "copy it from the machine's credentials", write)
    elif problem := _damage(machine):
        yield replace(_choose(machine, options, problem), is_exclusive=True)


def find_earlier_member(machine: MachineSettings) -> Repair | None:
    """Find that the data is that of a removed member, whose successor ran on this machine.

    A successor at another address may be healthy, so it is left alone.
    """
    own = ip_families.host_port(machine.address, machine.port)
    with contextlib.suppress(ApiError):
        if contact.reports_removal(machine):
            others = _other_members(machine, RepairOptions())
            for member in contact.members_at(others.addresses):
                if member.name == machine.name and own in member.endpoints:
                    problem = "the control node's data is that of an earlier member"
                    return Repair(problem, _REFILL, partial(_refill, machine, others))
    return None


def _known_ca() -> bytes:
    with contextlib.suppress(ApiError):
        return contact.own_credentials().ca_pem
    return b""


def _damage(machine: MachineSettings) -> str:
    if (note := layout.CONTROL_DIR / DAMAGE_NOTE).exists():
        return note.read_text("utf-8", "replace").strip() or "the store is damaged"
    if host.JOINING.exists():
        return "the control node has not finished joining"
    store = layout.CONTROL_DIR / ("store.db" if machine.values["store"] == "raft" else "store.json")
    return next((f"{path} is missing or empty" for path in (store, _KEY, _CA) if is_lost(path)), "")


def _choose(machine: MachineSettings, options: RepairOptions, problem: str) -> Repair:
    """Return the repair that loses the least."""
    if options.token:
        return Repair(problem, _REFILL, partial(_join, machine, options.token))
    try:
        others = _other_members(machine, options)
    except ApiError:
        remove = shell_line("holdfast", "member", "remove", machine.name)
        text = "if there is another control node, run these there, and the printed command here"
        commands = (remove, "holdfast member add --print-join-command")
        needs = (Precondition.OTHER_MEMBER, Precondition.QUORUM)
        advice = [RecoveryStep(text, commands, needs=needs)]
    else:
        if others.addresses and contact.members_at(others.addresses):
            return Repair(problem, _REFILL, partial(_refill, machine, others))
        if not others.addresses and not options.backup and contact.is_serving(machine):
            action = "save the state that the running control node still has, and restore that"
            return Repair(problem, action, partial(_rescue, machine))
        advice = _without_majority() if others.addresses else []
    if options.backup:
        action = (
            f"set the control node's data aside, and restore {options.backup}; changes to objects"
            " since that backup are lost, and pods that it lacks are stopped"
        )
        return Repair(problem, action, partial(_restore, machine, options.backup))
    return Repair(problem, advice=(*advice, _FROM_BACKUP))


def _without_majority() -> list[RecoveryStep]:
    text = "if that is impossible, run these on one whose data is intact"
    return [
        RecoveryStep("the other control nodes have no majority, so repair them first", ()),
        replace(new_cluster_step(""), text=text, needs=(Precondition.OTHER_MEMBER,)),
    ]


def _other_members(machine: MachineSettings, options: RepairOptions) -> Endpoint:
    admin = cluster_calls.as_admin()
    given = [ip_families.host_port(server, machine.port) for server in options.servers]
    own = {ip_families.host_port(machine.address, machine.port)}
    for member in contact.members_at([*own]):
        own.update(member.endpoints if member.name == machine.name else ())
    known = dict.fromkeys((*given, *admin.addresses))
    return replace(admin, addresses=tuple(address for address in known if address not in own))


def _refill(machine: MachineSettings, others: Endpoint) -> None:
    async def make_room(client: Client) -> str:
        if reason := await quorum.check_removal(client, others, machine.name):
            raise ApiError(Reason.CONFLICT, reason)
        with tolerating(Reason.NOT_FOUND):
            await members.remove(client, machine.name)
        token = await access.create_token(client, "holdfast repair", _TOKEN_S, 1, control=True)
        return await access.join_command(client, token)

    _join(machine, join.parse_line(cluster_calls.call(others, make_room))[0])


def _join(machine: MachineSettings, target: JoinTarget) -> None:
    join.check_room_for_member(target, machine.name)
    installation.quarantine_control_data()
    installation.start_control(machine, target)


def _rescue(machine: MachineSettings) -> None:
    cluster_calls.call(cluster_calls.as_admin(), lambda client: download.save(client, _RESCUED))
    installation.report(f"the cluster is saved in {_RESCUED}")
    _restore(machine, _RESCUED)


def _restore(machine: MachineSettings, backup: Path) -> None:
    with tempfile.TemporaryDirectory(prefix=".restoring-", dir=layout.DATA) as scratch:
        command = (str(layout.CURRENT_COMMAND), "backup", "restore", str(backup))
        systemd.run(*command, "--data-dir", scratch)
        installation.quarantine_control_data(kept=layout.CONTROL_DIR / IMAGES)
        restored = Path(scratch, layout.CONTROL_DIR.name)
        systemd.run(
            "cp", "--archive", "--no-target-directory", str(restored), str(layout.CONTROL_DIR)
        )
        systemd.run("sync", "--file-system", str(layout.CONTROL_DIR))
    installation.start_control(machine, None)
    installation.report("A restore pauses the alerts until you run `holdfast alerts resume`.")
