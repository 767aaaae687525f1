"""Return some of an application's volumes to a backup, and its code to an earlier release.

The order is: stop the pods, back up the present data, release the earlier code without any pod,
replace the claims, wait for their data, and start the pods. A Secret records what is needed to go
on, and keeps other releases out, which would put an empty claim in the place of a deleted one
(I12). Every step can be repeated. An error before the earlier code is released starts the
application again as it was (I17).
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING

import click

from holdfast.api import codec
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim, Pod, Secret
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import (
    RESTORED_FROM,
    BackupContents,
    RestoreScope,
)
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, replicated
from holdfast.applications.commands.releases import data_offers, following
from holdfast.applications.model import objects, previews, records
from holdfast.applications.model.merge import Tree
from holdfast.applications.model.requests import ReleaseRequest
from holdfast.applications.operations import operations
from holdfast.applications.operations.client import TRANSIENT, ApplicationClient
from holdfast.cli import session
from holdfast.cli.features.backups import restore, team_backups
from holdfast.cli.progress import StatusLine
from holdfast.system.process import concurrency
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.records import ObjectChange

POLL_S = 0.25
_KEY = "journal"
_NAMED_MAX = 5
_PROVISIONED_PREFIX = "pvc-"
"""How the names of dynamically provisioned volumes begin."""


@dataclass(slots=True)
class RestoreJournal:
    """What an interrupted restore needs in order to go on."""

    backup: str
    number: int
    """The release to return to."""
    allows_detach: bool
    uids: dict[str, str]
    """The UID of each claim that is to be replaced."""
    variables: str = ""
    """A value of `ReleaseUndo.variables`, or ""."""
    manifests: dict[str, Tree] = field(default_factory=dict)
    """Each of those claims as it was, to make its replacement from."""
    replicas: dict[str, int] = field(default_factory=dict)
    """The number of pods with which each stopped Deployment starts again."""
    tasks: list[str] = field(default_factory=list)
    """The CronJobs that are resumed at the end."""
    saved: str = ""
    """The backup of the data that is replaced."""
    is_committed: bool = False
    """Whether the earlier code has been released, so that there is no more way back."""
    runs: int = 0
    """Each command counts itself, so that the next write of an earlier one fails."""
    allows_host_removal: bool = False


async def preview_undo(
    application: ApplicationClient, journal: RestoreJournal
) -> tuple[ReleaseRequest, list[ObjectChange]]:
    """Return the undo of a restore, and the changes that it would make as a plain undo."""
    history = await application.history()
    request = operations.undoing(
        history,
        journal.number,
        variables=journal.variables,
        allows_detach=journal.allows_detach,
        allows_host_removal=journal.allows_host_removal,
    )
    planned = await application.preview(request, with_objects=True, ignores_data_restore=True)
    return request, previews.changes_of(planned)


async def check_replaceable(
    application: ApplicationClient, chosen: Sequence[PersistentVolumeClaim]
) -> None:
    """Raise ApiError if a claim would not get a new volume, or if another's pod mounts it."""
    for claim in chosen:
        if not claim.spec.volumeName.startswith(_PROVISIONED_PREFIX):
            message = f"{claim.metadata.name} has a static volume, which a restore cannot replace"
            raise ApiError(Reason.BAD_REQUEST, message)
    names, live = (
        {claim.metadata.name for claim in chosen},
        objects.trees_of(await application.objects()),
    )
    for pod in (await application.client.list("pods", application.namespace)).objects:
        used = sorted(names & _claims_of(pod))
        if used and not readiness.pod_finished(pod) and not _is_own(pod, application, live):
            message = f"{used[0]} is mounted by pod/{pod.metadata.name}: stop that first"
            raise ApiError(Reason.CONFLICT, message)


