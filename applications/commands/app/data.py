"""The part of `holdfast app undo` that offers an earlier backup, and confirms its restore."""

from __future__ import annotations

import copy
import time
from collections.abc import Container, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.client import list_backups
from holdfast.api.objects.storage import claims
from holdfast.api.values import times
from holdfast.applications.commands.app import data_restore
from holdfast.applications.commands.app.data_restore import DataRestore, RestoreJournal
from holdfast.applications.commands.releases import data_offers
from holdfast.applications.commands.releases.data_offers import DataOffer
from holdfast.applications.model import names, objects
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.operations import operations
from holdfast.cli import confirmation, session
from holdfast.cli.features.backups import team_backups

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.operations.client import ApplicationClient


class UndoOptions(NamedTuple):
    """The argument and the flags of `undo`."""

    number: int
    variables: str
    """A value of `ReleaseUndo.variables`, or ""."""
    backup: str
    volume: Sequence[str]
    allow_detach: bool
    allow_host_removal: bool
    yes: bool
    timeout: float


async def describe_offer(
    application: ApplicationClient, earlier: Sequence[ApplicationRelease], number: int
) -> list[str]:
    """Return the lines that offer a backup after a plain undo. `earlier` is the history before."""
    if not (releases := data_offers.offer_after(earlier, number).releases):
        return []
    release, name = releases[0], releases[0].status.backup
    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        backup, found = await _readable(application, name), await application.objects()
        live = objects.trees_of(found)
        default = data_offers.default_volumes(release, live, backup)
        volumes = default or data_offers.saved_volumes(live, backup)
        if all(claims.backup_of(found[CLAIM, volume]) == name for volume in volumes):
            return []
        flags = [f"--volume {each}" for each in volumes if not default]
        return [
            f"The data is as the command of release {release.status.number} left it."
            f" The backup {name} is from before that.",
            data_offers.loss_text(backup, volumes, live, time.time()),
            f"To restore it: {data_offers.undo_command(number, application.flags, *flags)}",
        ]
    return []


async def restore(application: ApplicationClient, request: UndoOptions) -> None:
    """Return to an earlier release and its data, or complete that. Raises ApiError."""
    found = await application.objects()
    request = request._replace(volume=[_claim_name(application, found, n) for n in request.volume])
    if (restoring := await DataRestore.resume(application, request.timeout or None)) is None:
        journal = await _plan(application, request)
        restoring = await DataRestore.begin(application, journal, request.timeout or None)
    else:
        await _check_resumption(application, restoring, request)
    await restoring.run()


def _claim_name(application: ApplicationClient, found: Container[ObjectName], volume: str) -> str:
    """Return the claim of a volume, which may have its name from Compose, or a site's path."""
    derived = names.object_name(application.name, volume.strip("/"))
    return derived if (CLAIM, volume) not in found and (CLAIM, derived) in found else volume


async def _plan(application: ApplicationClient, request: UndoOptions) -> RestoreJournal:
    """Check all that can be checked before the pods stop, and ask the user."""
    await operations.check_idle(application)
    history = await application.history()
    if request.backup:
        backup = await _readable(application, request.backup)
        number = request.number or data_offers.writer_of(history, backup, application.flags)
        offer = data_offers.offer_after(history, number)
    else:
        if not (offer := data_offers.offer_for(history, request.number)).releases:
            raise data_offers.missing_backup(history, application.flags)
        backup = await _readable(application, offer.releases[0].status.backup)
    await _check_kept(application.client, backup)
    found = await application.objects()
    live = objects.trees_of(found)
    volumes = _choose_volumes(request, history, live, backup)
    chosen = [found[CLAIM, name] for name in volumes]
    if not request.backup and all(
        claims.backup_of(each) == backup.metadata.name for each in chosen
    ):
        raise ApiError(
            Reason.ALREADY_EXISTS,
            f'the data has already been restored from the backup "{backup.metadata.name}".'
            f" To do that again, add --backup {backup.metadata.name}",
        )
    await data_restore.check_replaceable(application, chosen)
    uids = {claim.metadata.name: claim.metadata.uid for claim in chosen}
    journal = RestoreJournal(
        backup.metadata.name,
        offer.number,
        request.allow_detach,
        uids,
        request.variables,
        allows_host_removal=request.allow_host_removal,
    )
    await data_restore.preview_undo(application, journal)
    _print_plan(offer, backup, volumes, live)
    _confirm(request)
    return journal


