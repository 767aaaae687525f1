"""`holdfast standby`: keeps restoring another cluster's backups, and takes over from it."""

from __future__ import annotations

import asyncio
import hashlib
import json
import time
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, standbys
from holdfast.api.features.backups.standbys import StandbyPhase, StandbyReason
from holdfast.cli import confirmation, session, shared_flags
from holdfast.cli.features.backups import repositories
from holdfast.cli.output import reports
from holdfast.cli.progress import StatusLine
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.cli.session import ClusterTarget

MANAGER = "holdfast-standby"
POLL_S = 0.25
_TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.TIMEOUT)


@click.group("standby")
def command() -> None:
    """Keep restoring another cluster's backups, and take over from it."""


@command.command("start")
@click.argument("name", default="main")
@click.option("--from", "url", metavar="URL", help="Add this repository, read-only, and follow it.")
@click.option(
    "--repository", metavar="NAME", help="Follow this repository. With --from, the name to give it."
)
@repositories.credential_flags
@click.option("--schedule", metavar="NAME", help="Follow only the backups of this schedule.")
@click.option("--namespaces", metavar="A,B", help="Restore only these namespaces.")
@shared_flags.storage_classes
@duration_option(
    "--max-age", default="26h", help="Report a problem when the restored backup is older."
)
@click.option("--wait/--no-wait", default=True, help="Wait until the first backup is restored.")
@session.flags
def start(target: ClusterTarget, name: str, url: str | None, wait: bool, **flags: Any) -> None:
    """Create a Standby, which restores each new backup but runs none of its applications."""
    if url is None and not flags["repository"]:
        raise click.UsageError("give --from or --repository")
    if url is None and flags["credentials"] != repositories.CredentialFiles():
        raise click.UsageError("the flags for credentials need --from")
    standby = _build(name, target.namespace if target.namespace_flag else None, flags)
    secret_data = {} if url is None else repositories.secret_data(url, flags["credentials"])

    async def run(client: Client) -> None:
        spec = standby.spec
        if url is None:
            await client.get(backups.REPOSITORIES, spec.repository)
        else:
            existing = await repositories.find(client, url)
            known = existing.metadata.name if existing else ""
            digest = hashlib.sha256(url.encode()).hexdigest()[:8]
            spec.repository = spec.repository or known or f"standby-{digest}"
            await client.create(standbys.RESOURCE, standby, dry_run=True)
            read_only = existing is None or existing.spec.readOnly
            await repositories.add(client, spec.repository, url, secret_data, read_only=read_only)
        await client.create(standbys.RESOURCE, standby)
        click.echo(f"standby.holdfast.dev/{name} created")
        if wait:
            await _wait(client, name, StandbyReason.UP_TO_DATE)

    session.run(target, run, MANAGER)


@command.command("status")
@click.argument("name", required=False)
@session.flags
@reports.flag
def status(target: ClusterTarget, name: str | None, as_json: bool) -> None:
    """Show the backup that each standby holds, and its age. Exits with 1 if one has a problem."""

    async def run(client: Client) -> None:
        selected = await _select(client, name)
        if as_json:
            reports.print_items(
                [reports.of_object(standbys.RESOURCE, standby) for standby in selected]
            )
        else:
            for standby in selected:
                _show(standby)
        for standby in selected:
            _raise_problem(standby)

    session.run(target, run, MANAGER)


@command.command("promote")
@click.argument("name", required=False)
@click.option(
    "--force",
    is_flag=True,
    help="Do not ask the repository, and accept volumes that are of different backups.",
)
@confirmation.yes_flag
@click.option("--wait/--no-wait", default=True, help="Wait until all objects are created.")
@session.flags
def promote(target: ClusterTarget, name: str | None, force: bool, yes: bool, wait: bool) -> None:
    """Start the applications of the newest backup, and stop restoring for good.

    Stop them in the other cluster first, if it still runs. The cluster completes the promotion
    even if this command is interrupted.
    """

    async def run(client: Client) -> None:
        standby = await _select_one(client, name)
        chosen = standby.metadata.name
        if not standby.spec.promote or (force and not standby.spec.force):
            if not yes:
                _show(standby)
            confirmation.confirm("Promote? This cannot be undone.", yes=yes, action="promote it")
            patch = json.dumps({"spec": {"promote": True, "force": force}}).encode()
            await client.patch(standbys.RESOURCE, chosen, "", "merge", patch)
        if wait:
            await _wait(client, chosen, StandbyReason.PROMOTED)
        else:
            click.echo(f"standby.holdfast.dev/{chosen} is being promoted")

    session.run(target, run, MANAGER)


