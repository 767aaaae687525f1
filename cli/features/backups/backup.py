"""`holdfast backup`: backups with volume data in restic repositories, and backup files without.

`inspect` and `restore` work on a file, and need no cluster. `restore` generates the new cluster's
IDs and then executes the control plane's restore program.
"""

from __future__ import annotations

import json
import os
import secrets
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.cli import completers, programs, session
from holdfast.cli.features.backups import repositories, resume, specs
from holdfast.cli.output import printer
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget
from holdfast.system.text.phrases import format_count, size_text

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupScheduleSpec, BackupSpec
    from holdfast.api.client import Client
    from holdfast.cli.features.backups.repositories import CredentialFiles
    from holdfast.cli.output.printer import OutputFormat

FILE = click.argument("file", type=click.Path(path_type=Path))
KEY = click.option(
    "--key", type=click.Path(path_type=Path), help="Separate file for the cluster's CA key."
)
WAIT = click.option(
    "--wait/--no-wait", default=True, help="Wait for the result, or return at once."
)
BACKUP_NAMES = completers.names_of(backups.BACKUPS)


@click.group("backup")
def command() -> None:
    """Take, schedule and verify backups.

    `create` and `schedule` save objects and volume data to a repository, from which `holdfast
    restore` brings them back. `save`, `inspect` and `restore` work on a file with only the objects.
    Unless you save it with --key, that file contains the cluster's CA key. Keep it secret.
    """


command.add_command(resume.command)


@command.command("save")
@FILE
@KEY
@session.connected
async def save(client: Client, _target: ClusterTarget, file: Path, key: Path | None) -> None:
    """Save all objects of a running cluster, at one revision, to FILE.

    An existing backup of that name is replaced once the new one is complete. With --key, the CA key
    is written to a separate file, and Secrets cannot be read from the backup without it.
    """
    from holdfast.cli.features.backups import download, last_backup

    result = await download.save(client, file, key)
    if not await last_backup.record(client, result.header.created_at_ms / 1000):
        click.echo(
            "cannot record the backup's time in the cluster: `holdfast check` will not see it",
            err=True,
        )
    click.echo(f"saved {result.objects} objects at revision {result.header.revision} to {file}")
    click.echo(f"{size_text(result.bytes)}, SHA-256 {result.sha256}")


@command.command("inspect")
@FILE
@click.option("-o", "--output", type=click.Choice(["json"]), help="Output format.")
def inspect(file: Path, output: str | None) -> None:
    """Verify the backup in FILE and show what it contains. No cluster is needed."""
    from holdfast.cli.features.backups import inspection

    summary = inspection.inspect(file)
    if output == "json":
        click.echo(json.dumps(inspection.to_json(file, summary), indent=4, ensure_ascii=False))
    else:
        click.echo("\n".join(inspection.format_text(file, summary)))


@command.command("restore")
@FILE
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    required=True,
    help="New data directory for `holdfast up`. The control node's data goes into DIR/control.",
)
@KEY
def restore(file: Path, data_dir: Path, key: Path | None) -> NoReturn:
    """Create a new cluster with one control node from the backup in FILE.

    No running cluster is needed.
    """
    member = str(secrets.randbits(62) or 1)
    identity = ("--cluster-id", programs.successor_cluster_id(), "--member", member)
    key_args = () if key is None else ("--key", str(key))
    restore_args = (*key_args, "--data-dir", str(data_dir.absolute()), "--", str(file))
    os.execv(
        sys.executable, programs.module_argv("holdfast.control.restore", (*identity, *restore_args))
    )


@command.group("repository")
def repository() -> None:
    """Add, list and remove the restic repositories in which backups are kept."""


