"""Kubernetes' ApplySets (KEP-3659), which record what an apply owns, so that it can prune.

Each member has a label with the set's ID. A parent Secret or ConfigMap lists the kinds and
namespaces in which members may exist. The lists are extended before the first member is written,
and shortened only after pruning has succeeded, so an interrupted apply loses no member.

A set names `kubectl` as its tooling, because kubectl rejects any other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api import kinds
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects import applysets, ownership_labels
from holdfast.cli.input import discovery

if TYPE_CHECKING:
    from holdfast.api.bulk import lookups
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind
    from holdfast.cli.input.manifests import ObjectManifest

ID = applysets.ID
TOOLING = "applyset.kubernetes.io/tooling"
GROUP_KINDS = "applyset.kubernetes.io/contains-group-kinds"
TOOL = "kubectl"
"""kubectl uses only sets with its own name, so this name lets both tools apply the same set."""
_PARENT_KINDS = {"secrets": "Secret", "configmaps": "ConfigMap"}

flag = click.option(
    "--applyset",
    default="",
    metavar="[configmap/]NAME",
    help="The ApplySet that the objects belong to, which is the scope of --prune. It is recorded"
    " in a Secret of this name, or in a ConfigMap.",
)
data_flag = click.option(
    "--prune-data",
    is_flag=True,
    help="Let --prune include objects that hold data, such as claims and snapshots.",
)


@dataclass(frozen=True, slots=True)
class ApplySet:
    """An ApplySet, identified by its parent object."""

    resource: str
    """Either "secrets" or "configmaps"."""
    name: str
    namespace: str

    @property
    def key(self) -> BulkKey:
        """The parent's key."""
        return BulkKey(self.resource, self.namespace, self.name)

    @property
    def id(self) -> str:
        """The value of the members' label."""
        return applysets.id_of(self.name, self.namespace, _PARENT_KINDS[self.resource])


class ApplySetScope(NamedTuple):
    """Where the members of a set may be."""

    group_kinds: frozenset[str] = frozenset()
    """Names such as "Deployment.apps" and "Service"."""
    namespaces: frozenset[str] = frozenset()

    def union(self, other: ApplySetScope) -> ApplySetScope:
        """Return the scope that covers both."""
        return ApplySetScope(
            self.group_kinds | other.group_kinds, self.namespaces | other.namespaces
        )


def preview_flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add --applyset and --prune to a command that shows what `apply` would do."""
    text = "Include the members of --applyset that are no longer in the files."
    return flag(click.option("--prune", is_flag=True, help=text)(data_flag(function)))


def for_preview(opts: dict[str, Any], namespace: str) -> ApplySet | None:
    """Return the set that `preview_flags` name. Raises click.UsageError."""
    if opts["prune"] and not opts["applyset"]:
        raise click.UsageError("--prune needs --applyset NAME")
    check_data_flag(opts)
    return parse(opts["applyset"], namespace)


def check_data_flag(opts: dict[str, Any]) -> None:
    """Raise click.UsageError if `data_flag` would have no effect."""
    if opts.get("prune_data") and not opts["prune"]:
        raise click.UsageError("--prune-data needs --prune")


def parse(text: str, namespace: str) -> ApplySet | None:
    """Return the set that --applyset names, or None for "". Raises click.UsageError."""
    if not text:
        return None
    word, _, name = text.rpartition("/")
    try:
        resource = kinds.by_word(word or "secrets").resource
    except ApiError:
        resource = ""
    if resource not in _PARENT_KINDS or not name:
        raise click.UsageError(f'--applyset must be NAME, secret/NAME or configmap/NAME: "{text}"')
    return ApplySet(resource, name, namespace)


def as_members(applyset: ApplySet, objects: Iterable[ObjectManifest]) -> list[ObjectManifest]:
    """Return copies of the manifests with the set's label. Raises ApiError."""
    labelled = []
    for manifest in objects:
        if manifest.key == applyset.key:
            raise _error(f"{manifest.source}: the parent of the ApplySet cannot be its member")
        if manifest.message.metadata.labels.get(applysets.PART_OF, applyset.id) != applyset.id:
            raise _error(f"{manifest.source}: the label {applysets.PART_OF} names another ApplySet")
        message = copy_of(manifest.message)
        message.metadata.labels[applysets.PART_OF] = applyset.id
        metadata = manifest.tree.get("metadata") or {}
        labels = (metadata.get("labels") or {}) | {applysets.PART_OF: applyset.id}
        tree = manifest.tree | {"metadata": metadata | {"labels": labels}}
        labelled.append(replace(manifest, message=message, tree=tree))
    return labelled


def check_membership(applyset: ApplySet, existing: lookups.ObjectsByKey) -> None:
    """Raise ApiError if one of the live objects belongs to another set."""
    for key, message in existing.items():
        if message.metadata.labels.get(applysets.PART_OF, applyset.id) != applyset.id:
            raise _error(
                f'{key.resource} "{key.name}" belongs to another ApplySet; to move it, remove its '
                f"label {applysets.PART_OF} first"
            )


