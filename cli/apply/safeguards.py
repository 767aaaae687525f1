"""Finds the objects that an undo or a prune must not delete (I14).

An object stays if it holds data, or if its deletion would cascade to one that does. A prune also
keeps what the revisions of the remaining workloads need, so that each can be rolled back to,
and the variables of applications.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api import codec, kinds
from holdfast.api.bulk import claim_users
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind, held_data
from holdfast.api.objects.application_labels import holds_variables
from holdfast.api.objects.pods import sources
from holdfast.cli.apply.applyset import key_of
from holdfast.cli.input import discovery
from holdfast.cli.output.printer import full_name

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import ControllerRevision, ReplicaSet
    from holdfast.api.client import Client
    from holdfast.api.messages import UnknownObject
    from holdfast.cli.input.manifests import ObjectManifest

LiveObject = tuple[Kind, Any]
_CLAIMS = "persistentvolumeclaims"
_REVISIONS = ("replicasets.apps", "controllerrevisions.apps")


class PruneSelection(NamedTuple):
    """What becomes of the objects that are no longer in the files."""

    pruned: list[LiveObject]
    kept: list[tuple[Kind, Any, str]]
    """The objects that stay, each with the reason."""

    def report_kept(self) -> None:
        """Name each object that stays on standard error."""
        for kind, message, reason in self.kept:
            name = full_name(kind, message.metadata.name)
            click.echo(f"{name} is not pruned: {reason}", err=True)


class DataGuard:
    """Says which deletions would destroy data. It lists each kind once, so use it for one step."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._lock = asyncio.Lock()
        self._kinds: dict[str, Kind] = {}
        self._listings: dict[tuple[str, str], Sequence[Any] | None] = {}

    async def reason_to_keep(self, kind: Kind, message: Any) -> str:
        """Return which data deleting an object would destroy, or "". Raises ApiError."""
        if reason := held_data.reason(kind, message):
            return reason
        async with self._lock:
            self._kinds = self._kinds or await self._kinds_with_data()
            for holder in self._kinds.values():
                if reason := await self._cascade(kind, message, holder):
                    return reason
        return ""

    async def _cascade(self, kind: Kind, message: Any, holder: Kind) -> str:
        """Name an object of the kind `holder` that has data and would go with `message`."""
        metadata = message.metadata
        if kind.resource == "pods" or (kind.namespaced and not holder.namespaced):
            return ""  # The claims that a pod owns are ephemeral.
        is_namespace = kind.resource == "namespaces" and holder.namespaced
        defined = metadata.name if kind.resource == CRD_RESOURCE else ""
        contains_all = is_namespace or defined == holder.resource
        place = holder.resource, metadata.name if is_namespace else metadata.namespace
        if place not in self._listings:
            self._listings[place] = await _list_if_permitted(self._client, *place)
        if contains_all and self._listings[place] is None:
            return f"you may not list its {holder.plural}, which may hold data"
        for item in self._listings[place] or ():
            if item.metadata.HasField("deletionTimestamp") or not held_data.reason(holder, item):
                continue
            if contains_all or any(
                owner.uid == metadata.uid or (defined and owner.kind == message.spec.names.kind)
                for owner in item.metadata.ownerReferences
            ):
                name = full_name(holder, item.metadata.name)
                return f"deleting it would delete {name}, which may hold data"
        return ""

    async def _kinds_with_data(self) -> dict[str, Kind]:
        await discovery.load_custom_kinds(self._client)
        known = (*kinds.all_kinds(), *discovery.known_custom_kinds())
        return {kind.resource: kind for kind in known if kind.held_data}


