"""`holdfast join`: add this machine to a cluster, as a node or as a control node that runs pods.

The cluster checks the token, and the machine passes its preflight check, before anything changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import Mapping
from typing import Any, BinaryIO

import click

from holdfast.api import build_info
from holdfast.api.client import Endpoint
from holdfast.api.client.endpoint import is_external, nat_obstacle
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.enrollment.cluster_settings import FOR_CONTROL_NODES
from holdfast.api.rpc.v1 import enrollment_pb2 as wire
from holdfast.api.tls import bootstrap, credentials, tokens
from holdfast.api.tls.tokens import JoinTarget
from holdfast.api.values import times
from holdfast.cli import members, session
from holdfast.cli.features.machines import (
    cloned_state,
    cluster_calls,
    contact,
    host,
    host_files,
    install_flags,
    installation,
    layout,
    preflight,
    public_api,
    purge,
    settings,
    up_adoption,
)
from holdfast.cli.features.machines.cluster_calls import ENROLLMENT
from holdfast.cli.features.machines.host import HostCommand
from holdfast.cli.features.machines.preflight import PreflightOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.cli.program_table import MachineRole
from holdfast.system.network import host_addresses, ip_families

FILE_BYTES_MAX = 2 * tokens.TOKEN_CHARACTERS_MAX


@click.command("join")
@click.argument("line", metavar="[TOKEN@HOST]", default="")
@click.option(
    "--token-file",
    type=click.File("rb"),
    metavar="FILE",
    help="Read TOKEN@HOST, or the whole printed command, from this file, which keeps it out of the"
    " process list. Use - for standard input.",
)
@click.option(
    "--control",
    is_flag=True,
    help="Also make this machine a control node. It needs a token of `holdfast member add`.",
)
@install_flags.options
def command(line: str, token_file: BinaryIO | None, control: bool, **flags: Any) -> None:
    """Add this machine to the cluster whose `holdfast init` printed TOKEN@HOST.

    To get a new token, run `holdfast token create --print-join-command` for nodes, or
    `holdfast member add --print-join-command` for a control node. You can repeat this command
    after an interruption.
    """
    if bool(line) == bool(token_file):
        raise click.UsageError("give either TOKEN@HOST or --token-file")
    if not flags["release"]:
        installation.defer_to_current_release()
    given, options = install_flags.given_settings(flags), install_flags.preflight_options(flags)
    if token_file:
        line = tokens.from_file(token_file.read(FILE_BYTES_MAX))
    target, line_says_control = parse_line(line)
    with host.locked():
        if cloned_state.is_clone():
            separate_clone(target, given)
        machine = _plan(target, given, options, control=control or line_says_control)
        if host.unfinished() or machine != host.stored_settings() or not _is_complete(machine):
            _install(machine, target)
        elif machine.is_control and not contact.is_serving(machine):
            check_room_for_member(target, machine.name)
            installation.quarantine_control_data()
            _install(machine, target)
        elif machine.is_node:
            installation.start_node(machine)
    role = "control node" if machine.is_control else "node"
    click.echo(f"{machine.name} has joined the cluster as a {role}")
    if machine.is_control:
        listed = cluster_calls.call(cluster_calls.as_admin(), members.list_members)
        if len(listed) == 2 and listed[0].peer:
            session.warn("two control nodes stop working if either fails: add a third")


def parse_line(line: str) -> tuple[JoinTarget, bool]:
    """Parse TOKEN@HOST or a printed join command, and return whether that has --control."""
    words = line.split()
    target = next((word for word in words if word.startswith(f"{tokens.PREFIX}.")), line)
    return tokens.parse_target(target), "--control" in words


def describe(target: JoinTarget, name: str, *, control: bool) -> wire.EnrollmentDescription:
    """Have the cluster check the token and describe itself. Raises ApiError."""
    try:
        cluster: wire.EnrollmentDescription = _present(
            target, "Describe", name, wire.EnrollmentDescription
        )
    except ApiError as error:
        if error.reason is Reason.UNAVAILABLE:  # A wrong clock makes the TLS handshake fail.
            now = times.time_text(int(time.time()))
            error.message += f"; check the address, the firewalls and this machine's clock ({now})"
            if not any(map(is_external, target.addresses)):
                error.message += (
                    f"; to join from another network, run `{public_api.OPEN}` on each control node,"
                    " and print a new join command"
                )
        raise
    if control and not cluster.admits_control:
        raise ApiError(
            Reason.UNAUTHORIZED,
            "this token admits only nodes: `holdfast member add --print-join-command` prints one"
            " for a control node",
        )
    return cluster


def check_room_for_member(target: JoinTarget, name: str) -> None:
    """Raise ApiError unless the token admits a control node, and no member has this name."""
    if describe(target, name, control=True).has_member:
        message = (
            f"{name} is still a member, but does not work: run `holdfast repair` without a token"
        )
        raise ApiError(Reason.CONFLICT, message)


def separate_clone(target: JoinTarget, given: Mapping[str, Any]) -> MachineSettings:
    """Give a clone settings of its own, once the cluster has accepted the token."""
    _refuse_other_cluster(target, copied := settings.load())
    machine = cloned_state.own_settings(
        copied, given, lambda name: describe(target, name, control=False).has_node
    )
    cloned_state.separate(machine)
    return machine


def node_target(target: JoinTarget, name: str) -> JoinTarget:
    """Return a token for a node, given one for either kind of machine. Raises ApiError."""
    if not describe(target, name, control=False).admits_control:
        return target
    reply = _present(target, "ExchangeToken", name, wire.ExchangeTokenReply)
    return JoinTarget(tokens.parse(reply.token), target.address)


def _present(target: JoinTarget, method: str, name: str, reply_type: Any) -> Any:
    token = target.token
    request = wire.EnrollmentRequest(token_id=token.id, token_secret=token.secret, name=name)
    return cluster_calls.call(
        Endpoint(target.addresses, token.ca_pem),
        lambda client: session.call(client, ENROLLMENT + method, request, reply_type, "join"),
    )


def _plan(
    target: JoinTarget, given: Mapping[str, Any], options: PreflightOptions, *, control: bool
) -> MachineSettings:
    """Return the machine's settings, once the checks have passed."""
    is_resumed, stored = host.resumed(HostCommand.JOIN), host.stored_settings()
    _refuse_other_cluster(target, stored)
    had = stored.values["roles"] if stored else []
    default = had if MachineRole.CONTROL in had else MachineRole if control else [MachineRole.NODE]
    roles = [role for role in MachineRole if role in (*had, *given.get("roles", default))]
    new_roles = [role for role in roles if role not in had]
    control = MachineRole.CONTROL in new_roles
    given = {name: value for name, value in given.items() if name != "roles"}
    if stored and not new_roles:
        machine = stored.changed(given)
        if machine != stored and not is_resumed:
            message = "this machine has joined already: change settings with `holdfast init --set`"
            raise ApiError(Reason.CONFLICT, message)
        if not (host.has_control_data() if machine.is_control else _is_certified()):
            describe(target, machine.name, control=machine.is_control)
        preflight.conclude(preflight.check_machine(machine, ()), options)
        return machine
    name = stored.name if stored else str(given.get("name") or host.default_name())
    cluster, received_at = describe(target, name, control=control), time.time()
    cluster.has_member &= MachineRole.CONTROL not in had  # That member is this machine.
    shared = json.loads(cluster.settings)
    of_control = {key: shared.pop(key) for key in FOR_CONTROL_NODES if key in shared}
    _check_agreement(given, shared | of_control)
    if stored:
        own = {**stored.changed(given).values, "port": shared["port"]}
    else:
        own = {**shared, "name": name}
    if not stored or stored.values["follow_address"]:
        is_fixed = control or "address" in given or ":" in shared["service_cidr"]
        own["address"] = given.get("address") or host.default_address(
            ip_families.host_of(cluster.endpoint)
        )
        own["follow_address"] = not is_fixed and own["address"] == host_addresses.source_address()
    machine = settings.parse({**own, **(of_control if control else {}), **given, "roles": roles})
    pod_ranges = ip_families.parse_ranges("pod_cidr", machine.values["pod_cidr"])
    if control and (obstacle := nat_obstacle(machine.address, cluster.caller_address, pod_ranges)):
        cure = "join without --control, or over a private network or a VPN"
        raise ApiError(Reason.CONFLICT, f"{obstacle}; {cure}")
    results = (
        *preflight.check_machine(machine, new_roles, host_ports=options.host_ports),
        *preflight.check_reachable((cluster.endpoint, cluster.peer if control else "")),
        *preflight.check_cluster(cluster, name, new_roles, build_info.current(), received_at),
    )
    preflight.conclude(results, options)
    return machine


