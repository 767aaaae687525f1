"""What a restore does with Applications and their releases. It never starts a release.

Both keep their status, which the API server takes as a sign that they are history. A backup from
before Applications has none, so the restore asks the leader to migrate what it has written.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator, Mapping

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore.objects import (
    JsonObject,
    annotation,
    label,
    owners,
    value_at,
)
from holdfast.api.objects import old_releases, release_marks
from holdfast.api.objects.application_labels import SITES, application_in
from holdfast.api.objects.release_marks import RELEASES

APPLICATIONS = "applications.holdfast.dev"
RESOURCES = (APPLICATIONS, RELEASES)
"""In the order of writing, which is after the objects that they describe."""
REQUEST_NOTE = "it lets the cluster make Applications of the restored sites and projects"
_VALUES_TYPE = "holdfast.dev/release-values"

_Objects = Mapping[BulkKey, JsonObject]


def has_happened(key: BulkKey, objects: _Objects) -> bool:
    """Return whether an object is a request that no release has begun, or of a release command.

    Such a command must not run on restored data.
    """
    tree = objects[key]
    if key.resource == RELEASES:
        return not _number(tree)
    if key.resource == "secrets" and tree.get("type") in (_VALUES_TYPE, old_releases.REQUEST_TYPE):
        return True
    return any(
        owner["kind"] == "ApplicationRelease"
        or objects.get(BulkKey("secrets", key.namespace, owner["name"]), {}).get("type")
        == old_releases.TYPE
        for owner in owners(tree)
        if owner["kind"] in ("ApplicationRelease", "Secret")
    )


def complete(key: BulkKey, tree: JsonObject, objects: _Objects) -> None:
    """Give an object to create what it needs of its saved state, in place."""
    status = objects[key].get("status", {})
    if key.resource == APPLICATIONS:  # Without a phase, its spec would be a request.
        kept = {name: status[name] for name in ("copiedFrom", "deployed") if name in status}
        tree["status"] = kept | {"lastPhase": status.get("lastPhase", "Unchanged")}
    elif key.resource == RELEASES:
        tree["status"] = _status_of(objects[key])
    elif _is_before_rollout(
        objects.get(BulkKey(RELEASES, key.namespace, annotation(tree, release_marks.RELEASE)), {})
    ):
        # What it has prepared, such as a newer database, counts as an edit and so stays.
        tree["metadata"]["annotations"].pop(release_marks.DESCRIBED, None)


def _is_before_rollout(release: JsonObject) -> bool:
    """Return whether a release had yet to replace an earlier one, as during its own backup."""
    status = release.get("status", {})
    is_early = status.get("step", 0) < len(status.get("steps", ())) - 1
    return bool(status.get("phase") == "Releasing" and status.get("fallback") and is_early)


def _status_of(release: JsonObject) -> JsonObject:
    """The API server ends an unfinished release. This decides whether it stays in effect."""
    status: JsonObject = copy.deepcopy(release.get("status", {}))
    if _is_before_rollout(release):
        status |= {"failedStep": status.get("step", 0), "rollbackStep": len(status["steps"])}
        status["steps"].append({"purpose": "Rollout", "cause": "the namespace was restored"})
    return status


def is_history(key: BulkKey, tree: JsonObject) -> bool:
    """Return whether an object is a release, or a Secret of one."""
    is_marked = key.resource == "secrets" and label(tree, release_marks.APPLICATION)
    return key.resource == RELEASES or bool(is_marked)


def application_key(key: BulkKey, tree: JsonObject) -> BulkKey:
    """Return the Application of an object for which `is_history` holds."""
    return BulkKey(APPLICATIONS, key.namespace, label(tree, release_marks.APPLICATION))


def current_releases(objects: _Objects) -> dict[BulkKey, list[BulkKey]]:
    """Return each Application's newest release, after the one to which that was rolled back."""
    histories: dict[BulkKey, dict[int, BulkKey]] = {}
    for key, tree in objects.items():
        if key.resource == RELEASES and _number(tree):
            histories.setdefault(application_key(key, tree), {})[_number(tree)] = key
    found = {}
    for application, history in histories.items():
        status = _status_of(objects[history[max(history)]])
        numbers = (status.get("fallback") if status.get("rollbackStep") else None, max(history))
        found[application] = [history[number] for number in numbers if number in history]
    return found


def history_of_copy(objects: _Objects) -> set[BulkKey]:
    """Return the history that a renamed namespace gets: the current releases, and their records.

    An undo would write the objects of an earlier release, which name the original (I14).
    """
    releases = {key for keys in current_releases(objects).values() for key in keys}
    return releases.union(*(record_keys(key, objects[key]) for key in releases))


def record_keys(key: BulkKey, release: JsonObject) -> set[BulkKey]:
    """Return the Secrets that have a release's record."""
    names = release["status"].get("recordSecrets", ())
    return {BulkKey("secrets", key.namespace, name) for name in names}


def is_of(application: JsonObject, tree: JsonObject) -> bool:
    """Return whether an object has the labels of an Application."""
    owner = application_in(value_at(tree, "metadata", "labels") or {})
    is_site = value_at(application, "spec", "layout") == "Site"
    return owner is not None and (owner[0] == SITES, owner[1]) == (
        is_site,
        application["spec"]["name"],
    )


def renumbered(release: JsonObject, application: str, number: int) -> JsonObject:
    """Return one of the `current_releases` as a later release of an Application that exists."""
    tree = copy.deepcopy(release)
    tree["metadata"]["name"] = f"{application}-restore-{number}"
    tree["spec"]["summary"] = f"restore of release {_number(release)}"
    tree["status"] |= {"number": number, "fallback": number - 1}
    tree["status"].pop("backup", None)
    return tree


def unmigrated_namespaces(restored: Iterable[tuple[BulkKey, JsonObject]]) -> Iterator[str]:
    """Yield the namespaces that get objects of sites or projects from before Applications."""
    old, new = set(), set()
    for key, tree in restored:
        is_member = application_in(value_at(tree, "metadata", "labels") or {}) is not None
        if key.resource == APPLICATIONS or annotation(tree, release_marks.DESCRIBED):
            new.add(key.namespace)
        elif is_member or (key.resource, tree.get("type")) == ("secrets", old_releases.TYPE):
            old.add(key.namespace)
    yield from sorted(old - new - {""})


def migration_request() -> JsonObject:
    """Return the Secret that asks for the migration of its namespace. The leader deletes it."""
    metadata = {"name": old_releases.REQUEST}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": old_releases.REQUEST_TYPE,
    }


def is_migration_request(key: BulkKey) -> bool:
    """Return whether a key is that of a `migration_request`."""
    return (key.resource, key.name) == ("secrets", old_releases.REQUEST)


def _number(release: JsonObject) -> int:
    return value_at(release, "status", "number") or 0
