"""Decide which backup an undo can return an application's data to, and say what that would lose.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.kinds.cells import duration
from holdfast.api.values import times
from holdfast.applications.model import descriptions, objects, records
from holdfast.applications.model.names import CLAIM
from holdfast.applications.model.records import ReleasePhase, StepPurpose

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.applications.model.changes import LiveTrees


class DataOffer(NamedTuple):
    """The release that an undo returns to, and the data that can go with it."""

    number: int
    """The release to return to."""
    releases: Sequence[ApplicationRelease]
    """The later releases whose commands ran after a backup. The first one's is the default."""


def ran_after_backup(release: ApplicationRelease) -> bool:
    """Return whether a release has completed its backup, so that its command may have run."""
    status = release.status
    done = status.steps[: status.failedStep if status.phase in records.FAILING else status.step]
    return bool(status.backup) and any(step.purpose == StepPurpose.BACKUP for step in done)


def offer_for(history: Sequence[ApplicationRelease], number: int = 0) -> DataOffer:
    """Return what `undo --restore-data` returns to. Raises ApiError if there is no such release.

    After a release that has failed, the default is the one that serves again.
    """
    with_backup = [release for release in history if ran_after_backup(release)]
    serving = records.in_effect(history)
    if not number and serving is not None and with_backup:
        is_taken_back = with_backup[-1].status.number > serving.status.number
        number = serving.status.number if is_taken_back else 0
    return offer_after(history, number)


def offer_after(history: Sequence[ApplicationRelease], number: int = 0) -> DataOffer:
    """Return the offer that goes with a plain undo. Raises ApiError as `offer_for` does."""
    number = records.undo_of(history, number).target
    later = [each for each in history if each.status.number > number and ran_after_backup(each)]
    # The earlier code last ran on the data from before the oldest release that replaced it. If all
    # have failed, it ran on the data from before each, and the newest backup loses the least.
    replacing = [release for release in later if release.status.phase != ReleasePhase.FAILED]
    first = replacing[:1] or later[-1:]
    return DataOffer(number, [*first, *(release for release in later if release not in first)])


def writer_of(history: Sequence[ApplicationRelease], backup: Backup, flags: str) -> int:
    """Return the release that ran when a backup was taken. Raises ApiError if that is unknown."""
    name, taken_at = backup.metadata.name, backups.taken_at(backup)
    # A release's status has the time of its end. One that took the backup had changed no code yet.
    begun = [
        each
        for each in takewhile(lambda each: each.status.backup != name, history)
        if each.metadata.creationTimestamp.seconds < taken_at
        or each.status.since.seconds <= taken_at
    ]
    is_own = any(each.status.backup == name for each in history)
    if begun and (writer := records.in_effect(begun)) and records.has_served(writer):
        last = begun[-1]
        # Of the older releases, only the last good one is kept.
        is_followed = last is history[-1] or records.find(history, last.status.number + 1)
        if is_followed and (is_own or last.status.since.seconds <= taken_at):
            return writer.status.number
    raise ApiError(
        Reason.BAD_REQUEST,
        f'the backup "{name}" was taken at {times.time_text(taken_at)}, during a release or before'
        " those that are kept. Give the number of the release that is to run on its data, from"
        f" `holdfast app releases {flags}`",
    )


def undo_command(number: int, flags: str, *more: str) -> str:
    """Return the command that returns to a release and its data. `flags` select the application."""
    words = ("holdfast app undo", str(number or ""), "--restore-data", *more, flags)
    return " ".join(filter(None, words))


def missing_backup(history: Sequence[ApplicationRelease], flags: str) -> ApiError:
    """Return the error for an undo that has no backup, with the newest one that there is."""
    message = "no release that this would undo has a backup"
    for release in reversed([*filter(ran_after_backup, history)]):
        if earlier := records.served_before(history, release.status.number):
            hint = f"For the data from before release {release.status.number}"
            return ApiError(Reason.NOT_FOUND, f"{message}. {hint}: {undo_command(earlier, flags)}")
    hint = "set x-holdfast.backup for the next time, or name one of `holdfast backup list`"
    return ApiError(Reason.NOT_FOUND, f"{message}: {hint} with --backup")


def default_volumes(release: ApplicationRelease, live: LiveTrees, backup: Backup) -> list[str]:
    """Return the saved claims of the services on which a release's commands depend.

    It returns none if a service with other code has a further one, because that may be the very
    database that the commands have changed.
    """
    steps = (step for step in release.status.steps if step.purpose == StepPurpose.BACKUP)
    stores = (live.get((item.kind, item.name)) for step in steps for item in step.objects)
    used = {name for store in stores for name in objects.claims_of(store)}
    spec, saved = release.status.spec, saved_volumes(live, backup)
    code = {descriptions.code_of(spec, each) for each in spec.services if each.releaseCommand}
    own = [each for each in spec.services if descriptions.code_of(spec, each) in code]
    written = {name for each in spec.services for name in descriptions.written_volumes(each)}
    others = written - used - {mount.volume for each in own for mount in each.mounts}
    return [name for name in saved if name in used] if others.isdisjoint(saved) else []


def saved_volumes(live: LiveTrees, backup: Backup) -> list[str]:
    """Return the application's claims whose data a backup of its namespace holds."""
    return sorted(
        volume.claim
        for volume in backup.status.volumes
        if volume.snapshot and (CLAIM, volume.claim) in live
    )


def loss_text(backup: Backup, volumes: Sequence[str], live: LiveTrees, now: float) -> str:
    """Return the sentences that say which writes a restore of these claims would lose."""
    taken_at = backups.taken_at(backup)
    text = (
        f"Restoring it would lose all that was written to {', '.join(volumes)} in the"
        f" {duration(max(0.0, now - taken_at))} since {times.time_text(taken_at)}."
    )
    others = sorted(name for kind, name in live if kind == CLAIM and name not in volumes)
    return f"{text} It would not change {', '.join(others)}." if others else text
