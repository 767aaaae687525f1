"""The client's side of a release: wait for its turn, check it with a dry run, and store it.

A release's number is part of its Secret's name, so of two clients that start at once, only one can
store it. The other one then plans its release again, on top of the first.

A control node runs this for the dashboard, so plans are made and compressed in a thread.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds
from holdfast.api.bulk import batching, lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.client.events import EventType, Write, WriteVerb
from holdfast.api.errors import ApiError, Reason, conflict, tolerating
from holdfast.api.features.releases import changes, handovers, objects, planner, records
from holdfast.api.features.releases.planner import ReleaseDraft
from holdfast.api.features.releases.records import (
    ObjectChange,
    ObjectName,
    ReleasePhase,
    ReleaseState,
    StoredRelease,
)
from holdfast.api.objects import ownership_labels

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.messages import UnknownObject

POLL_S = 0.25
ATTEMPTS_MAX = 5
"""How often a release is planned, or an object written, while others are faster."""
TRANSIENT = (Reason.UNAVAILABLE, Reason.TIMEOUT)
"""The errors of a read while the cluster elects a leader."""

Drafter = Callable[[Sequence[StoredRelease]], Awaitable[ReleaseDraft]]
"""Takes the earlier releases, reads the live objects, and returns what to change."""


class Publication(NamedTuple):
    """The result of `ReleaseClient.publish`."""

    draft: ReleaseDraft
    release: StoredRelease | None
    """The release that the leader is carrying out, which is an earlier one if nothing changes."""


@dataclass(frozen=True, slots=True)
class ReleaseClient:
    """A client for the releases of one application. Every method raises ApiError."""

    client: Client
    namespace: str
    application: str
    """The application's value of the label `records.APPLICATION`."""
    name: str
    """What users call it."""
    restores_data: bool = False
    """Whether its release is part of a restore of the application's data."""

    async def history(self) -> list[StoredRelease]:
        """Return the releases, oldest first."""
        listed = await self.client.list("secrets", self.namespace, labels=self._selector)
        return records.history(listed.objects)

    async def follow(self) -> AsyncIterator[list[StoredRelease]]:
        """Yield the releases, oldest first, at once and after each change."""
        while True:
            listed = await self.client.list("secrets", self.namespace, labels=self._selector)
            secrets = {secret.metadata.name: secret for secret in listed.objects}
            yield records.history(listed.objects)
            with tolerating(Reason.EXPIRED):
                async for events in self.client.watch(
                    "secrets", self.namespace, labels=self._selector, after=listed.revision
                ):
                    changed = [event for event in events if event.type is not EventType.BOOKMARK]
                    for event in changed:
                        secrets[event.object.metadata.name] = event.object
                        if event.type is EventType.DELETED:
                            del secrets[event.object.metadata.name]
                    if changed:
                        yield records.history([*secrets.values()])
            await asyncio.sleep(POLL_S)

    async def refresh(self, release: StoredRelease) -> StoredRelease:
        """Return the present state of a release."""
        current = None
        with tolerating(Reason.NOT_FOUND):
            current = records.read(await self.client.get("secrets", release.name, self.namespace))
        if current is None:
            message = f"release {release.info.number} was deleted before it finished"
            raise ApiError(Reason.NOT_FOUND, message)
        return current

    async def check_no_data_restore(self) -> None:
        """Refuse to go on while the application is stopped, and may lack some of its claims."""
        with tolerating(Reason.NOT_FOUND):
            await self.client.get(
                "secrets", records.data_restore_name(self.application), self.namespace
            )
            raise ApiError(
                Reason.CONFLICT,
                "the application's data is being restored. If that was interrupted, complete it:"
                f" holdfast app undo --restore-data -a {self.name} -n {self.namespace}",
            )

    async def forget(self) -> None:
        """Delete all releases, with the Jobs of their release commands."""
        await self.client.delete_collection("secrets", self.namespace, labels=self._selector)

    async def publish(
        self,
        draft_release: Drafter,
        *,
        timeout_s: float | None,
        report: Callable[[str], None] = lambda _: None,
        is_supervised: bool = True,
    ) -> Publication:
        """Make a release, once an earlier one has reached its last step or has been taken back.

        Unless `is_supervised`, this writes the objects itself, and records a release that has
        succeeded, unless it has a release command or hands a volume over. It does the same if the
        cluster is too old for releases. `report` gets a sentence about each wait.
        """
        for _ in range(ATTEMPTS_MAX):
            history = await self._await_turn(timeout_s, report)
            if not self.restores_data:
                await self.check_no_data_restore()
            draft = await draft_release(history)
            unfinished = planner.in_last_step(history)
            if not any(map(changes.is_material, draft.changes)):
                await self.write(draft.changes)
                return Publication(draft, unfinished)
            try:
                release = await self._store(draft, history, is_supervised=is_supervised)
            except ApiError as error:
                if error.reason is not Reason.ALREADY_EXISTS:
                    raise
            else:
                return Publication(draft, release)
        raise conflict("application", self.name, "other releases keep coming first")

    async def write(self, wanted: Sequence[ObjectChange], *, dry_run: bool = False) -> None:
        """Make changes from this client, in order. A Job that exists is replaced."""
        pending = [change for change in wanted if change.before != change.after]
        client = self._with_corrected_warnings(pending)
        for _ in range(ATTEMPTS_MAX):
            live = await lookups.get_existing(client, map(self._key, pending))
            writes: list[tuple[ObjectChange, Write]] = []
            for change in pending:
                current = live.get(self._key(change))
                if change.kind == "Job" and current is not None and change.after is not None:
                    if dry_run:
                        continue
                    with tolerating(Reason.NOT_FOUND):
                        await client.delete(change.resource, change.name, self.namespace)
                    current = None
                sides = change.before, change.after, current
                if write := objects.write_of(change.key, self.namespace, *sides):
                    writes.append((change, write))
            if not (pending := await self._send(client, writes, dry_run=dry_run)):
                return
        raise conflict(pending[0].resource, pending[0].name, "the object keeps changing")

    @property
    def _selector(self) -> str:
        return f"{records.APPLICATION}={self.application}"

    def _key(self, change: ObjectChange) -> BulkKey:
        return BulkKey(change.resource, self.namespace, change.name)

    def _with_corrected_warnings(self, pending: Sequence[ObjectChange]) -> Client:
        client = self.client.managed_by(self.client.manager)
        client.warned = self.client.warned
        written = (
            PendingObject(
                kinds.by_resource(change.resource),
                self.namespace,
                objects.message_of(change.after, self.namespace),
            )
            for change in pending
            if change.after is not None
        )
        correct_warnings(client, written)
        return client

    async def _send(
        self, client: Client, writes: Sequence[tuple[ObjectChange, Write]], *, dry_run: bool
    ) -> list[ObjectChange]:
        """Return the changes that lost a race with another writer."""
        raced = []
        for chunk in batching.split_batches(
            writes,
            lambda pair: self._key(pair[0]),
            lambda pair: pair[1].message.ByteSize() if pair[1].message is not None else 0,
        ):
            outcomes = await client.batch([write for _, write in chunk], dry_run=dry_run)
            for (change, write), outcome in zip(chunk, outcomes, strict=True):
                if outcome.error is None:
                    continue
                is_gone = outcome.error.reason is Reason.NOT_FOUND
                is_raced = outcome.error.reason in (Reason.CONFLICT, Reason.ALREADY_EXISTS)
                if not (is_raced or (is_gone and write.verb is not WriteVerb.CREATE)):
                    raise outcome.error
                raced.append(change)
        return raced

    async def _await_turn(
        self, timeout_s: float | None, report: Callable[[str], None]
    ) -> list[StoredRelease]:
        busy: StoredRelease | None = None
        try:
            # Even a client that waits for nothing lets the leader write the previous release.
            async with asyncio.timeout(timeout_s and max(timeout_s, 30)):
                while True:
                    history = await self.history()
                    found = await asyncio.to_thread(_first_busy, history)
                    if found is None:
                        return history
                    if busy is None and found.author is not None:
                        report(f"waiting for release {found.info.number} by {found.author.name}")
                    busy = found
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            number = f" {busy.info.number}" if busy else ""
            command = f"holdfast app releases -a {self.name} -n {self.namespace}"
            message = f"release{number} has not finished, so nothing was changed. See: {command}"
            raise ApiError(Reason.TIMEOUT, message) from None

    async def _store(
        self, draft: ReleaseDraft, history: Sequence[StoredRelease], *, is_supervised: bool
    ) -> StoredRelease | None:
        info, plan = await asyncio.to_thread(planner.plan_release, self.application, draft, history)
        planned = [change for step in plan.steps for change in step.changes]
        await self.write(planned, dry_run=True)
        secret = await asyncio.to_thread(
            records.to_secret, self.application, self.namespace, info, plan
        )
        has_command = len(plan.steps) > 1
        if is_supervised or has_command or handovers.find(planned):
            if not secret.data:
                limit = f"{records.STORED_BYTES_MAX >> 10} KiB after compression"
                raise ApiError(Reason.TOO_LARGE, f"the release's changes are larger than {limit}")
            tried = await self.client.create("secrets", secret, dry_run=True)
            if records.AUTHOR in tried.metadata.annotations:
                return records.read(await self.client.create("secrets", secret))
            if has_command:
                message = "a release command needs newer control nodes: upgrade the cluster"
                raise ApiError(Reason.BAD_REQUEST, message)
        # The record comes first, because its name keeps other clients out.
        records.set_state(secret, ReleaseState(ReleasePhase.SUCCEEDED))
        await self.client.create("secrets", secret)
        if draft.before_writes is not None:
            await draft.before_writes()
        await self.write(planned)
        return None


def _first_busy(history: Sequence[StoredRelease]) -> StoredRelease | None:
    return next(filter(planner.is_busy, history), None)


async def load_objects(
    client: Client, namespace: str, selector: str, wanted: Collection[str] = records.API_VERSIONS
) -> dict[ObjectName, UnknownObject]:
    """Return an application's own objects, without those that have only inherited its labels.

    `wanted` has their kinds.
    """
    resources = map(records.resource_of, wanted)
    listings = await asyncio.gather(
        *(client.list(each, namespace, labels=selector) for each in resources)
    )
    return {
        (kind, message.metadata.name): message
        for kind, listing in zip(wanted, listings, strict=True)
        for message in listing.objects
        if not message.metadata.ownerReferences
        and not ownership_labels.are_copied(records.resource_of(kind), message.metadata)
    }