class DataRestore:
    """One restore of an application's data. Its methods raise ApiError."""

    def __init__(
        self,
        application: ApplicationClient,
        secret: Secret,
        timeout_s: float | None,
    ) -> None:
        self._client, self._application, self._secret = application.client, application, secret
        self._namespace, self._timeout_s = application.namespace, timeout_s
        try:
            self.journal = RestoreJournal(**json.loads(secret.data.get(_KEY, b"")))
        except (ValueError, TypeError):
            message = f"secret/{secret.metadata.name} is not the record of a restore: delete it"
            raise ApiError(Reason.INVALID, message) from None

    @classmethod
    async def begin(
        cls,
        application: ApplicationClient,
        journal: RestoreJournal,
        timeout_s: float | None,
    ) -> DataRestore:
        """Record a new restore, which has changed nothing yet."""
        label = application.object_name
        secret = Secret(type=records.DATA_RESTORE_TYPE, data={_KEY: _encode(journal)})
        secret.metadata.name = records.data_restore_name(label)
        secret.metadata.labels.update({records.APPLICATION: label})
        created = await application.client.create("secrets", secret, application.namespace)
        return cls(application, created, timeout_s)

    @classmethod
    async def resume(
        cls, application: ApplicationClient, timeout_s: float | None
    ) -> DataRestore | None:
        """Return the application's interrupted restore, or None."""
        name = records.data_restore_name(application.object_name)
        with tolerating(Reason.NOT_FOUND):
            secret = await application.client.get("secrets", name, application.namespace)
            return cls(application, secret, timeout_s)
        return None

    async def change_backup(self, name: str) -> None:
        """Restore another backup, also into the claims that have already been replaced."""
        self.journal.backup = name
        self.journal.uids |= {
            name: each.metadata.uid for name, each in (await self._claims()).items()
        }
        await self._save()

    async def run(self) -> None:
        """Carry out the remaining steps, and exit with 1 unless the application becomes ready."""
        journal, again = self.journal, data_offers.undo_command(0, self._application.flags)
        if RESTORED_FROM in self._secret.metadata.annotations:
            session.warn("the namespace was restored to the middle of an undo, which ends here")
            await self._start()
            return
        journal.runs += 1
        await self._save()
        click.echo(f"If this is interrupted, complete it with: {again}", err=True)
        try:
            await self._prepare()
            await self._replace_claims()
        except ApiError as error:
            outcome = f"The application is stopped. To go on: {again}"
            if not journal.is_committed:
                with tolerating(*Reason):
                    await self._start()
                    outcome = "The data was not changed, and the application starts again."
            elif journal.saved:
                outcome += f" (add --backup {journal.saved} for the data that it had before)"
            raise ApiError(error.reason, f"{error.message}. {outcome}") from None
        started = await self._start()
        click.echo(
            f"Restored {', '.join(journal.uids)} from the backup {journal.backup}."
            f" The data that this replaced is in the backup {journal.saved}."
        )
        awaited = [("Deployment", name) for name in started]
        await following.wait_until_ready(self._application, awaited, self._timeout_s)

    async def _prepare(self) -> None:
        """Stop the pods, save the claims that are still to be deleted, and release the code."""
        present = await self._claims()
        doomed = [
            each for name, each in present.items() if each.metadata.uid == self.journal.uids[name]
        ]
        for claim in doomed:
            self.journal.manifests.setdefault(claim.metadata.name, _manifest_of(claim))
        # A claim that is being filled or deleted has no data that a backup could add.
        if unsaved := [each for each in doomed if _has_data(each)]:
            await self._back_up(unsaved)
        if doomed or not self.journal.is_committed:
            await self._stop()
        if not self.journal.is_committed:
            await self._release_earlier_code()
            self.journal.is_committed = True
            await self._save()

    async def _back_up(self, unsaved: Sequence[PersistentVolumeClaim]) -> None:
        names = [claim.metadata.name for claim in unsaved]
        await self._stop(sparing=names)  # The clients stop before their database.
        if all(map(_is_readable_when_idle, unsaved)):
            await self._stop()
        backup = await team_backups.take(self._client, self._namespace)
        for claim in unsaved:
            name = claim.metadata.name
            volume = backups.saved_volume(backup, self._namespace, name)
            if (problem := backups.shortcoming(backup, [name])) or volume is None:
                problem = problem or f'backup "{backup.metadata.name}" leaves out {name}'
                raise ApiError(Reason.NOT_READY, f"the present data cannot be saved: {problem}")
            if claims.SELECTED_NODE in claim.metadata.annotations:  # The volume may have moved.
                claim.metadata.annotations[claims.SELECTED_NODE] = volume.node
            self.journal.manifests[name] = _manifest_of(claim)
        self.journal.saved = backup.metadata.name
        await self._save()
        click.echo(f"the present data is in the backup {self.journal.saved}", err=True)

    async def _stop(self, sparing: Collection[str] = ()) -> None:
        """Stop the application's pods, except those that mount one of these claims."""
        live = objects.trees_of(await self._application.objects())
        held = [(tree, self._held(tree)) for tree in live.values()]
        await self._save()
        for tree, fields in held:
            if fields and objects.slot_claims_of(tree, sparing).isdisjoint(sparing):
                await self._patch(tree["kind"], tree["metadata"]["name"], fields)

        async def running() -> list[str]:
            return [
                f"pod/{pod.metadata.name}"
                for pod in (await self._client.list("pods", self._namespace)).objects
                if not readiness.pod_finished(pod) and _claims_of(pod).isdisjoint(sparing)
                if _is_own(pod, self._application, live)
                or _claims_of(pod) & self.journal.uids.keys()
            ]

        await self._wait_for_none(running, "stop")

    def _held(self, tree: Tree) -> Tree:
        """Return the fields that keep a workload from running, and record their present values."""
        name = tree["metadata"]["name"]
        if tree["kind"] == "Deployment" and tree["spec"].get("replicas"):
            self.journal.replicas[name] = tree["spec"]["replicas"]
            return {"replicas": 0}
        if tree["kind"] == "CronJob" and not tree["spec"].get("suspend"):
            self.journal.tasks = sorted({*self.journal.tasks, name})
            return {"suspend": True}
        return {}

    async def _release_earlier_code(self) -> None:
        journal = self.journal

        async def unfinished() -> list[str]:
            history = await self._application.history()
            return [f"release {r.status.number}" for r in history if not records.is_finished(r)]

        await self._wait_for_none(unfinished, "finish")
        request, planned = await preview_undo(self._application, journal)
        # The release starts no pod, so what it would have started is recorded for later.
        for change in planned:
            if change.after is not None:
                self._held(change.after)
        await self._save()
        request.spec.summary += ", with its data"
        request.spec.options.restoresData = True
        if await following.carry_out(self._application, request, self._timeout_s) is None:
            raise ApiError(Reason.NOT_READY, "the earlier code could not be released")

    async def _replace_claims(self) -> None:
        journal = self.journal

        async def undeleted() -> list[str]:
            present = await self._claims()
            return [f"pvc/{n}" for n in present if present[n].metadata.uid == journal.uids[n]]

        if await undeleted():  # It may have expired, or been found damaged, since the plan.
            backup = await team_backups.find(self._client, journal.backup)
            gone = f'backup "{journal.backup}" is gone'
            if problem := backups.shortcoming(backup, ()) if backup else gone:
                raise ApiError(Reason.NOT_FOUND, problem)
        for name, claim in (await self._claims()).items():
            if claim.metadata.uid == journal.uids[name]:
                await self._delete_finished_pods(name)
                await self._client.delete(
                    claims.CLAIMS, name, self._namespace, uid=claim.metadata.uid
                )
        await self._wait_for_none(undeleted, "go away")
        present = await self._claims()
        for name in journal.uids:
            if name not in present:
                new = _replacement(journal.manifests[name], journal.backup)
                await self._client.create(claims.CLAIMS, new, self._namespace)
            elif claims.backup_of(present[name]) != journal.backup:
                message = f"someone else has created pvc/{name} meanwhile: delete it"
                raise ApiError(Reason.CONFLICT, message)
        keys = [BulkKey(claims.CLAIMS, self._namespace, name) for name in journal.uids]
        await restore.wait_for_data(self._client, keys, 0.0)

    async def _delete_finished_pods(self, claim: str) -> None:
        """Delete the pods of earlier tasks and release commands, which keep a claim from going."""
        for pod in (await self._client.list("pods", self._namespace)).objects:
            if readiness.pod_finished(pod) and claim in _claims_of(pod):
                with tolerating(Reason.NOT_FOUND):
                    await self._client.delete("pods", pod.metadata.name, self._namespace)

    async def _start(self) -> list[str]:
        """Start the pods and the tasks, end the restore, and return the started Deployments."""
        self.journal.runs += 1
        await self._save()  # It fails if another command has taken over.
        live = objects.trees_of(await self._application.objects())
        started = [name for name in self.journal.replicas if ("Deployment", name) in live]
        for name in started:
            await self._patch("Deployment", name, {"replicas": self.journal.replicas[name]})
        for name in self.journal.tasks:
            await self._patch("CronJob", name, {"suspend": False})
        meta = self._secret.metadata
        await self._client.delete("secrets", meta.name, self._namespace, uid=meta.uid)
        return started

    async def _claims(self) -> dict[str, PersistentVolumeClaim]:
        listed = (await self._client.list(claims.CLAIMS, self._namespace)).objects
        return {
            each.metadata.name: each for each in listed if each.metadata.name in self.journal.uids
        }

    async def _patch(self, kind: str, name: str, spec: Tree) -> None:
        patch = json.dumps({"spec": spec}).encode()
        with tolerating(Reason.NOT_FOUND):
            await self._client.patch(
                records.resource_of(kind), name, self._namespace, "merge", patch
            )

    async def _save(self) -> None:
        self._secret.data[_KEY] = _encode(self.journal)
        self._secret = await self._client.update("secrets", self._secret)

    async def _wait_for_none(self, pending: Callable[[], Awaitable[list[str]]], verb: str) -> None:
        listed = "the application"
        try:
            async with StatusLine("waiting") as progress, concurrency.timeout(self._timeout_s):
                while True:
                    with tolerating(*TRANSIENT):
                        if not (names := await pending()):
                            return
                        listed = phrases.join_first(names, _NAMED_MAX)
                        progress.text(f"waiting for {listed} to {verb}")
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            raise ApiError(Reason.TIMEOUT, f"{listed} did not {verb} in time") from None


