"""`holdfast leave`: remove this machine, or a dead one, from its cluster.

Every refusal comes before the first change. The machine is erased only after the cluster has let
it go, because that takes the machine's credentials.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from typing import Any

import click

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.enrollment import removal
from holdfast.api.local import machine_identity, storage_files
from holdfast.api.local.machine_identity import MachineMatch
from holdfast.api.objects import conditions
from holdfast.api.rpc.v1.enrollment_pb2 import LeaveReply, LeaveRequest
from holdfast.api.tls import credentials
from holdfast.cli import members, quorum, session, waits
from holdfast.cli.features.machines import (
    cloned_state,
    cluster_calls,
    host,
    layout,
    purge,
    reconfiguration,
    system_services,
    systemd,
)
from holdfast.cli.features.machines.host import HostCommand
from holdfast.cli.features.machines.installation import report
from holdfast.cli.session import ClusterTarget

_REPLY_S = 60
"""How long the cluster may take for what follows the drain."""
_SILENCE_S = 15
"""How long a dead machine's Node may still be Ready: a new leader waits 10 s for its agent."""
_POLL_S = 0.5


@click.command("leave")
@session.flags
@click.option(
    "--dead",
    metavar="NAME",
    help="Remove this other machine, which is off for good. Needs an administrator's kubeconfig.",
)
@click.option(
    "--check",
    metavar="NAME",
    help="Only check whether this machine could be removed. Needs an administrator's kubeconfig.",
)
@click.option("--force", is_flag=True, help="Also evict pods that have no controller.")
@click.option(
    "--delete-data", is_flag=True, help="Also destroy the machine's volumes and snapshots."
)
@click.option(
    "--delete-cluster",
    is_flag=True,
    help="If this is the last control node, destroy the cluster and this machine's volumes.",
)
@click.option(
    "--local",
    is_flag=True,
    help="Only erase this machine, without asking the cluster, even if that loses its quorum.",
)
@click.option(
    "--timeout",
    type=lambda text: waits.parse_whole_seconds(text, 1),
    default="5m",
    metavar="DURATION",
    show_default=True,
    help="How long the drain may take, at most 1h.",
)
def command(target: ClusterTarget, dead: str | None, **flags: Any) -> None:
    """Drain this machine, remove it from its cluster, and erase Holdfast's data from it.

    The command refuses to break the quorum, or to destroy volumes or the last control node. You
    can repeat it after an interruption. The Debian package and containerd's images stay.
    """
    request = LeaveRequest(
        force=flags["force"], delete_data=flags["delete_data"], timeout_s=flags["timeout"]
    )
    if (name := flags["check"]) is not None:
        if flags["local"] or flags["delete_cluster"] or dead is not None:
            raise click.UsageError("--check cannot go with --local, --delete-cluster or --dead")
        endpoint = target.endpoint
        session.run(target, lambda client: check_removal(client, endpoint, name, request))
        click.echo(f"{name} can be removed from the cluster")
        return
    if dead is not None:
        if flags["local"] or flags["delete_cluster"] or flags["force"]:
            raise click.UsageError("--dead cannot go with --local, --delete-cluster or --force")
        endpoint = target.endpoint
        session.run(target, lambda client: remove_dead(client, endpoint, dead, request))
        click.echo(f"{dead} was removed from the cluster")
        return
    if target.kubeconfig or target.context or target.impersonation or target.server or target.token:
        raise click.UsageError("--kubeconfig, --context and --as need --dead or --check")
    if os.geteuid():
        raise ApiError(Reason.FORBIDDEN, "only root can remove this machine: use sudo")
    with host.locked():
        _leave(request, is_local=flags["local"], delete_cluster=flags["delete_cluster"])


def _leave(request: LeaveRequest, *, is_local: bool, delete_cluster: bool) -> None:
    marker = host.unfinished()
    if not (marker or purge.installed_units() or layout.SETTINGS.exists()):
        click.echo("this machine belongs to no installed cluster")
        return
    if marker and marker.up_dir:
        message = "the cluster of `holdfast up` is partly adopted: run `holdfast init` again first"
        raise ApiError(Reason.CONFLICT, message)
    if marker is None or marker.command is not HostCommand.LEAVE:
        if _is_clone(may_ask=not is_local):
            _check_local_data(may_delete=request.delete_data, has_store=host.has_control_data())
            report("this machine is a clone, so its original stays in the cluster")
        elif is_local or not _notify_cluster(request, delete_cluster=delete_cluster):
            _check_local_data(may_delete=request.delete_data, has_store=host.has_control_data())
            report("if the cluster still lists this machine, remove it with `leave --dead NAME`")
        host.begin(HostCommand.LEAVE)
    report("erasing this machine")
    # A node that never started has left nothing, and its programs may not even work.
    if was_node := layout.NODE_DIR.exists():
        systemd.start(system_services.CONTAINERD_UNIT)
    purge.remove_programs(purge.installed_units(), purge.CLEANED if was_node else ())
    purge.remove_files()
    click.echo("this machine has left the cluster")


def _is_clone(*, may_ask: bool) -> bool:
    """Return whether the machine's credentials would remove another machine from the cluster."""
    match = machine_identity.examine(layout.NODE_DIR)
    if match is MachineMatch.UNKNOWN and may_ask:
        with contextlib.suppress(ApiError):  # Damaged settings must not keep a node from leaving.
            return cloned_state.runs_elsewhere(reconfiguration.current_settings().name)
    return match is MachineMatch.CLONE


