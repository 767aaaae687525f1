"""Plans a restore: which objects to write, in which order, and what to leave alone.

`prepare` needs only the backup. `decide` adds what the cluster has, and what the caller may do.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from holdfast.api import kinds
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore import (
    applications,
    exclusions,
    met_dependencies,
    revisions,
    rewriting,
    settings,
)
from holdfast.api.features.backups.restore.copies import egress
from holdfast.api.features.backups.restore.copies.isolation import HeldBackError
from holdfast.api.features.backups.restore.copies.namespace import NamespaceCopy, disown
from holdfast.api.features.backups.restore.objects import (
    JOBS,
    NAMESPACES,
    POD_SPEC_PATHS,
    RESTORED_FROM,
    BackupContents,
    JsonObject,
    RestoreScope,
    annotation,
    describe,
    label,
    value_at,
)
from holdfast.api.features.backups.restore.storage import (
    ClaimData,
    StoragePlanner,
    is_being_restored,
)
from holdfast.api.features.gateway import site_ca
from holdfast.api.features.images import images
from holdfast.api.objects import dependencies, labels, network_policy, release_marks
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.objects.template_namespaces import TEMPLATES_FOR
from holdfast.api.rollout.status import REVISION

_RBAC = "rbac.authorization.k8s.io"
_ADMISSION = "admissionregistration.k8s.io"
_OTHER, _CUSTOM = "other built-in resources", "custom resources"
ORDER = (
    CRD_RESOURCE,
    NAMESPACES,
    claims.CLASSES,
    "serviceaccounts",
    "secrets",
    "configmaps",
    f"clusterroles.{_RBAC}",
    f"roles.{_RBAC}",
    "services",
    _OTHER,
    claims.VOLUMES,
    claims.CLAIMS,
    *POD_SPEC_PATHS,
    # An operator must find the Secrets and claims of a custom resource, or it would make new ones.
    _CUSTOM,
    *applications.RESOURCES,
    # These could reject or miscount the objects above, whose pods are not running yet.
    "resourcequotas",
    "apiservices.apiregistration.k8s.io",
    f"validatingadmissionpolicybindings.{_ADMISSION}",
    f"mutatingadmissionpolicybindings.{_ADMISSION}",
    f"validatingwebhookconfigurations.{_ADMISSION}",
    f"mutatingwebhookconfigurations.{_ADMISSION}",
)
"""The order in which resources are written."""
BEFORE_PODS = (network_policy.RESOURCE, claims.CLAIMS)
"""Without these, a pod would start unprotected, or a StatefulSet with an empty volume."""
_NEVER_REPLACED = (
    claims.CLAIMS,
    claims.VOLUMES,
    "pods",
    JOBS,
    backups.REPOSITORIES,
    backups.SCHEDULES,
    *applications.RESOURCES,
)


class RestoreAction(StrEnum):
    """What a restore does with one object."""

    CREATE = "create"
    REPLACE = "replace"
    RESTORED = "restored earlier"
    SAME = "unchanged"
    KEEP = "keep"
    """It exists and differs from the backup, and is not replaced."""
    FORBIDDEN = "not permitted"


WRITES = (RestoreAction.CREATE, RestoreAction.REPLACE)


@dataclass(frozen=True, slots=True)
class RestoreItem:
    """One object of a restore."""

    key: BulkKey
    """Its key in this cluster."""
    tree: JsonObject
    """The object to write."""
    saved: JsonObject
    """The object as it is in the backup."""
    note: str = ""
    """What the user should know before it is written."""
    data_bytes: int | None = None
    """For a claim that is filled from the backup, the size of its files."""
    action: RestoreAction = RestoreAction.CREATE
    existing: JsonObject | None = None
    """The object with this key in the cluster."""
    changes: tuple[str, ...] = ()
    """How an object under a new name was changed, so that it cannot act on its original."""
    history_of: BulkKey | None = None
    """The Deployment that needs the object only for `rollout undo`."""
    origin: str = ""
    """The backup that it comes from, if that is not the plan's."""
    replaces: JsonObject | None = None
    """The existing claim that must be deleted before this one is created."""


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """All that a restore would do."""

    backup: str
    items: Sequence[RestoreItem]
    """In the order of writing."""
    skipped: Mapping[tuple[str, str], int]
    """The number of objects that are left out, by reason and resource."""
    withheld: Sequence[tuple[str, str]]
    """The resource and namespace of the objects that the caller may not read."""
    held_back: Mapping[BulkKey, str] = field(default_factory=dict)
    """The objects that a copy does not get, by their keys in the backup, each with the reason."""
    node_labels: Mapping[str, str] = field(default_factory=dict)
    """The labels of the old cluster's nodes, as KEY=VALUE, each with a node that had it."""

    def with_action(self, *actions: RestoreAction) -> list[RestoreItem]:
        """Return the items that have one of these actions."""
        return [item for item in self.items if item.action in actions]