async def select_pruned(
    client: Client,
    departed: Sequence[LiveObject],
    applied: Sequence[ObjectManifest],
    *,
    with_data: bool,
) -> PruneSelection:
    """Decide which of the departed objects to delete, once the manifests are `applied`.

    `with_data` is --prune-data.
    """
    guard = DataGuard(client)
    reasons = {}
    if not with_data:
        reasons = {
            message.metadata.uid: f"{reason} (--prune-data deletes it)"
            for kind, message in departed
            if (
                reason := await guard.reason_to_keep(kind, message)
                or await _variables_in(client, kind, message)
            )
        }
    leaving = {message.metadata.uid for _, message in departed} - reasons.keys()
    needed: dict[BulkKey, str] = {}
    for namespace in sorted({message.metadata.namespace for _, message in departed}):
        for resource in _REVISIONS:
            for revision in await _list_if_permitted(client, resource, namespace) or ():
                for owner in revision.metadata.ownerReferences:
                    if owner.uid not in leaving:
                        text = f"a revision of {owner.kind.lower()}/{owner.name} needs it"
                        needed |= dict.fromkeys(_needs(revision), text)
    selection, mounted = PruneSelection([], []), await _mounted(client, departed, applied, leaving)
    for kind, message in departed:
        need = (mounted if with_data and kind.held_data else needed).get(key_of(kind, message))
        if why := reasons.get(message.metadata.uid) or need:
            selection.kept.append((kind, message, why))
        else:
            selection.pruned.append((kind, message))
    return selection


async def _variables_in(client: Client, kind: Kind, message: UnknownObject) -> str:
    """Say whether an object is or contains the Secret with an application's variables."""
    secrets: Sequence[UnknownObject] = [message] if kind.resource == "secrets" else ()
    if kind.resource == "namespaces":
        secrets = await _list_if_permitted(client, "secrets", message.metadata.name) or ()
    found = any(holds_variables(each.metadata.name, each.metadata.labels) for each in secrets)
    return "it holds an application's variables" if found else ""


async def _mounted(
    client: Client,
    departed: Sequence[LiveObject],
    applied: Sequence[ObjectManifest],
    leaving: Collection[str],
) -> dict[BulkKey, str]:
    """Return the claims that the remaining workloads mount, each with a sentence that names one.

    A preview has not written the manifests, so they stand for their live objects.
    """
    described = {
        each.key: claim_users.user_of(each.kind.resource, each.message) for each in applied
    }
    users = {key: user for key, user in described.items() if user}
    claims = (message for kind, message in departed if kind.resource == _CLAIMS)
    for namespace in {claim.metadata.namespace for claim in claims}:
        for user in await claim_users.find(client, namespace):
            key = BulkKey(user.resource, namespace, user.metadata.name)
            is_generated = user.resource in ("pods", "jobs.batch") and user.metadata.ownerReferences
            if not (is_generated or key in described or user.metadata.uid in leaving):
                users[key] = user
    return {
        BulkKey(
            _CLAIMS, key.namespace, claim
        ): f"{kinds.by_resource(key.resource).singular}/{key.name} mounts it"
        for key, user in users.items()
        for claim in user.claims
    }


def _needs(revision: ReplicaSet | ControllerRevision) -> list[BulkKey]:
    """Return the objects that the pods of a revision name, including the optional ones."""
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.objects import references
    from holdfast.api.rollout import history

    try:
        pod, _ = codec.from_json(Pod, {"spec": history.pod_template(revision)["spec"]})
    except (ValueError, LookupError, TypeError, AttributeError):
        return []  # An operator's ControllerRevision can hold anything.
    named = [
        *references.dependencies("pods", pod),
        *(
            references.ObjectDependency(use.resource, use.name)
            for use in sources.source_uses(pod.spec)
        ),
        *(
            references.ObjectDependency(sources.SECRETS, item.name)
            for item in pod.spec.imagePullSecrets
        ),
    ]
    namespace = revision.metadata.namespace
    return [BulkKey(item.resource, item.namespace(namespace), item.name) for item in named]


async def _list_if_permitted(client: Client, resource: str, namespace: str) -> Sequence[Any] | None:
    try:
        return (await client.list(resource, namespace)).objects
    except ApiError as error:
        if error.reason is Reason.NOT_FOUND:  # Its CRD is not installed.
            return ()
        if error.reason is Reason.FORBIDDEN:
            return None
        raise