def scope_of(objects: Sequence[ObjectManifest]) -> ApplySetScope:
    """Return the kinds and namespaces of the manifests."""
    return ApplySetScope(
        frozenset(_group_kind(manifest.kind) for manifest in objects),
        frozenset(manifest.namespace for manifest in objects if manifest.namespace),
    )


def recorded_scope(applyset: ApplySet, parent: Any) -> ApplySetScope:
    """Return the scope in a parent, which may be None. Raises ApiError if it is not this set's."""
    if parent is None:
        return ApplySetScope()
    annotations = parent.metadata.annotations
    subject = f'{_PARENT_KINDS[applyset.resource]} "{applyset.name}"'
    if TOOLING not in annotations or GROUP_KINDS not in annotations:
        raise _error(f"{subject} exists and is not the parent of an ApplySet: choose another name")
    if (tool := annotations[TOOLING].rsplit("/", 1)[0]) != TOOL:
        raise _error(f'{subject} is the parent of an ApplySet that "{tool}" manages')
    if parent.metadata.labels.get(ID) != applyset.id:
        raise _error(f"the label {ID} of {subject} must be {applyset.id}")
    return ApplySetScope(
        frozenset(filter(None, annotations[GROUP_KINDS].split(","))),
        frozenset(filter(None, annotations.get(applysets.NAMESPACES, "").split(","))),
    )


async def read_parent(client: Client, applyset: ApplySet) -> Any:
    """Return the parent object, or None."""
    from holdfast.api.bulk import lookups

    return (await lookups.get_existing(client, [applyset.key])).get(applyset.key)


async def write_parent(client: Client, applyset: ApplySet, scope: ApplySetScope) -> Any:
    """Create or update the parent so that it records `scope`, and return it."""
    from holdfast.cli.input import last_applied

    annotations = {
        TOOLING: f"{TOOL}/holdfast",
        GROUP_KINDS: ",".join(sorted(scope.group_kinds)),
        applysets.NAMESPACES: ",".join(sorted(scope.namespaces - {applyset.namespace})),
    }
    metadata = {"name": applyset.name, "labels": {ID: applyset.id}, "annotations": annotations}
    tree = {"apiVersion": "v1", "kind": _PARENT_KINDS[applyset.resource], "metadata": metadata}
    return await client.managed_by(f"{TOOL}-applyset").apply(
        applyset.resource,
        applyset.name,
        applyset.namespace,
        last_applied.to_bytes(tree),
        force=True,
    )


async def members(client: Client, applyset: ApplySet) -> list[tuple[Kind, Any]]:
    """Return the live members of a set. Raises ApiError if some cannot be listed."""
    scope = recorded_scope(applyset, await read_parent(client, applyset))
    known = {_group_kind(kind): kind for kind in kinds.all_kinds() if kind.built}
    if not scope.group_kinds <= known.keys():
        await discovery.load_custom_kinds(client)
        known |= {_group_kind(kind): kind for kind in reversed(discovery.known_custom_kinds())}
    if not scope.group_kinds <= known.keys():
        await client.list(CRD_RESOURCE, limit=1)  # It raises if a CRD may merely be hidden.
    live: list[tuple[Kind, Any]] = []
    # A kind that is not known has lost its CRD, and with it all of its objects.
    for kind in (known[name] for name in sorted(scope.group_kinds & known.keys())):
        for namespace in sorted(
            {applyset.namespace, *scope.namespaces} if kind.namespaced else {""}
        ):
            listing = await client.list(
                kind.resource, namespace, labels=f"{applysets.PART_OF}={applyset.id}"
            )
            live += [(kind, message) for message in listing.objects]
    return live


async def departed(
    client: Client, applyset: ApplySet, objects: Sequence[ObjectManifest]
) -> list[tuple[Kind, Any]]:
    """Return the members that are not among the manifests, for `safeguards.select_pruned`.

    A Namespace or CRD that the set still uses is not pruned, because that would delete members.
    Nor is an object to which a controller or `expose` has copied the label. Without manifests, the
    result is empty.
    """
    if not objects:
        return []
    kept = {manifest.key for manifest in objects}
    for key in (applyset.key, *kept):
        kept |= {BulkKey("namespaces", "", key.namespace), BulkKey(CRD_RESOURCE, "", key.resource)}
        if key.resource == "services":
            kept.add(key._replace(resource="endpoints"))
    return [
        (kind, message)
        for kind, message in await members(client, applyset)
        if key_of(kind, message) not in kept
        and not any(owner.controller for owner in message.metadata.ownerReferences)
        and not ownership_labels.are_copied(kind.resource, message.metadata)
    ]


def key_of(kind: Kind, message: Any) -> BulkKey:
    """Return the key of a live object."""
    return BulkKey(kind.resource, message.metadata.namespace, message.metadata.name)


def _group_kind(kind: Kind) -> str:
    return f"{kind.kind}.{kind.group}".rstrip(".")


def _error(message: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, message)