def may_use_claims(resource: str) -> bool:
    """Return whether objects of a resource can start pods, or have claims created."""
    return resource in POD_SPEC_PATHS or kinds.is_custom(resource)


def needing_pool(items: Sequence[RestoreItem]) -> list[BulkKey]:
    """Return the claims that cannot get their files unless the class `replicated` exists."""
    name = replicated.CLASS
    classed = [item for item in items if value_at(item.tree, "spec", "storageClassName") == name]
    has_class = any(item.key == (claims.CLASSES, "", name) for item in items)
    if has_class or any(item.key.resource == claims.VOLUMES for item in classed):
        return []  # The user's own class or static volumes have that name.
    return [
        item.key
        for item in classed
        if item.data_bytes is not None and not value_at(item.tree, "spec", "volumeName")
    ]


def prepare(
    contents: BackupContents, scope: RestoreScope, repository_urls: Iterable[str] = ()
) -> RestorePlan:
    """Return the plan for a cluster that has nothing but the repositories with these URLs or IDs.

    Raises ApiError if the scope is not in the backup.
    """
    _check_scope(contents, scope)
    objects = contents.objects
    renamed = {
        name: NamespaceCopy(name, scope, objects)
        for name, new_name in scope.namespaces.items()
        if name != new_name
    }
    storage = StoragePlanner(_without_held_pods(contents, renamed), scope)
    running = revisions.running_revisions(objects)
    copies = exclusions.named_copies(objects).union(*(item.copies for item in running.values()))
    repositories = exclusions.known_repositories(objects, repository_urls)
    copied_history = applications.history_of_copy(objects) if renamed else ()
    items, skipped, held_back = [], Counter[tuple[str, str]](), {}
    for key in _select(contents, scope):
        reason = "" if key in copies or scope.claim else exclusions.reason_to_skip(key, objects)
        if key.resource == claims.VOLUMES and not reason and not storage.restores_volume(key):
            reason = exclusions.GENERATED
        if key in repositories:
            reason = exclusions.KNOWN_REPOSITORY
        if reason:
            skipped[reason, key.resource] += 1
            continue
        wanted, rollback_note, _ = running.get(key, (objects[key], "", ()))
        tree, note = rewriting.rewrite(key, wanted, contents.origin_of(key), scope)
        note = "; ".join(filter(None, (rollback_note, note)))
        met_dependencies.record(key, tree, objects)
        applications.complete(key, tree, objects)
        data_bytes = None
        if key.resource == claims.VOLUMES:
            note = storage.complete_volume(key, tree)
        elif key.resource == claims.CLAIMS:
            note = storage.complete_claim(key, tree)
            if storage.data_of(key) is ClaimData.BACKUP:
                data_bytes = contents.volume_bytes[key]
        item = RestoreItem(scope.target_of(key), tree, objects[key], note, data_bytes)
        item = replace(item, origin=contents.origins.get(key, ""))
        try:
            namespace = None if scope.claim else renamed.get(key.namespace)
            items.append(item if key in copied_history else _as_copy(item, key, namespace))
        except HeldBackError as error:
            held_back[key] = str(error)
    for name in renamed:
        items = _with_egress_policy(items, scope.namespaces[name], scope, contents.name)
    if not (scope.claim or scope.only):
        items += _migration_requests(items, contents.name)
    items.sort(key=_position)
    _check_only(contents, scope, items)
    withheld = () if scope.claim or scope.only else contents.withheld
    node_labels = {} if scope.namespaces or scope.only else settings.node_labels(objects)
    return RestorePlan(contents.name, items, skipped, withheld, held_back, node_labels)