@repository.command("add")
@click.argument("name")
@click.argument("url")
@click.option("--read-only", is_flag=True, help="Only restore from it, and never change it.")
@repositories.credential_flags
@session.flags
def add_repository(
    target: ClusterTarget, name: str, url: str, read_only: bool, credentials: CredentialFiles
) -> None:
    """Open or create the repository at URL, and list the backups that it holds.

    URL is an absolute path that all control nodes share, sftp:USER@HOST:/PATH or
    s3:https://HOST/BUCKET. S3 needs the environment variables AWS_ACCESS_KEY_ID and
    AWS_SECRET_ACCESS_KEY, and AWS_SESSION_TOKEN for temporary credentials. Keep the
    password outside the cluster too: nothing can be restored without it. In a terminal, the command
    asks for it unless you give --password-file. Add a repository again if it does not open because
    its credentials are lost or wrong.
    """
    data = repositories.secret_data(url, credentials, may_ask=sys.stdin.isatty())

    async def work(client: Client) -> None:
        await repositories.add(client, name, url, data, read_only=read_only)
        existing = (await client.list(backups.BACKUPS)).objects
        count = sum(backup.spec.repository == name for backup in existing)
        click.echo(
            f"backuprepository.holdfast.dev/{name} added, with {format_count(count, 'backup')}"
        )

    session.run(target, work)


@repository.command("list")
@printer.flag
@session.connected
async def list_repositories(client: Client, _target: ClusterTarget, output: OutputFormat) -> None:
    """List the repositories."""
    _print(backups.REPOSITORIES, (await client.list(backups.REPOSITORIES)).objects, output)


@repository.command("remove")
@click.argument("name", shell_complete=completers.names_of(backups.REPOSITORIES))
@session.connected
async def remove_repository(client: Client, _target: ClusterTarget, name: str) -> None:
    """Remove a repository and its credentials from the cluster. Its data stays where it is."""
    await repositories.remove(client, name)
    click.echo(f"backuprepository.holdfast.dev/{name} removed; its data was not changed")
    for item in (await client.list(backups.SCHEDULES)).objects:
        if item.spec.template.repository == name:
            session.warn(f'the schedule "{item.metadata.name}" still names this repository')


@command.command("create")
@click.argument("name", default="")
@click.option(
    "--from-schedule",
    help="Take this schedule's backup now. Its retention applies.",
    shell_complete=completers.names_of(backups.SCHEDULES),
)
@WAIT
@session.flags
@specs.flags
def create(
    target: ClusterTarget, spec: BackupSpec, name: str, from_schedule: str | None, wait: bool
) -> None:
    """Back up objects and the data of their volumes to a repository.

    Pods whose files change are paused briefly, so that each volume is of one moment. A backup that
    is inconsistent or incomplete is kept, but the command exits with 1. The backup continues if you
    interrupt the command.
    """
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.features.backups.client import may_create
    from holdfast.cli.features.backups import following

    if from_schedule and spec.ListFields():
        raise click.UsageError("--from-schedule cannot be combined with flags that select contents")

    async def create_object(client: Client) -> Backup:
        if from_schedule:
            spec.CopyFrom((await client.get(backups.SCHEDULES, from_schedule)).spec.template)
            spec.schedule = from_schedule
        else:
            await specs.choose_repository(client, spec)
        backup = Backup(spec=spec)
        if name:
            backup.metadata.name = name
        else:
            now = time.strftime("%Y%m%d-%H%M%S", time.gmtime())
            backup.metadata.generateName = f"{from_schedule or 'manual'}-{now}-"
        return await client.create(backups.BACKUPS, backup)

    async def work(client: Client) -> None:
        try:
            backup = await create_object(client)
        except ApiError as error:
            if error.reason is not Reason.FORBIDDEN or from_schedule:
                raise
            if name and await may_create(client, backups.BACKUPS, ""):
                raise
            if name:
                message = "only an administrator can name a backup: leave out NAME"
                raise ApiError(Reason.FORBIDDEN, message) from None
            method = "/holdfast.api.rpc.v1.Backups/CreateForTeam"
            backup = await session.call(client, method, spec, Backup, "backup create -n")
        click.echo(f"backup.holdfast.dev/{backup.metadata.name} created")
        await specs.warn_of_missing_claims(client, spec)
        if wait:
            _print_result(await following.until_finished(client, backup))

    session.run(target, work)


