"""Adapts each object of a renamed namespace, and says for the plan what it has changed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from functools import partial

from holdfast.api import kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import exclusions, rewriting
from holdfast.api.features.backups.restore.copies import egress, helm, isolation
from holdfast.api.features.backups.restore.copies.isolation import HeldBackError
from holdfast.api.features.backups.restore.copies.references import NamespaceRenamer
from holdfast.api.features.backups.restore.objects import (
    JsonObject,
    RestoreScope,
    group_kind,
    label,
    value_at,
)
from holdfast.api.features.federation import placements
from holdfast.api.objects import applysets, labels, network_policy, release_marks, stable_addresses
from holdfast.system.text import phrases

NAMED_MAX = 5
"""The most fields or objects that one sentence names."""


class NamespaceCopy:
    """The copy that `scope` makes of the namespace `original` among a backup's `objects`."""

    def __init__(
        self, original: str, scope: RestoreScope, objects: Mapping[BulkKey, JsonObject]
    ) -> None:
        own = {key: tree for key, tree in objects.items() if key.namespace == original}
        self._renamer = NamespaceRenamer(original, scope.namespaces[original], own)
        self._is_isolated = not scope.replaces_original
        self._is_closed = scope.closes_copies
        self._addresses = {
            address
            for key, tree in own.items()
            if key.resource == "services" and not exclusions.reason_to_skip(key, objects)
            for address in _addresses_of(tree)
        }
        # A custom kind without objects here may be cluster-scoped, and is treated as such.
        self._namespaced = {group_kind(tree): key.resource for key, tree in own.items()} | {
            (kind.group, kind.kind): kind.resource for kind in kinds.all_kinds() if kind.namespaced
        }

    def adapt(self, resource: str, tree: JsonObject) -> list[str]:
        """Change an object in place, and describe each change. Raises HeldBackError."""
        if resource == "secrets" and label(tree, release_marks.APPLICATION):
            raise HeldBackError("it records a release, whose changes are those of the original")
        if not helm.is_record(resource, tree):
            return self._adapt_object(resource, tree)
        try:
            release = helm.read_release(resource, tree)
            changes = self._adapt_release(release)
            helm.write_release(resource, tree, release)
        except helm.MALFORMED:
            raise HeldBackError("it is a Helm release that cannot be read") from None
        return changes

    def holds_back(self, resource: str, tree: JsonObject) -> bool:
        """Return whether `adapt` would reject an object."""
        try:
            self.adapt(resource, copy.deepcopy(tree))
        except HeldBackError:
            return True
        return False

    def _adapt_object(self, resource: str, tree: JsonObject, *, is_test: bool = False) -> list[str]:
        paths = self._renamer.rewrite(resource, tree)
        changes = [f"the original is no longer named in {_listed(paths)}"] if paths else []
        if self._is_isolated:
            changes += isolation.isolate(resource, tree, self._renamer.copy, self._addresses)
            changes += [] if is_test else isolation.suspend(resource, tree)
        if self._is_closed and resource == network_policy.RESOURCE:
            changes += egress.narrow(tree)
        return changes

    def _adapt_release(self, release: JsonObject) -> list[str]:
        if release["namespace"] != self._renamer.original:
            raise HeldBackError("it is the Helm release of another namespace")
        release["namespace"] = self._renamer.copy
        for path in (("config",), ("chart", "values"), ("info",)):
            self._renamer.rewrite_values(value_at(release, *path))
        dropped: list[str] = []
        adopt = partial(self._adopt, dropped)
        release["manifest"] = helm.filter_manifest(release.get("manifest", ""), adopt)
        for hook in release.pop("hooks", None) or ():
            # Like a Job, a hook can change what both share, such as an external database.
            if self._is_isolated and hook.get("events") != ["test"]:
                dropped.append(f"the hook {hook['name']}")
            elif manifest := helm.filter_manifest(hook["manifest"], partial(adopt, is_test=True)):
                release.setdefault("hooks", []).append(hook | {"manifest": manifest})
        text = "the Helm release manages only the copy"
        return [f"{text}, without {_listed(dropped)}" if dropped else text]

    def _adopt(self, dropped: list[str], tree: JsonObject, *, is_test: bool = False) -> bool:
        """Adapt an object of a Helm manifest, or add its name to `dropped` and return False."""
        resource, metadata = self._namespaced.get(group_kind(tree)), tree["metadata"]
        try:
            if not resource or metadata.get("namespace") not in (None, "", self._renamer.original):
                raise HeldBackError("it is outside the namespace")
            self._adapt_object(resource, tree, is_test=is_test)
        except HeldBackError:
            dropped.append(f"{tree['kind']} {metadata.get('name')}")
            return False
        if resource == "services":
            rewriting.drop_cluster_ips(tree)
            rewriting.drop_node_ports(tree)
        return True


def disown(tree: JsonObject) -> list[str]:
    """Release a renamed Namespace or claim from the tools that manage the original, and say so."""
    marks = {
        "labels": (
            *(applysets.PART_OF, placements.PLACED_FROM, placements.REVISION),
            "compose.holdfast.dev/project",
        ),
        "annotations": (
            labels.LAST_APPLIED,
            *("meta.helm.sh/release-name", "meta.helm.sh/release-namespace"),
        ),
    }
    metadata = tree["metadata"]
    removed = [name for part in marks for name in marks[part] if metadata[part].pop(name, None)]
    return [f"it loses {_listed(removed)}"] if removed else []


def _listed(names: list[str]) -> str:
    return phrases.join_first(names, NAMED_MAX)


def _addresses_of(service: JsonObject) -> list[str]:
    """Return a Service's stable addresses, or else its cluster IPs."""
    stable = value_at(service, "metadata", "annotations", stable_addresses.ALLOCATED_ANNOTATION)
    addresses: list[str] = stable.split(",") if stable else value_at(service, "spec", "clusterIPs")
    return addresses or []