def with_history(plan: RestorePlan, contents: BackupContents, scope: RestoreScope) -> RestorePlan:
    """Add the previous revisions of the Deployments that keep their namespaces."""
    items, skipped = {item.key: item for item in plan.items}, Counter(plan.skipped)
    for workload, trees in revisions.previous_revisions(contents.objects).items():
        if scope.only or workload not in items or scope.target_of(workload) != workload:
            continue
        for key in [key for key in trees if key not in items]:
            tree, _ = rewriting.rewrite(key, trees[key], contents.origin_of(key), scope)
            if number := annotation(trees[key], REVISION):
                tree["metadata"]["annotations"][REVISION] = number
            items[key] = RestoreItem(
                key,
                tree,
                contents.objects[key],
                history_of=workload,
                origin=contents.origins.get(key, ""),
            )
            skipped[exclusions.GENERATED, key.resource] -= 1
    return replace(plan, items=sorted(items.values(), key=_position), skipped=+skipped)


def decide(
    plan: RestorePlan,
    scope: RestoreScope,
    existing: Mapping[BulkKey, JsonObject],
    forbidden: Container[tuple[str, str]],
) -> RestorePlan:
    """Return the plan for a cluster that has the `existing` objects.

    `forbidden` holds the resources and namespaces in which the caller may not create objects.
    Raises ApiError if the restore must not start.
    """
    items = []
    is_copy = any(name != new_name for name, new_name in scope.namespaces.items())
    for item in plan.items:
        if (owner := item.history_of) and (owner in existing or owner[:2] in forbidden):
            continue  # A Deployment that exists has its own history.
        current = existing.get(item.key)
        is_shared = is_copy and item.key.resource == CRD_RESOURCE
        overwrite = scope.overwrite and not is_shared and not item.history_of
        action = _action(item, current, item.origin or plan.backup, overwrite=overwrite)
        if (
            scope.replaces_data
            and current is not None
            and _has_data_to_replace(item, current, action)
        ):
            items.append(replace(item, replaces=current))
            continue
        chosen = replace(item, action=action, existing=current)
        # The CRDs that come with a namespace serve the other namespaces too.
        if not (scope.namespaces and item.key.resource == CRD_RESOURCE):
            chosen = with_settings(chosen)
        if chosen.action in WRITES and (item.key.resource, item.key.namespace) in forbidden:
            chosen = replace(chosen, action=RestoreAction.FORBIDDEN)
        if value_at(current, "metadata", "deletionTimestamp"):
            message = f"{describe(item.key)} is being deleted: restore when it is gone"
            raise ApiError(Reason.CONFLICT, message)
        if item.key.resource == NAMESPACES and current is not None:
            _check_template_namespace(item, current)
        items.append(chosen)
    decided = replace(plan, items=_with_histories(items))
    denied = decided.with_action(RestoreAction.FORBIDDEN)
    essential = [item for item in denied if item.key.resource in BEFORE_PODS]
    if essential or (denied and not decided.with_action(*WRITES, RestoreAction.RESTORED)):
        message = f"you may not create {describe((essential or denied)[0].key)}"
        raise ApiError(Reason.FORBIDDEN, message)
    if scope.claim and (kept := decided.with_action(RestoreAction.KEEP)):
        message = (
            f"{describe(kept[0].key)} exists, so nothing was restored: add --replace-data to"
            " replace its data, or --to-claim NAME to restore beside it"
        )
        raise ApiError(Reason.ALREADY_EXISTS, message)
    return decided


