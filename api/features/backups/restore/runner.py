"""Carries out a restore plan: writes the objects, and then links them to their owners.

Every step can be repeated, so a run that was interrupted is completed by planning and running
again. If a claim cannot be created, its namespace gets no workload, which would start without data.
"""

from __future__ import annotations

import asyncio
import copy
import itertools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.bulk import batching, calls, object_watch
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restore import exclusions, rewriting
from holdfast.api.features.backups.restore.objects import (
    JOBS,
    RESTORED_FROM,
    JsonObject,
    annotation,
    is_finished_job,
    is_server_side_applied,
    owners,
    value_at,
)
from holdfast.api.features.backups.restore.plan import (
    BEFORE_PODS,
    WRITES,
    RestoreAction,
    RestoreItem,
    RestorePlan,
    may_use_claims,
)
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.client import Client
    from holdfast.api.messages import ApiObject

CONFLICTS_MAX = 20
"""How often an update is tried while others change the object, as they do to bind a new claim."""
CONFLICT_PAUSE_S = 0.05
"""How much the pause before the next attempt grows with each conflict."""
SUSPENSION_WAIT_S = 60.0
"""How long the Job controller may take to notice a new, suspended Job."""
_CLUSTER_ERRORS = (Reason.UNAUTHORIZED, Reason.NOT_LEADER, Reason.UNAVAILABLE)
"""The errors that end the run if a whole batch gets them."""


@dataclass(slots=True)
class RestoreOutcome:
    """What a run has done."""

    written: list[BulkKey] = field(default_factory=list)
    failures: dict[BulkKey, str] = field(default_factory=dict)
    notes: dict[BulkKey, str] = field(default_factory=dict)
    """The ways in which written objects differ from the plan."""


