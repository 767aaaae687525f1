"""`holdfast backup resume`: lets a restored cluster go on with the backups of its original."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING

import click

from holdfast.api.features.backups import backups, restores
from holdfast.api.objects.storage import claims
from holdfast.cli import completers, session

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.api.client import Client
    from holdfast.api.features.backups.restore.resumption import BackupSetup
    from holdfast.cli.session import ClusterTarget


@click.command("resume")
@click.option(
    "--repository",
    metavar="NAME",
    default="",
    help="Take the backups in this repository, and leave those of the original alone.",
    shell_complete=completers.names_of(backups.REPOSITORIES),
)
@session.connected
async def command(client: Client, _target: ClusterTarget, repository: str) -> None:
    """Resume the backups of a restored cluster or a promoted standby.

    The schedules of administrators and teams go on, and their repositories become writable. If the
    original cluster still runs, add a repository for this one, and give --repository.
    """
    if not await resume(client, repository):
        click.echo("No restored schedule or namespace is waiting for its backups.")


async def read_setup(client: Client) -> BackupSetup:
    """Return the objects that decide where the cluster takes its backups. Raises ApiError."""
    from holdfast.api.features.backups.client import list_backups
    from holdfast.api.features.backups.restore.resumption import BackupSetup

    repositories = (await client.list(backups.REPOSITORIES)).objects
    return BackupSetup(
        (await client.get("namespaces", "kube-system")).metadata.uid,
        {item.metadata.name: item for item in repositories},
        {item.metadata.name: item for item in await list_backups(client)},
        (await client.list(backups.SCHEDULES)).objects,
        (await client.list("namespaces")).objects,
    )


async def resume(client: Client, repository: str = "", *, unlock: str = "") -> bool:
    """Resume what a restore has suspended, and return whether there was any. Raises ApiError.

    The repository `unlock` becomes writable even if nothing names it. It is safe to repeat.
    """
    from holdfast.api.features.backups.restore import resumption

    async def patch(resource: str, name: str, changes: dict[str, object]) -> None:
        await client.patch(resource, name, "", "merge", json.dumps(changes).encode())

    setup = await read_setup(client)
    plan = resumption.plan(setup, repository)
    locked = {name for name, item in setup.repositories.items() if item.spec.readOnly}
    for name in sorted(locked & {*plan.repositories, unlock}):
        await patch(backups.REPOSITORIES, name, {"spec": {"readOnly": False}})
        click.echo(f"backuprepository.holdfast.dev/{name} is writable")
    for name, target in plan.offers.items():
        await patch("namespaces", name, {"metadata": {"annotations": {backups.OFFER: target}}})
        click.echo(f"namespace/{name} is offered the repository {target}")
    for name, target in plan.schedules.items():
        spec = {"suspend": False, "template": {"repository": target}}
        await patch(backups.SCHEDULES, name, {"spec": spec})
        click.echo(f"backupschedule.holdfast.dev/{name} resumed, with the repository {target}")
    # Until this cluster has a backup of everything, a second loss could bring back only a part.
    if not any(map(restores.is_incomplete, (await client.list(claims.CLAIMS, "")).objects)):
        for schedule in setup.schedules:
            target = plan.schedules.get(schedule.metadata.name, "")
            if target and not schedule.spec.template.namespaces:
                await _begin_backup(client, schedule, target)
    return bool(plan.schedules or plan.offers)


async def _begin_backup(client: Client, schedule: BackupSchedule, repository: str) -> None:
    from holdfast.api.backups.v1.backups_pb2 import Backup

    backup, name = Backup(spec=schedule.spec.template), schedule.metadata.name
    backup.spec.schedule, backup.spec.repository = name, repository
    backup.metadata.generateName = f"{name}-{time.strftime('%Y%m%d-%H%M%S', time.gmtime())}-"
    created = await client.create(backups.BACKUPS, backup)
    click.echo(f"backup.holdfast.dev/{created.metadata.name} created")