def with_settings(item: RestoreItem) -> RestoreItem:
    """Return a decided item, changed so that a built-in object gets the backup's settings."""
    if item.action is not RestoreAction.KEEP or item.existing is None:
        return item
    merged = settings.merge(item.key, item.tree, item.saved, item.existing)
    if merged is None or _is_same(item, item.existing):
        return item
    existing = None if item.key.resource in settings.PLACEHOLDERS else item.existing
    tree, note = merged
    return replace(item, action=RestoreAction.REPLACE, tree=tree, note=note, existing=existing)


def displaced_claims(plan: RestorePlan) -> list[BulkKey]:
    """Return the claims whose data is not restored, because new claims have taken their names."""
    return [
        item.key
        for item in plan.with_action(RestoreAction.KEEP)
        if item.data_bytes is not None
        and item.existing is not None
        and item.existing["metadata"].get("uid") != item.saved["metadata"].get("uid")
        and not annotation(item.existing, RESTORED_FROM)
        and not _has_volume_of(item.existing, item.saved)
    ]


def _has_volume_of(claim: JsonObject, saved: JsonObject) -> bool:
    """Return whether a claim has adopted the volume of the saved one, whose data is newer."""
    volume = value_at(saved, "spec", "volumeName")
    return bool(volume) and value_at(claim, "spec", "volumeName") == volume


def unrestored_claims(plan: RestorePlan) -> list[RestoreItem]:
    """Return the existing claims that keep their data, although the backup has files for them."""
    return [item for item in plan.with_action(RestoreAction.KEEP) if item.data_bytes is not None]


def _has_data_to_replace(item: RestoreItem, current: JsonObject, action: RestoreAction) -> bool:
    """Return whether the backup has files for an existing claim that is not getting them now."""
    is_filling = action is RestoreAction.RESTORED and is_being_restored(current)
    is_deleted = bool(value_at(current, "metadata", "deletionTimestamp"))
    return item.data_bytes is not None and (is_deleted or not is_filling)


def _as_copy(item: RestoreItem, source: BulkKey, namespace: NamespaceCopy | None) -> RestoreItem:
    """Separate an item from its original, if it has another key. Raises HeldBackError."""
    if item.key == source:
        return item
    if source.resource == applications.APPLICATIONS:  # Its releases decide what its spec is.
        return item
    if source.resource == release_marks.RELEASES:
        raise HeldBackError("an undo to it would write the objects of the original")
    changes = namespace.adapt(source.resource, item.tree) if namespace else disown(item.tree)
    if source.resource == images.RESOURCE:
        item.tree["metadata"]["annotations"][images.SOURCE_NAMESPACE] = source.namespace
    is_suspended = source.resource == JOBS and item.tree["spec"].get("suspend")
    return replace(item, changes=tuple(changes), note="" if is_suspended else item.note)


def _with_egress_policy(
    items: list[RestoreItem], namespace: str, scope: RestoreScope, backup: str
) -> list[RestoreItem]:
    """Add the policy that closes the copy in a namespace, if that can have pods."""
    key = BulkKey(network_policy.RESOURCE, namespace, scope.copied_pods.policy)
    items = [item for item in items if item.key != key]  # The original may be a copy itself.
    resources = (item.key.resource for item in items if item.key.namespace == namespace)
    if not scope.closes_copies or not any(map(may_use_claims, resources)):
        return items
    policy = egress.closing_policy(scope.copied_pods)
    tree, _ = rewriting.rewrite(key, policy, backup, RestoreScope())
    return [*items, RestoreItem(key, tree, policy, changes=(egress.CLOSED,))]


def _migration_requests(items: Sequence[RestoreItem], backup: str) -> list[RestoreItem]:
    requests, saved = [], applications.migration_request()
    for namespace in applications.unmigrated_namespaces((item.key, item.tree) for item in items):
        key = BulkKey("secrets", namespace, saved["metadata"]["name"])
        tree, _ = rewriting.rewrite(key, saved, backup, RestoreScope())
        requests.append(RestoreItem(key, tree, saved, applications.REQUEST_NOTE))
    return requests