class RestoreRunner:
    """Runs one plan. `on_progress` receives the number of objects that are written so far."""

    def __init__(
        self, client: Client, plan: RestorePlan, on_progress: Callable[[int], None] = lambda _: None
    ) -> None:
        self._client = client
        self._plan = plan
        self._on_progress = on_progress
        self._outcome = RestoreOutcome()
        self._blocked_namespaces: set[str] = set()
        self._new_uids = {
            item.saved["metadata"].get("uid"): item.existing["metadata"]["uid"]
            for item in plan.items
            if item.existing is not None
        }

    async def run(self) -> RestoreOutcome:
        """Write the plan's objects. Raises ApiError if the control plane is lost."""
        outcome, writes = self._outcome, self._plan.with_action(*WRITES)
        for resource, group in itertools.groupby(writes, lambda item: item.key.resource):
            items = list(group)
            await self._for_each(items, self._write)
            await object_watch.wait_until_established(
                self._client, (item.key for item in items if item.key not in outcome.failures)
            )
            if resource in BEFORE_PODS:
                failed = (item.key for item in items if item.key in outcome.failures)
                self._blocked_namespaces.update(key.namespace for key in failed)
        restored = self._plan.with_action(*WRITES, RestoreAction.RESTORED)
        restored = [item for item in restored if item.key not in outcome.failures]
        await self._for_each([item for item in restored if owners(item.saved)], self._link_owners)
        applied = [item for item in restored if _needs_managers(item)]
        await self._for_each(applied, self._restore_managers)
        jobs = [item for item in restored if item.key.resource == JOBS]
        await self._for_each([job for job in jobs if is_finished_job(job.saved)], self._finish_job)
        return outcome

    async def _for_each(
        self, items: Sequence[RestoreItem], step: Callable[[RestoreItem], Awaitable[None]]
    ) -> None:
        for batch in batching.split_batches(items, lambda item: item.key):
            results = await calls.gather_results(map(step, batch))
            errors = [result for result in results if isinstance(result, ApiError)]
            if len(errors) == len(batch) and errors[0].reason in _CLUSTER_ERRORS:
                raise errors[0]
            for item, result in zip(batch, results, strict=True):
                if isinstance(result, ApiError):
                    self._outcome.failures[item.key] = result.message
            self._on_progress(len(self._outcome.written))

    async def _write(self, item: RestoreItem) -> None:
        if item.key.namespace in self._blocked_namespaces and may_use_claims(item.key.resource):
            raise ApiError(
                Reason.CONFLICT, "held back until all claims and policies of its namespace exist"
            )
        stored = await (self._create(item) if item.existing is None else self._replace(item))
        self._new_uids[item.saved["metadata"].get("uid")] = stored.metadata.uid
        self._outcome.written.append(item.key)

    async def _create(self, item: RestoreItem) -> Any:
        key, tree = item.key, item.tree
        while True:
            try:
                return await self._client.create(key.resource, _decode(key, tree), key.namespace)
            except ApiError as error:
                if error.reason is Reason.ALREADY_EXISTS:
                    return await self._resolve_race(item, error)
                relaxed, note = _without_rejected_addresses(key, tree, error)
                if relaxed == tree:
                    raise
                tree, self._outcome.notes[key] = relaxed, note

    async def _resolve_race(self, item: RestoreItem, error: ApiError) -> Any:
        """Handle an object that has appeared since the plan was made."""
        stored = await self._get(item.key)
        tree = codec.to_json(stored)
        if exclusions.is_default_account(item.key, tree):
            return await self._replace(item)
        if annotation(tree, RESTORED_FROM) == (item.origin or self._plan.backup):
            return stored
        raise error

    async def _replace(self, item: RestoreItem) -> Any:
        tree = item.tree
        if item.key.resource == "services":  # An existing Service keeps its addresses.
            tree = copy.deepcopy(tree)
            rewriting.drop_cluster_ips(tree)
            rewriting.drop_node_ports(tree)

        def replacement(stored: ApiObject) -> Any:
            message = _decode(item.key, tree)
            message.metadata.resourceVersion = stored.metadata.resourceVersion
            message.metadata.finalizers.extend(stored.metadata.finalizers)
            message.metadata.ownerReferences.extend(stored.metadata.ownerReferences)
            return message

        return await self._update(item.key, replacement)

    async def _link_owners(self, item: RestoreItem) -> None:
        """Add the references to those owners that are here, with their new UIDs."""
        references = [
            {**owner, "uid": self._new_uids[owner["uid"]]}
            for owner in owners(item.saved)
            if owner["uid"] in self._new_uids
        ]

        def with_owners(stored: ApiObject) -> Any:
            present = stored.metadata.ownerReferences
            missing = [
                reference
                for reference in references
                if not any(
                    owner.uid == reference["uid"]
                    or (owner.controller and reference.get("controller"))
                    for owner in present
                )
            ]
            for reference in missing:
                present.add(**reference)
            return stored if missing else None

        if references:
            await self._update(item.key, with_owners)

    async def _restore_managers(self, item: RestoreItem) -> None:
        """Give the fields back to their managers, whose next server-side apply would conflict."""
        entries = _decode(item.key, {"metadata": item.saved["metadata"]}).metadata.managedFields

        def with_managers(stored: ApiObject) -> Any:
            del stored.metadata.managedFields[:]
            stored.metadata.managedFields.extend(e for e in entries if e.subresource != "status")
            return stored

        try:
            await self._update(item.key, with_managers)
        except ApiError as error:
            if error.reason is not Reason.FORBIDDEN:
                raise
            self._outcome.notes[item.key] = (
                "its next server-side apply needs --force-conflicts, because you may not update it"
            )

    async def _finish_job(self, item: RestoreItem) -> None:
        """Give a finished Job its status back, if the caller may write that.

        The Job stays suspended, so it never runs, whether or not this succeeds.
        """

        def with_status(stored: Job) -> Any:
            if is_finished_job(codec.to_json(stored)) or not stored.spec.suspend:
                return None
            stored.status.CopyFrom(_decode(item.key, item.saved).status)
            return stored

        try:
            if not value_at(item.tree, "spec", "managedBy"):
                await self._wait_for_job_controller(item.key)
            await self._update(item.key, with_status, "status")
        except ApiError as error:
            if error.reason is Reason.FORBIDDEN:
                self._outcome.notes[item.key] = (
                    "it had finished, but is only suspended, because you may not write its status"
                )
            elif error.reason is not Reason.NOT_FOUND:  # Its time to live may be over.
                raise

    async def _wait_for_job_controller(self, key: BulkKey) -> None:
        """Wait for the Job's first status, which would otherwise overwrite the restored one."""
        try:
            async with concurrency.timeout(SUSPENSION_WAIT_S):
                async for _, job in object_watch.watch_objects(self._client, [key]):
                    if job is None or job.status.conditions or not job.spec.suspend:
                        return
        except TimeoutError:
            raise ApiError(Reason.TIMEOUT, "the Job controller has not seen it yet") from None

    async def _get(self, key: BulkKey) -> Any:
        return await self._client.get(key.resource, key.name, key.namespace)

    async def _update(
        self, key: BulkKey, change: Callable[[Any], Any], subresource: str = ""
    ) -> Any:
        """Write what `change` returns for the stored object, unless that is None."""
        for attempt in itertools.count(1):
            stored = await self._get(key)
            if (changed := change(stored)) is None:
                break
            try:
                return await self._client.update(key.resource, changed, subresource=subresource)
            except ApiError as error:
                if error.reason is not Reason.CONFLICT or attempt == CONFLICTS_MAX:
                    raise
            await asyncio.sleep(attempt * CONFLICT_PAUSE_S)
        return stored


def _needs_managers(item: RestoreItem) -> bool:
    is_done = item.action not in WRITES and is_server_side_applied(item.existing or {})
    return is_server_side_applied(item.saved) and not is_done


def _decode(key: BulkKey, tree: JsonObject) -> Any:
    message, causes = codec.from_json(kinds.message_of(key.resource), tree)
    if causes:
        raise ApiError(Reason.BAD_REQUEST, f"this release cannot read it: {causes[0]}")
    return message


def _without_rejected_addresses(
    key: BulkKey, tree: JsonObject, error: ApiError
) -> tuple[JsonObject, str]:
    """Return a Service without the addresses or node ports that `error` rejects, and a note."""
    fields = " ".join(cause.field for cause in error.causes) if key.resource == "services" else ""
    relaxed = copy.deepcopy(tree)
    if "clusterIP" in fields or "ipFamilies" in fields:
        rewriting.drop_cluster_ips(relaxed)
        return relaxed, "it has a new cluster IP, because the old one is not available"
    if "nodeport" in fields.lower():
        rewriting.drop_node_ports(relaxed)
    return relaxed, "it has new node ports, because the old ones are not available"