def _print_result(backup: Backup) -> None:
    status = backup.status
    added = size_text(sum(volume.addedBytes for volume in status.volumes))
    objects = format_count(status.objects, "object") if status.objects else "the objects"
    click.echo(
        f"saved {objects} "
        f"and {format_count(len(status.volumes), 'claim')} "
        f"with {size_text(backups.size_bytes(backup))} of files, "
        f"which added {added} to the repository"
    )
    for text in backups.omissions(backup):
        click.echo(f"not saved: {text}")
    for text in backups.warnings(backup)[1 if backups.defects(backup) else 0 :]:
        session.warn(text)
    if damage := backups.damage(backup):
        raise ApiError(Reason.NOT_READY, f'backup "{backup.metadata.name}" is damaged: {damage}')
    _require_no_defects(backup)


def _require_no_defects(backup: Backup) -> None:
    from holdfast.api.features.backups import remedies

    if text := backups.defect_text(backup):
        kept = "It can be restored by its name, but does not count as good. For the next backup:"
        raise ApiError(Reason.NOT_READY, f"{text}\n{kept}{remedies.as_lines(backup)}")


@command.command("schedule")
@click.argument("name", default="")
@click.option("--cron", help='When to back up, such as "0 3 * * *" or @hourly.')
@click.option("--time-zone", help="Time zone of --cron, such as Europe/Paris. Defaults to UTC.")
@click.option(
    "--keep",
    type=click.IntRange(1, 10_000),
    help="The most backups to keep. Defaults to 7, unless you set --keep-for.",
)
@click.option("--keep-for", callback=specs.seconds, help="Age at which to delete one, such as 30d.")
@click.option("--replace", is_flag=True, help="Replace all settings of an existing schedule.")
@click.option(
    "--remove", is_flag=True, help="Delete the namespace's own schedule. Its backups stay."
)
@session.flags
@specs.flags
def schedule(target: ClusterTarget, spec: BackupSpec, name: str, **options: Any) -> None:
    """Create a BackupSchedule, which takes backups and deletes the old ones.

    The newest good backup is always kept. Use `holdfast get backupschedules` to list schedules.

    Without NAME, it sets the namespace's own schedule, for which the role edit and an offered
    repository are enough. Without --cron too, it shows that schedule.
    """
    from holdfast.api.backups.v1.backups_pb2 import BackupRetention, BackupScheduleSpec
    from holdfast.cli.features.backups import team_schedules

    if options["cron"] is None:
        has_contents = any(field.name != "namespaces" for field, _ in spec.ListFields())
        has_settings = any(value for flag, value in options.items() if flag != "remove")
        if (
            name
            or has_contents
            or has_settings
            or list(spec.namespaces) not in ([], [target.namespace])
        ):
            hint = "--remove takes only -n" if options["remove"] else "Missing option '--cron'."
            raise click.UsageError(hint)
        action = team_schedules.remove if options["remove"] else team_schedules.show
        session.run(target, lambda client: action(client, target.namespace))
        return
    if options["remove"]:
        raise click.UsageError("--remove takes only -n")
    if not name and not spec.namespaces:
        spec.namespaces.append(target.namespace)
    wanted = BackupScheduleSpec(
        schedule=options["cron"],
        timeZone=options["time_zone"] or None,
        retention=BackupRetention(count=options["keep"], maxAgeSeconds=options["keep_for"]),
        template=spec,
    )

    async def work(client: Client) -> None:
        if not name or not await _write_schedule(client, name, wanted, replace=options["replace"]):
            await team_schedules.write(client, wanted, name, replace=options["replace"])
        await specs.warn_of_missing_namespaces(client, spec)
        await specs.warn_of_missing_claims(client, spec)

    session.run(target, work)