def _with_histories(items: Sequence[RestoreItem]) -> list[RestoreItem]:
    """Return decided items in which each Application has one history, its own or the backup's.

    If the restore overwrites the objects of one that exists, its history goes on with the release
    that has made them. A namespace into which nothing is restored needs no migration.
    """
    restoring = (*WRITES, RestoreAction.RESTORED)
    existing = {
        item.key: item.existing
        for item in items
        if item.key.resource == applications.APPLICATIONS and item.action not in restoring
    }
    history = {item.key: item for item in items if applications.is_history(item.key, item.tree)}
    unwanted = {
        key
        for key, item in history.items()
        if item.action in WRITES and applications.application_key(key, item.tree) in existing
    }
    replaced = [item for item in items if item.action is RestoreAction.REPLACE]
    added = []
    current = applications.current_releases({key: item.tree for key, item in history.items()})
    for key, releases in current.items():
        own = (item.tree for item in replaced if item.key.namespace == key.namespace)
        if not (live := existing.get(key)) or not any(applications.is_of(live, t) for t in own):
            continue
        last = value_at(live, "status", "lastRelease") or 0
        for number, item in enumerate(map(history.__getitem__, releases), last + 1):
            tree = applications.renumbered(item.tree, key.name, number)
            new_key = item.key._replace(name=tree["metadata"]["name"])
            added.append(RestoreItem(new_key, tree, {"metadata": {}}, origin=item.origin))
            unwanted -= applications.record_keys(item.key, tree)
    requests = {item.key for item in items if applications.is_migration_request(item.key)}
    active = {i.key.namespace for i in items if i.action in restoring and i.key not in requests}
    unwanted.update(key for key in requests if key.namespace not in active)
    kept = [item for item in items if item.key not in unwanted]
    return sorted([*kept, *added], key=_position) if added else kept


def _without_held_pods(
    contents: BackupContents, renamed: Mapping[str, NamespaceCopy]
) -> BackupContents:
    """Return the contents without the pods that a copy never gets, so that no claim awaits them."""
    objects = {
        key: tree
        for key, tree in contents.objects.items()
        if key.resource != "pods"
        or key.namespace not in renamed
        or not renamed[key.namespace].holds_back("pods", tree)
    }
    return replace(contents, objects=objects)


def _check_template_namespace(item: RestoreItem, current: JsonObject) -> None:
    """Raise ApiError if templates would run here, or objects would be placed elsewhere."""
    if label(item.tree, TEMPLATES_FOR) != label(current, TEMPLATES_FOR):
        message = (
            f'the label {TEMPLATES_FOR} of the namespace "{item.key.name}" differs from'
            " the backup's, and cannot be changed: restore under another name"
        )
        raise ApiError(Reason.CONFLICT, message)


def _check_scope(contents: BackupContents, scope: RestoreScope) -> None:
    backup = f'the backup "{contents.name}"'
    for resource, namespace in contents.withheld:
        if resource == claims.CLAIMS:
            message = f'you may not read the claims of the namespace "{namespace}" in {backup}'
            raise ApiError(Reason.FORBIDDEN, message)
    present = {
        key.name if key.resource == NAMESPACES else key.namespace for key in contents.objects
    }
    for namespace in scope.namespaces:
        if namespace not in present:
            message = f'{backup} has no namespace "{namespace}" that you may read'
            raise ApiError(Reason.NOT_FOUND, message)
        if scope.claim:
            key = BulkKey(claims.CLAIMS, namespace, scope.claim[0])
            if key not in contents.objects or key not in contents.volume_bytes:
                message = f"{backup} holds no data of the claim {namespace}/{key.name}"
                raise ApiError(Reason.NOT_FOUND, message)


def _check_only(
    contents: BackupContents, scope: RestoreScope, items: Sequence[RestoreItem]
) -> None:
    """Raise ApiError if an object of `scope.only` is missing, or if all its resources are."""
    present = {(item.key.resource, name) for item in items for name in (item.key.name, "")}
    absent = [wanted for wanted in scope.only if wanted not in present]
    for resource, name in absent:
        if any(resource == hidden for hidden, _ in contents.withheld):
            message = f'you may not read the {resource} in the backup "{contents.name}"'
            raise ApiError(Reason.FORBIDDEN, message)
        if name or len(absent) == len(scope.only):
            wanted = f"{resource}/{name}" if name else resource
            message = f'the backup "{contents.name}" has no {wanted} that can be restored'
            raise ApiError(Reason.NOT_FOUND, message)


