"""Move a machine to its new address, and lead it to control nodes that have moved."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.errors import ApiError, Reason
from holdfast.api.local.recovery_files import PEER_HINTS
from holdfast.api.tls import credentials
from holdfast.cli.features.machines import contact, host, layout, settings, systemd, units
from holdfast.cli.features.machines.installation import report
from holdfast.cli.features.machines.repair import preconditions
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.cli.features.machines.switch import PROGRAMS
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import host_addresses, ip_families

_HINTS = layout.CONTROL_DIR / PEER_HINTS
_CREDENTIALS = (layout.CREDENTIALS, layout.NODE_DIR / "gateway/credentials")


def announcement(machine: MachineSettings) -> RecoveryStep:
    """Return the step that leads the other machines to this control node."""
    text = "if all control nodes have new addresses, run this as root on each other machine"
    return RecoveryStep(text, (shell_line("holdfast", "repair", "--server", machine.address),))


def find_own(machine: MachineSettings, options: RepairOptions) -> Iterator[Repair]:
    """Find that the machine has lost the address in its settings, or is to use another."""
    given = {
        "ipv6_address" if ":" in address else "address": address for address in options.addresses
    }
    lost = [name for name in host.lost_addresses(machine) if name not in given]
    if lost == ["address"]:
        with contextlib.suppress(ApiError):
            given["address"], lost = host.default_address(towards=machine.address), []
            # The default route may be public, where the API and the pods' traffic do not belong.
            if ip_families.is_public_ipv4(given["address"]) > ip_families.is_public_ipv4(
                machine.address
            ):
                lost = ["address"]
    if lost:
        step = RecoveryStep("bring that address back, or name the new one with --address", ())
        problem = f"this machine no longer has the address {machine.values[lost[0]]}"
        yield Repair(problem, advice=(step,), is_exclusive=True)
        return
    if not (changes := {name: new for name, new in given.items() if new != machine.values[name]}):
        return
    if machine.is_control and _is_copy(machine):
        problem = f"this machine is a copy of {machine.name}, which still runs at {machine.address}"
        erase = ("holdfast leave --local --delete-data",)
        step = RecoveryStep("empty it, so that it can join", erase, erases="this copy of the data")
        yield Repair(problem, advice=(step,), is_exclusive=True)
        return
    old, new = (
        " and ".join(machine.values[name] for name in changes),
        " and ".join(changes.values()),
    )
    yield Repair(
        f"this machine's address has changed from {old} to {new}",
        f"move Holdfast's programs to {new}; pods keep running",
        partial(_move, settings.parse({**machine.values, **changes})),
        is_exclusive=True,
    )


def _is_copy(machine: MachineSettings) -> bool:
    """Return whether this member answers at its old address, which another may also have taken."""
    if host_addresses.is_local(machine.address):
        return False
    old = ip_families.host_port(machine.address, machine.port)
    there = [member.name for member in contact.members_at([old]) if old in member.endpoints]
    return there == [machine.name]


def _move(machine: MachineSettings) -> None:
    units.write(machine)
    if machine.is_control:
        _add_endpoints([ip_families.host_port(machine.address, machine.port)])
    _restart(machine)
    settings.save(machine)  # Until now, an interrupted move is found again.
    if machine.is_control:
        report(f"Copies of {layout.KUBECONFIG} and DNS records may still have the old address.")
        step = announcement(machine)
        report(f"{step.text.capitalize()}:\n    {step.commands[0]}")


def find_servers(machine: MachineSettings, options: RepairOptions) -> Iterator[Repair]:
    """Find that the machine does not know where --server says that the control nodes are."""
    hosts = [server for server in options.servers if server != machine.address]
    endpoints = [ip_families.host_port(server, machine.port) for server in hosts]
    if not hosts:
        return
    known = _HINTS.read_text().split() if _HINTS.exists() else []
    is_lost = machine.is_control and host.has_control_data() and not set(hosts) <= set(known)
    is_lost = is_lost and not contact.is_serving(machine)
    with contextlib.suppress(ApiError):
        stored = credentials.load(layout.CREDENTIALS).addresses
        is_lost = is_lost or not (set(endpoints) <= set(stored) or contact.members_at(stored))
    if is_lost:
        yield Repair(
            "this machine does not reach the control nodes at the addresses that it knows",
            f"look for them at {', '.join(hosts)}",
            partial(_introduce, machine, endpoints),
        )


def is_isolated(machine: MachineSettings) -> bool:
    """Return whether there are several other control nodes, and none accepts a connection."""
    count = preconditions.count_voters(machine)
    return count.total > 2 and count.answering == 1


def _introduce(machine: MachineSettings, endpoints: Sequence[str]) -> None:
    listed = [member.endpoint for member in contact.members_at(endpoints) if member.endpoint]
    if not (listed or machine.is_control):  # A control node may be what their majority lacks.
        message = f"--server: no control node of this cluster answers at {', '.join(endpoints)}"
        raise ApiError(Reason.UNAVAILABLE, f"{message}; repair the control nodes first")
    _add_endpoints([*endpoints, *listed])
    if machine.is_control and host.has_control_data():
        hosts = dict.fromkeys(map(ip_families.host_of, (*endpoints, *listed)))
        atomic_files.write(_HINTS, "\n".join(hosts).encode(), Durability.NEW)
    _restart(machine)


def _add_endpoints(endpoints: Sequence[str]) -> None:
    """Have the node's programs try these addresses first. The leader then corrects their list."""
    for directory in _CREDENTIALS:
        with contextlib.suppress(ApiError):  # There are none, or they are another finder's.
            old = credentials.load(directory)
            merged = tuple(dict.fromkeys((*endpoints, *old.addresses)))
            credentials.save(directory, replace(old, addresses=merged))


def _restart(machine: MachineSettings) -> None:
    installed = units.render(machine)
    systemd.systemctl(
        "try-restart", "--no-block", *(unit for unit in PROGRAMS if unit in installed)
    )