async def _write_schedule(
    client: Client, name: str, spec: BackupScheduleSpec, *, replace: bool
) -> bool:
    """Create or replace a schedule. Return False if the user has no role for schedules."""
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.api.features.backups.client import may_create

    if not await may_create(client, backups.SCHEDULES, ""):
        return False
    new = BackupSchedule(spec=spec)
    new.metadata.name = name
    await specs.choose_repository(client, new.spec.template)
    try:
        await client.create(backups.SCHEDULES, new)
        click.echo(f"backupschedule.holdfast.dev/{name} created")
    except ApiError as error:
        if error.reason is not Reason.ALREADY_EXISTS:
            raise
        if not replace:
            raise ApiError(error.reason, f"{error.message}; add --replace") from None
        new.metadata.CopyFrom((await client.get(backups.SCHEDULES, name)).metadata)
        new.metadata.ClearField("resourceVersion")  # Its status may change at any time.
        await client.update(backups.SCHEDULES, new)
        click.echo(f"backupschedule.holdfast.dev/{name} replaced")
    return True


@command.command("list")
@click.option("--schedule", "schedule_name", help="List only the backups of this schedule.")
@printer.flag
@session.connected
async def list_backups(
    client: Client, target: ClusterTarget, schedule_name: str | None, output: OutputFormat
) -> None:
    """List the backups of the namespaces that you may read, the oldest first.

    With -n, it lists only those that hold that namespace.
    """
    from holdfast.api.features.backups import client as service

    selected = [
        backup
        for backup in await service.list_backups(client)
        if schedule_name in (None, backup.spec.schedule)
        and target.namespace_flag in (None, *backup.status.namespaces, *backup.spec.namespaces)
    ]
    _print(backups.BACKUPS, selected, output)


@command.command("delete")
@click.argument("names", nargs=-1, required=True, shell_complete=BACKUP_NAMES)
@WAIT
@session.connected
async def delete(
    client: Client, _target: ClusterTarget, names: tuple[str, ...], wait: bool
) -> None:
    """Delete backups, and their data in the repository. This cannot be undone."""
    from holdfast.api.features.backups.client import delete_with_data, require_writable
    from holdfast.cli.features.backups import following

    selected = [await client.get(backups.BACKUPS, name) for name in dict.fromkeys(names)]
    for backup in selected:
        await require_writable(client, backup)
    for backup in selected:
        await delete_with_data(client, backup.metadata.name, backup.metadata.uid)
    for backup in selected:
        if wait:
            await following.until_gone(client, backup)
        result = "deleted" if wait else "is being deleted"
        click.echo(f"backup.holdfast.dev/{backup.metadata.name} {result}")


@command.command("verify")
@click.argument("name", shell_complete=BACKUP_NAMES)
@session.connected
async def verify(client: Client, _target: ClusterTarget, name: str) -> None:
    """Read all data of a backup from its repository, and check it against its hashes.

    The leader does the reading, and records the result in the backup's status. The command also
    exits with 1 for a backup that can be read, but is inconsistent or incomplete.
    """
    from holdfast.api.features.backups import client as service

    async with StatusLine(f"reading backup {name}") as line:
        async for reply in service.verify(client, name):
            line.echo(f"read {reply.part}")
    for backup in await service.list_backups(client, name):
        _require_no_defects(backup)
    click.echo(f"backup.holdfast.dev/{name} is intact")


def _print(resource: str, objects: Sequence[Any], output: OutputFormat) -> None:
    from holdfast.api import kinds
    from holdfast.api.describe.table import KindTable, format_table

    kind = kinds.by_resource(resource)
    if not output.table:
        printer.print_objects([(kind, item) for item in objects], output, single=False)
    elif not objects:
        click.echo("No resources found", err=True)
    else:
        table, now = KindTable(kind, wide=output.name == "wide"), time.time()
        for line in format_table(table.header(), [table.row(item, now) for item in objects]):
            click.echo(line)