def _notify_cluster(request: LeaveRequest, *, delete_cluster: bool) -> bool:
    """Have the cluster remove this machine. Return False if it has no credentials that work."""
    try:
        if host.has_control_data() and layout.KUBECONFIG.exists():
            _leave_as_control(request, delete_cluster=delete_cluster)
        elif credentials.exist(layout.CREDENTIALS):
            report("draining this node")
            cluster_calls.call(cluster_calls.as_node(), lambda client: remove_self(client, request))
        else:
            return False
    except ApiError as error:
        if error.reason is Reason.UNAUTHORIZED:
            return False
        if error.reason in quorum.TRANSIENT_REASONS:
            error.message += "; to erase this machine without telling the cluster, add --local"
        raise
    return True


def _leave_as_control(request: LeaveRequest, *, delete_cluster: bool) -> None:
    machine, admin = reconfiguration.current_settings(), cluster_calls.as_admin()

    async def leave(client: Client) -> None:
        # If this machine was removed earlier, its name may belong to another one by now.
        own = f"{machine.address}:{machine.port}"
        if any(own in member.endpoints for member in await members.list_members(client)):
            await remove_control(client, admin, machine.name, request, delete_cluster)
        else:
            _check_local_data(may_delete=request.delete_data, has_store=False)

    cluster_calls.call(admin, leave)


def _check_local_data(*, may_delete: bool, has_store: bool) -> None:
    held = [layout.CONTROL_DIR] if has_store else []
    held += (layout.NODE_DIR / "volumes").glob("[!.]*")
    held += (layout.NODE_DIR / storage_files.DISKS).glob("*/block")
    if held and not may_delete:
        message = f"{held[0]} may be the only copy of its data: add --delete-data to destroy it"
        raise ApiError(Reason.CONFLICT, message)


async def remove_self(client: Client, request: LeaveRequest) -> None:
    """Have the leader remove the node as which the client is connected. Raises ApiError."""
    await client.find_leader()  # This fails soon if the cluster is down.
    path, timeout_s = cluster_calls.ENROLLMENT + "Leave", request.timeout_s + _REPLY_S
    await client.unary(path, request, LeaveReply.FromString, timeout_s=timeout_s)


async def remove_control(
    client: Client, endpoint: Endpoint, name: str, request: LeaveRequest, delete_cluster: bool
) -> None:
    """Remove a live control node and its Node. The last one is left for the caller to erase."""
    if delete_cluster and await _is_last(client, name):
        return
    await _check_quorum(client, endpoint, name)
    report(f"draining {name}")
    await removal.drain_node(client, name, request)
    await _remove(client, endpoint, name)


async def remove_dead(client: Client, endpoint: Endpoint, name: str, request: LeaveRequest) -> None:
    """Remove a machine that does not respond. Its pods start elsewhere. Raises ApiError."""
    await _wait_until_silent(client, endpoint, name, min(_SILENCE_S, request.timeout_s))
    await _check_lost_data(client, name, request)
    await _remove(client, endpoint, name)


async def check_removal(
    client: Client, endpoint: Endpoint, name: str, request: LeaveRequest
) -> None:
    """Raise the ApiError with which the removal of a live or dead machine would be refused."""
    is_running = await _is_running(client, endpoint, name, "--check")
    await _check_quorum(client, endpoint, name)
    await (removal.check_node if is_running else _check_lost_data)(client, name, request)


async def _wait_until_silent(client: Client, endpoint: Endpoint, name: str, most_s: int) -> None:
    deadline, has_reported = time.monotonic() + most_s, False
    while await _is_running(client, endpoint, name, "--dead"):
        if time.monotonic() >= deadline:
            message = f"{name} is running: run `holdfast leave` on it, or turn it off first"
            raise ApiError(Reason.CONFLICT, message)
        if not has_reported:
            report(f"waiting up to {most_s} s for the cluster to notice that {name} is off")
            has_reported = True
        await asyncio.sleep(_POLL_S)


async def _is_running(client: Client, endpoint: Endpoint, name: str, flag: str) -> bool:
    is_member = any(member.name == name for member in await members.list_members(client))
    is_node = is_ready = False
    with tolerating(Reason.NOT_FOUND, Reason.BAD_REQUEST):
        node = await client.get("nodes", name)
        is_node, is_ready = True, conditions.is_true(node.status.conditions, "Ready")
    if not (is_member or is_node):
        raise ApiError(Reason.NOT_FOUND, f"{flag}: the cluster has no machine {name!r}")
    return is_ready or (is_member and not await quorum.check_members(client, endpoint, [name], ""))


async def _check_lost_data(client: Client, name: str, request: LeaveRequest) -> None:
    if not request.delete_data and (held := await removal.claims_on(client, name)):
        message = f"{name} holds the data of the claims {held}: add --delete-data to give it up"
        raise ApiError(Reason.CONFLICT, message)
    await removal.check_pool(client, name, request)


async def _is_last(client: Client, name: str) -> bool:
    return [member.name for member in await members.list_members(client) if member.voter] == [name]


async def _check_quorum(client: Client, endpoint: Endpoint, name: str) -> None:
    if await _is_last(client, name):
        raise ApiError(
            Reason.CONFLICT,
            f"{name} is the last control node: add --delete-cluster to destroy the cluster and"
            " this machine's volumes",
        )
    if reason := await quorum.check_removal(client, endpoint, name):
        raise ApiError(Reason.CONFLICT, reason)


async def _remove(client: Client, endpoint: Endpoint, name: str) -> None:
    await _check_quorum(client, endpoint, name)
    await removal.forget_node(client, name)
    with tolerating(Reason.NOT_FOUND):
        await members.remove(client, name)