def _is_readable_when_idle(claim: PersistentVolumeClaim) -> bool:
    """Return whether it is known that a backup can read a claim which no pod has mounted.

    A team may read neither the volume nor its class. Only a built-in volume is made for a claim
    that names no provisioner.
    """
    if provisioner := claim.metadata.annotations.get(claims.PROVISIONER):
        return provisioner == replicated.DRIVER
    return claim.spec.volumeName == f"{_PROVISIONED_PREFIX}{claim.metadata.uid}"


def _manifest_of(claim: PersistentVolumeClaim) -> Tree:
    tree = codec.to_json(claim)
    tree["metadata"].pop("managedFields", None)
    return tree


def _replacement(old: Tree, backup: str) -> PersistentVolumeClaim:
    """Return a claim like an earlier one, which is filled from a backup on the same node."""
    namespace, name = old["metadata"]["namespace"], old["metadata"]["name"]
    key, scope = (
        BulkKey(claims.CLAIMS, namespace, name),
        RestoreScope({namespace: namespace}, (name, name)),
    )
    (item,) = plan.prepare(BackupContents(backup, {key: old}, {key: 0}), scope).items
    claim: PersistentVolumeClaim = codec.from_json(PersistentVolumeClaim, item.tree)[0]
    claim.spec.ClearField("volumeName")
    if node := objects.annotations_of(old).get(claims.SELECTED_NODE):
        claim.metadata.annotations[claims.SELECTED_NODE] = node
    return claim


def _has_data(claim: PersistentVolumeClaim) -> bool:
    return not (claim.metadata.HasField("deletionTimestamp") or restores.is_incomplete(claim))


def _claims_of(pod: Pod) -> set[str]:
    return {volume.volumeSource.persistentVolumeClaim.claimName for volume in pod.spec.volumes} - {
        ""
    }


def _is_own(pod: Pod, application: ApplicationClient, live: LiveTrees) -> bool:
    labels = dict(pod.metadata.labels).items()
    selectors = (
        t["spec"]["selector"].get("matchLabels") for t in live.values() if t["kind"] == "Deployment"
    )
    is_selected = any(selector and selector.items() <= labels for selector in selectors)
    return is_selected or application.is_named_by(pod.metadata)


def _encode(journal: RestoreJournal) -> bytes:
    return json.dumps(asdict(journal)).encode()