def _select(contents: BackupContents, scope: RestoreScope) -> list[BulkKey]:
    """Return the objects in the scope, with their volumes, CRDs and teams' schedules."""
    if not scope.namespaces and not scope.only:
        return list(contents.objects)
    if scope.claim:
        return [BulkKey(claims.CLAIMS, name, scope.claim[0]) for name in scope.namespaces]
    selected = [
        key for key in contents.objects if not scope.namespaces or key.namespace in scope.namespaces
    ]
    needed = {BulkKey(NAMESPACES, "", name) for name in scope.namespaces}
    teams = {name for name, new_name in scope.namespaces.items() if name == new_name}
    needed.update(
        key
        for key, tree in contents.objects.items()
        if key.resource == backups.SCHEDULES and label(tree, backups.TEAM_LABEL) in teams
    )
    if only := set(scope.only):
        selected = [k for k in selected if only & {(k.resource, k.name), (k.resource, "")}]
        needed = set()
    for key in selected:
        needed.add(BulkKey(CRD_RESOURCE, "", key.resource))
        if key.resource == claims.CLAIMS:
            volume = value_at(contents.objects[key], "spec", "volumeName") or ""
            needed.add(BulkKey(claims.VOLUMES, "", volume))
    return [*selected, *(key for key in needed.difference(selected) if key in contents.objects)]


def _position(item: RestoreItem) -> tuple[int, BulkKey]:
    resource = item.key.resource
    if applications.is_migration_request(item.key):  # The migration must find all the objects.
        resource = release_marks.RELEASES
    elif resource not in ORDER:
        resource = _CUSTOM if kinds.is_custom(resource) else _OTHER
    return ORDER.index(resource), item.key


def _action(
    item: RestoreItem, current: JsonObject | None, backup: str, *, overwrite: bool
) -> RestoreAction:
    if current is None:
        return RestoreAction.CREATE
    if exclusions.is_default_account(item.key, current):
        return RestoreAction.REPLACE
    is_same = item.key.resource != claims.CLAIMS and _is_same(item, current)
    may_replace = overwrite or (item.key.resource == NAMESPACES and _is_blank_namespace(current))
    if item.key == ("secrets", site_ca.NAMESPACE, site_ca.NAME):  # A rotation may have retired it.
        may_replace = may_replace and current["metadata"]["uid"] != item.saved["metadata"].get(
            "uid"
        )
    if may_replace and not is_same and item.key.resource not in _NEVER_REPLACED:
        return RestoreAction.REPLACE
    source = annotation(item.tree, restores.SOURCE_CLAIM)
    has_other_data = annotation(current, restores.SOURCE_CLAIM) != source
    if annotation(current, RESTORED_FROM) == backup and not has_other_data:
        return RestoreAction.RESTORED
    return RestoreAction.SAME if is_same else RestoreAction.KEEP


def _is_blank_namespace(namespace: JsonObject) -> bool:
    """Return whether a Namespace has no settings that its replacement could overwrite."""
    meta = namespace["metadata"]
    return not meta.get("annotations") and len(meta.get("labels", ())) <= 1  # the name's label


def _is_same(item: RestoreItem, current: JsonObject) -> bool:
    """Return whether the existing object is as the restore would make it."""
    normalized, _ = rewriting.rewrite(item.key, current, "", RestoreScope())
    return _content(item.key, normalized) == _content(item.key, item.tree)


def _content(key: BulkKey, tree: JsonObject) -> JsonObject:
    content = copy.deepcopy(tree)
    rewriting.discard(content, "apiVersion", "kind", "status")
    rewriting.discard(
        content["metadata"]["annotations"],
        RESTORED_FROM,
        labels.LAST_APPLIED,
        dependencies.MET_EARLIER,
    )
    if key.resource == "services":
        rewriting.drop_cluster_ips(content)
        rewriting.drop_node_ports(content)
    return content