@command.command("stop")
@click.argument("name", required=False)
@session.flags
def stop(target: ClusterTarget, name: str | None) -> None:
    """Delete a Standby. What it has restored stays, and so does the repository."""

    async def run(client: Client) -> None:
        standby = await _select_one(client, name)
        meta = standby.metadata
        if standby.status.phase == StandbyPhase.PROMOTING:
            message = f"standby {meta.name} is creating its objects: stop it when it is promoted"
            raise ApiError(Reason.CONFLICT, message)
        await client.delete(standbys.RESOURCE, meta.name, uid=meta.uid)
        click.echo(f"standby.holdfast.dev/{meta.name} deleted; what it has restored stays")

    session.run(target, run, MANAGER)


def _build(name: str, namespace: str | None, flags: dict[str, Any]) -> Standby:
    from holdfast.api.standbys.v1.standbys_pb2 import Standby

    standby, listed = Standby(), flags["namespaces"]
    if listed is not None and namespace is not None:
        raise click.UsageError("give either -n or --namespaces")
    standby.metadata.name, spec = name, standby.spec
    spec.repository, spec.schedule = flags["repository"] or "", flags["schedule"] or ""
    spec.maxAgeSeconds = int(min(flags["max_age"], 1 << 62))
    if (text := namespace if listed is None else listed) is not None:
        spec.namespaces.extend(text.split(","))
    for pair in flags["storage_classes"]:
        old, separator, new = pair.partition("=")
        if not separator:
            raise click.UsageError(f'--storage-class: "{pair}" must have the form OLD=NEW')
        spec.storageClasses[old] = new
    return standby


async def _select(client: Client, name: str | None) -> list[Standby]:
    if name is not None:
        return [await client.get(standbys.RESOURCE, name)]
    listed: list[Standby] = (await client.list(standbys.RESOURCE)).objects
    if not listed:
        raise ApiError(Reason.NOT_FOUND, "there is no standby: see `holdfast standby start`")
    return listed


async def _select_one(client: Client, name: str | None) -> Standby:
    selected = await _select(client, name)
    if len(selected) > 1:
        names = ", ".join(standby.metadata.name for standby in selected)
        raise click.UsageError(f"name one of the standbys: {names}")
    return selected[0]


async def _wait(client: Client, name: str, goal: StandbyReason) -> None:
    """Show the standby once it has reached the goal or has a problem, which raises ApiError."""
    async with StatusLine("waiting for the leader") as line:
        while True:
            await asyncio.sleep(POLL_S)
            try:
                standby = await client.get(standbys.RESOURCE, name)
            except ApiError as error:
                if error.reason not in _TRANSIENT:
                    raise
                line.text(error.message)
                continue
            if standby.status.phase == StandbyPhase.PROMOTED:
                break
            condition = standbys.ready(standby)
            if condition and standby.status.observedGeneration >= standby.metadata.generation:
                if condition.reason == goal or standbys.problem(standby):
                    break
                line.text(condition.message)
    _show(standby)
    _raise_problem(standby)


def _show(standby: Standby) -> None:
    state, condition = standby.status, standbys.ready(standby)
    summary = standbys.summary(standby, time.time())
    click.echo(f"Standby {standby.metadata.name} is {state.phase.lower()}: {summary}.")
    if condition is not None and condition.message and not standbys.problem(standby):
        click.echo(f"  Now {condition.message}.")
    if state.backup.name:
        click.echo(f"  Claims with their data on this cluster's nodes: {state.localClaims}")
    if state.deferredClaims:
        click.echo(f"  Claims that a promotion fills from the repository: {state.deferredClaims}")
    for warning in state.warnings:
        click.echo(f"  Warning: {warning}")


def _raise_problem(standby: Standby) -> None:
    if condition := standbys.problem(standby):
        is_final = standby.status.phase == StandbyPhase.PROMOTED
        suffix = "" if is_final else " (the cluster keeps trying)"
        message = f"standby {standby.metadata.name}: {condition.message}{suffix}"
        raise ApiError(Reason.NOT_READY, message)