def _check_agreement(given: Mapping[str, object], cluster: Mapping[str, object]) -> None:
    """Raise ApiError if a given setting contradicts the cluster."""

    def meaning(key: str, value: object) -> object:
        with contextlib.suppress(ValueError):  # A range has several spellings.
            return ip_families.parse_ranges(key, str(value))
        return value

    for key in given.keys() & cluster.keys() & {"port", "pod_cidr", "service_cidr", "store"}:
        if meaning(key, given[key]) != meaning(key, cluster[key]):
            raise ApiError(Reason.BAD_REQUEST, f"the setting {key} comes from the cluster: omit it")


def _refuse_other_cluster(target: JoinTarget, stored: MachineSettings | None) -> None:
    if up_adoption.default_directory():
        problem = "has a cluster of `holdfast up`: remove it with `holdfast down --purge` first"
    elif purge.installed_units() and not stored:
        problem = "has Holdfast's units, but no settings: run `holdfast repair`"
    elif (trusted := _trusted_ca()) and target.token.ca_pem.strip() not in trusted:
        problem = "belongs to another cluster: remove it with `holdfast leave` first"
    else:
        return
    raise ApiError(Reason.CONFLICT, f"this machine {problem}")


def _trusted_ca() -> bytes:
    with contextlib.suppress(ApiError):
        return contact.own_credentials().ca_pem
    file = layout.CREDENTIALS / credentials.CA  # The other files may be damaged.
    return file.read_bytes() if file.exists() else b""


def _is_certified() -> bool:
    """Return whether the node has intact credentials that the cluster has not revoked."""
    with tolerating(Reason.NOT_FOUND, Reason.BAD_REQUEST):
        return credentials.exist(layout.CREDENTIALS) and asyncio.run(
            bootstrap.is_accepted(cluster_calls.as_node(), time.time())
        )
    return False


def _is_complete(machine: MachineSettings) -> bool:
    """Return whether the machine has what each of its roles needs."""
    lacks_data = machine.is_control and not host.has_control_data()
    return not lacks_data and (not machine.is_node or _is_certified())


def _install(machine: MachineSettings, target: JoinTarget) -> None:
    host_files.use_proxy(machine)
    release = installation.stage()
    host.begin(HostCommand.JOIN)
    installation.install_files(machine, release)
    if machine.is_control:
        installation.start_control(machine, target)
    if machine.is_node:
        if not _is_certified():
            own = installation.own_target(machine) if machine.is_control else None
            installation.certify_node(machine, own or node_target(target, machine.name))
        installation.start_node(machine)
        if machine.is_control:
            installation.enable_gateway(machine, take_ports=False)
    host.finish()
