"""The part of `holdfast app undo` that offers an earlier backup, and confirms its restore."""

from __future__ import annotations

import copy
import time
from collections.abc import Container, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api import times
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.applications import operations
from holdfast.api.features.applications.application import Application
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.client import list_backups
from holdfast.api.features.compose import names
from holdfast.api.features.releases import objects, planner
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.records import CLAIM, ObjectName, StoredRelease
from holdfast.api.objects.storage import claims
from holdfast.cli import confirmation, session
from holdfast.cli.features.applications import data_offers, data_restore
from holdfast.cli.features.applications.data_offers import DataOffer
from holdfast.cli.features.applications.data_restore import DataRestore, RestoreJournal
from holdfast.cli.features.backups import team_backups

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client


class DataRequest(NamedTuple):
    """The argument and the flags of `undo --restore-data`."""

    number: int
    backup: str
    volumes: Sequence[str]
    allows_detach: bool
    is_confirmed: bool
    timeout_s: float | None


async def describe_offer(
    client: Client, application: Application, earlier: Sequence[StoredRelease], number: int
) -> list[str]:
    """Return the lines that offer a backup after a plain undo. `earlier` is the history before."""
    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        offer = data_offers.offer_after(earlier, number)
        for release in offer.releases[:1]:
            name = release.state.backup
            backup, found = (
                await _readable(client, application, name),
                await application.objects(client),
            )
            live = {key: objects.tree_of(message) for key, message in found.items()}
            default = data_offers.default_volumes(release, live, backup)
            volumes = default or data_offers.saved_volumes(live, backup)
            if all(claims.backup_of(found[CLAIM, volume]) == name for volume in volumes):
                return []
            flags, target = [f"--volume {each}" for each in volumes if not default], offer.number
            if not target:  # Only the undo's own release has the earlier code.
                target = (await application.releases(client).history())[-1].info.number
                flags.append(f"--backup {name}")
            return [
                f"The data is as the command of release {release.info.number} left it."
                f" The backup {name} is from before that.",
                data_offers.loss_text(backup, volumes, live, time.time()),
                f"To restore it: {data_offers.undo_command(target, application.flags, *flags)}",
            ]
    return []


async def restore(client: Client, application: Application, request: DataRequest) -> None:
    """Return to an earlier release and its data, or complete that. Raises ApiError."""
    found = await application.objects(client)
    request = request._replace(
        volumes=[_claim_name(application, found, n) for n in request.volumes]
    )
    if (restoring := await DataRestore.resume(client, application, request.timeout_s)) is None:
        journal = await _plan(client, application, request)
        restoring = await DataRestore.begin(client, application, journal, request.timeout_s)
    else:
        await _check_resumption(client, application, restoring, request)
    await restoring.run()


def _claim_name(application: Application, found: Container[ObjectName], volume: str) -> str:
    """Return the claim of a volume, which may have its name from Compose, or a site's path."""
    derived = names.object_name(application.name, volume.strip("/"))
    return derived if (CLAIM, volume) not in found and (CLAIM, derived) in found else volume


async def _plan(client: Client, application: Application, request: DataRequest) -> RestoreJournal:
    """Check all that can be checked before the pods stop, and ask the user."""
    history = await application.releases(client).history()
    for busy in filter(planner.is_busy, history):
        command = f"holdfast app releases {application.flags}"
        raise ApiError(Reason.CONFLICT, f"release {busy.info.number} has not finished: {command}")
    offer = data_offers.offer_for(history, request.number)
    if not (offer.releases or request.backup):
        raise data_offers.missing_backup(history, application.flags)
    backup = await _readable(client, application, request.backup or offer.releases[0].state.backup)
    await _check_kept(client, backup)
    found = await application.objects(client)
    live = {key: objects.tree_of(message) for key, message in found.items()}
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
    await data_restore.check_replaceable(client, application, chosen)
    undoing = operations.undoing(
        client, application, offer.number, allows_detach=request.allows_detach
    )
    await undoing(history)
    _print_plan(offer, backup, volumes, live)
    _confirm(request)
    uids = {claim.metadata.name: claim.metadata.uid for claim in chosen}
    last = history[-1].info.number
    return RestoreJournal(backup.metadata.name, offer.number, last, request.allows_detach, uids)


async def _check_resumption(
    client: Client, application: Application, restoring: DataRestore, request: DataRequest
) -> None:
    """Accept only the interrupted request, or another backup for it, in case its own is lost."""
    journal = restoring.journal
    if request.number not in (0, journal.number) or not set(request.volumes) <= journal.uids.keys():
        command = data_offers.undo_command(0, application.flags)
        raise ApiError(
            Reason.CONFLICT, f"another undo was interrupted. Complete it first: {command}"
        )
    if request.backup in ("", journal.backup):
        click.echo(f"completing the interrupted restore of the backup {journal.backup}", err=True)
        return
    backup = await _readable(client, application, request.backup)
    await _check_kept(client, backup)
    for name in journal.uids:
        if backups.saved_volume(backup, application.namespace, name) is None:
            raise ApiError(Reason.NOT_FOUND, f'backup "{request.backup}" has no data of {name}')
    click.echo(f"{', '.join(journal.uids)} will get the data of {request.backup} instead.")
    _confirm(request)
    await restoring.change_backup(request.backup)


async def _readable(client: Client, application: Application, name: str) -> Backup:
    """Return the part of a good backup that concerns the namespace. Raises ApiError (NotFound)."""
    backup = await team_backups.find(client, name)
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
    request: DataRequest, history: Sequence[StoredRelease], live: LiveTrees, backup: Backup
) -> list[str]:
    saved = data_offers.saved_volumes(live, backup)
    listed = f'the backup "{backup.metadata.name}" has {", ".join(saved) or "no volume"}'
    for name in request.volumes:
        if name not in saved:
            raise ApiError(Reason.NOT_FOUND, f'--volume: "{name}" cannot be restored: {listed}')
    with_backup = [release for release in history if release.state.backup]
    matching = [each for each in with_backup if each.state.backup == backup.metadata.name]
    volumes = sorted(set(request.volumes))
    if not volumes:
        for release in matching or with_backup[-1:]:
            volumes = data_offers.default_volumes(release, live, backup)
    if not volumes:
        message = "the release command depends on no service with a volume, so give --volume"
        raise ApiError(Reason.BAD_REQUEST, f"{message}: {listed}")
    for volume in backup.status.volumes:
        if volume.claim in volumes and volume.warning:
            session.warn(f"{volume.claim} in that backup: {volume.warning}")
    return volumes


def _print_plan(offer: DataOffer, backup: Backup, volumes: Sequence[str], live: LiveTrees) -> None:
    name, taken = backup.metadata.name, times.time_text(backups.taken_at(backup))
    own = [release for release in offer.releases if release.state.backup == name]
    moment = f", before the command of release {own[0].info.number}" if own else ""
    click.echo(f"The backup {name} was taken at {taken}{moment}.")
    click.echo(data_offers.loss_text(backup, volumes, live, time.time()))
    for other in offer.releases:
        if other not in own:
            hint = f"add --backup {other.state.backup}"
            click.echo(f"For the data from before release {other.info.number} instead, {hint}.")
    code = f"release {offer.number}" if offer.number else "its earlier version"
    click.echo(
        "The application stops, and its present data is saved in a new backup."
        f" It starts again with {code}."
    )


def _confirm(request: DataRequest) -> None:
    confirmation.confirm("Restore the data?", yes=request.is_confirmed, action="restore this data")
