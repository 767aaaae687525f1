"""Takes back the writes of an atomic apply, newest first. `reversal` decides what is safe.

Namespaces and CRDs come last, and are deleted only if nothing is left in them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.bulk import batching, calls, lookups
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.cli.apply import reversal
from holdfast.cli.apply.reversal import IrreversibleError
from holdfast.cli.apply.safeguards import DataGuard
from holdfast.cli.apply.writes import ATTEMPTS_MAX, AppliedChange
from holdfast.cli.input import last_applied

if TYPE_CHECKING:
    from holdfast.api.client import Client

_CONTAINERS = ("namespaces", CRD_RESOURCE)
_DERIVED = ("events", "events.events.k8s.io", "endpoints")
"""The resources whose objects the cluster creates without giving them an owner."""
_IN_EVERY_NAMESPACE = (("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt"))


class ApplyUndo:
    """One attempt to take an apply back."""

    def __init__(self, client: Client, *, server_side: bool) -> None:
        self._client = client
        self._server_side = server_side
        self._guard = DataGuard(client)
        self.undone: list[AppliedChange] = []
        self.remaining: list[tuple[AppliedChange, str]] = []
        """The changes that were not taken back, each with the reason."""

    async def run(self, changes: Sequence[AppliedChange], parent: AppliedChange | None) -> None:
        """Take back `changes`, and then the write to the ApplySet's `parent` if nothing remains."""
        merged: dict[BulkKey, AppliedChange] = {}
        for change in changes:  # The manifests may name an object twice.
            merged[change.key] = change._replace(before=merged.get(change.key, change).before)
        written = [change for change in reversed(merged.values()) if _is_write(change)]
        await self._undo_all([c for c in written if c.key.resource not in _CONTAINERS])
        if parent is not None and _is_write(parent) and not self.remaining:
            await self._undo_all([parent])
        await self._undo_all([c for c in written if c.key.resource in _CONTAINERS])

    async def _undo_all(self, changes: Sequence[AppliedChange]) -> None:
        for chunk in batching.split_batches(changes, lambda change: change.key):
            results = await calls.gather_results(map(self._undo, chunk))
            for change, result in zip(chunk, results, strict=True):
                if result:
                    self.remaining.append((change, str(result)))
                else:
                    self.undone.append(change)

    async def _undo(self, change: AppliedChange) -> str:
        """Take one change back, and return "" or the reason why it stays. Raises ApiError."""
        for _ in range(2 * ATTEMPTS_MAX):
            live = (await lookups.get_existing(self._client, [change.key])).get(change.key)
            try:
                await (self._delete if change.before is None else self._restore)(change, live)
            except IrreversibleError as error:
                return str(error)
            except ApiError as error:
                if error.reason not in (Reason.CONFLICT, Reason.NOT_FOUND):
                    raise
            else:
                return ""
        return "it kept changing"

    async def _restore(self, change: AppliedChange, live: Any) -> None:
        if patch := reversal.reverse_patch(change, live):
            await self._patch(change.key, patch, live)
        # A patch owns the fields that it changes, so the next server-side apply would conflict.
        if self._server_side and (entries := reversal.former_managers(change, live)):
            await self._patch(change.key, {"metadata": {"managedFields": entries}})

    async def _patch(self, key: BulkKey, patch: reversal.Tree, expected: Any = None) -> None:
        if expected is not None:
            patch.setdefault("metadata", {})["resourceVersion"] = expected.metadata.resourceVersion
        body = last_applied.to_bytes(patch)
        await self._client.patch(key.resource, key.name, key.namespace, "merge", body)

    async def _delete(self, change: AppliedChange, live: Any) -> None:
        if live is None or live.metadata.uid != change.after.metadata.uid:
            return
        reversal.check_deletable(change, live)
        if reason := await self._guard.reason_to_keep(change.kind, live):
            raise IrreversibleError(reason)
        resource, namespace, name = change.key
        if resource in _CONTAINERS and (content := await self._first_content(change.key)):
            raise IrreversibleError(f"deleting it would delete {content}")
        await self._client.delete(
            resource,
            name,
            namespace,
            uid=live.metadata.uid,
            resource_version=live.metadata.resourceVersion,
        )

    async def _first_content(self, container: BulkKey) -> str:
        """Name an object that deleting a Namespace or CRD would destroy, or return ""."""
        resources, namespace = [container.name], ""
        if container.resource == "namespaces":
            served = await self._client.kinds()
            listable = (k.resource for k in served if k.namespaced and "delete" in k.verbs)
            resources, namespace = sorted({*listable} - {*_DERIVED}), container.name
        for resource in resources:
            for message in (await self._client.list(resource, namespace)).objects:
                metadata = message.metadata
                is_leaving = metadata.HasField("deletionTimestamp")
                is_derived = metadata.ownerReferences and namespace and resource != reversal.CLAIMS
                if not (
                    is_leaving or is_derived or (resource, metadata.name) in _IN_EVERY_NAMESPACE
                ):
                    return f"{resource}/{metadata.name}"
        return ""


def _is_write(change: AppliedChange) -> bool:
    return change.before is None or bool(
        change.before.metadata.resourceVersion != change.after.metadata.resourceVersion
    )