async def _check_resumption(
    application: ApplicationClient, restoring: DataRestore, request: UndoOptions
) -> None:
    """Accept only the interrupted request, or another backup for it, in case its own is lost."""
    journal = restoring.journal
    if request.number not in (0, journal.number) or not set(request.volume) <= journal.uids.keys():
        command = data_offers.undo_command(0, application.flags)
        raise ApiError(
            Reason.CONFLICT, f"another undo was interrupted. Complete it first: {command}"
        )
    if request.backup in ("", journal.backup):
        click.echo(f"completing the interrupted restore of the backup {journal.backup}", err=True)
        return
    backup = await _readable(application, request.backup)
    await _check_kept(application.client, backup)
    for name in journal.uids:
        if backups.saved_volume(backup, application.namespace, name) is None:
            raise ApiError(Reason.NOT_FOUND, f'backup "{request.backup}" has no data of {name}')
    click.echo(f"{', '.join(journal.uids)} will get the data of {request.backup} instead.")
    _confirm(request)
    await restoring.change_backup(request.backup)


async def _readable(application: ApplicationClient, name: str) -> Backup:
    """Return the part of a good backup that concerns the namespace. Raises ApiError (NotFound)."""
    backup = await team_backups.find(application.client, name)
    if backup is None:
        command = f"holdfast backup list -n {application.namespace}"
        raise ApiError(Reason.NOT_FOUND, f'there is no backup "{name}": see `{command}`')
    if problem := backups.shortcoming(backup, ()):
        raise ApiError(Reason.NOT_FOUND, problem)
    part = copy.deepcopy(backup)
    del part.status.volumes[:]
    part.status.volumes.extend(
        v for v in backup.status.volumes if v.namespace == application.namespace
    )
    return part


async def _check_kept(client: Client, backup: Backup) -> None:
    """Raise ApiError if the backup of the present data would make this one expire."""
    group = [each for each in await list_backups(client) if backups.is_requested(each)]
    own = [each for each in group if backups.team_of(each) == backups.team_of(backup)]
    newer = [each for each in own if backups.age_order(each) > backups.age_order(backup)]
    if (
        backups.is_requested(backup)
        and sum(map(backups.is_good, newer)) >= backups.TEAM_KEPT_MAX - 1
    ):
        raise ApiError(
            Reason.CONFLICT,
            f'backup "{backup.metadata.name}" is about to expire, which the backup of the present'
            " data could cause: get its volumes with `holdfast restore --claim --to-claim`",
        )


def _choose_volumes(
    request: UndoOptions, history: Sequence[ApplicationRelease], live: LiveTrees, backup: Backup
) -> list[str]:
    saved = data_offers.saved_volumes(live, backup)
    listed = f'the backup "{backup.metadata.name}" has {", ".join(saved) or "no volume"}'
    for name in request.volume:
        if name not in saved:
            raise ApiError(Reason.NOT_FOUND, f'--volume: "{name}" cannot be restored: {listed}')
    with_backup = [release for release in history if release.status.backup]
    matching = [each for each in with_backup if each.status.backup == backup.metadata.name]
    volumes = sorted(set(request.volume))
    if not volumes:
        for release in matching or with_backup[-1:]:
            volumes = data_offers.default_volumes(release, live, backup)
    if not volumes:
        message = "it is not clear which volumes to restore, so give --volume for each"
        raise ApiError(Reason.BAD_REQUEST, f"{message}: {listed}")
    for volume in backup.status.volumes:
        if volume.claim in volumes and volume.warning:
            session.warn(f"{volume.claim} in that backup: {volume.warning}")
    return volumes


def _print_plan(offer: DataOffer, backup: Backup, volumes: Sequence[str], live: LiveTrees) -> None:
    name, taken = backup.metadata.name, times.time_text(backups.taken_at(backup))
    own = [release for release in offer.releases if release.status.backup == name]
    moment = f", before the command of release {own[0].status.number}" if own else ""
    click.echo(f"The backup {name} was taken at {taken}{moment}.")
    click.echo(data_offers.loss_text(backup, volumes, live, time.time()))
    for other in offer.releases:
        if other not in own:
            hint = f"add --backup {other.status.backup}"
            click.echo(f"For the data from before release {other.status.number} instead, {hint}.")
    click.echo(
        "The application stops, and its present data is saved in a new backup."
        f" It starts again with release {offer.number}."
    )


def _confirm(request: UndoOptions) -> None:
    confirmation.confirm("Restore the data?", yes=request.yes, action="restore this data")
