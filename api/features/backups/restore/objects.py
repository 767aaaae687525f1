"""The plain data that a restore works on: the objects of a backup, and the part to restore.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from holdfast.api.bulk.batching import BulkKey

RESTORED_FROM = "holdfast.dev/restored-from"
"""The annotation of every restored object: the name of the backup. A second run resumes by it."""
NAMESPACES = "namespaces"
JOBS = "jobs.batch"
_TEMPLATE_SPEC = ("spec", "template", "spec")
POD_SPEC_PATHS = {
    "pods": ("spec",),
    "replicationcontrollers": _TEMPLATE_SPEC,
    "replicasets.apps": _TEMPLATE_SPEC,
    "statefulsets.apps": _TEMPLATE_SPEC,
    "daemonsets.apps": _TEMPLATE_SPEC,
    "deployments.apps": _TEMPLATE_SPEC,
    JOBS: _TEMPLATE_SPEC,
    "cronjobs.batch": ("spec", "jobTemplate", *_TEMPLATE_SPEC),
}
"""The workload resources in the order of their restore, each with the path of its pod spec."""

JsonObject = dict[str, Any]


@dataclass(frozen=True, slots=True)
class BackupContents:
    """What the caller has read of one backup, or has combined from several."""

    name: str
    objects: Mapping[BulkKey, JsonObject]
    volume_bytes: Mapping[BulkKey, int]
    """The size of the saved files, for each claim whose data the backup holds."""
    withheld: tuple[tuple[str, str], ...] = ()
    """The resource and namespace of the objects that the caller may not read."""
    origins: Mapping[BulkKey, str] = field(default_factory=dict)
    """The objects that come from another backup than `name`, each with that backup's name."""

    def origin_of(self, key: BulkKey) -> str:
        """Return the name of the backup that an object, or a claim's files, come from."""
        return self.origins.get(key, self.name)


class CopiedPods(NamedTuple):
    """The pods of a copy. By default, they are all pods of its namespace."""

    policy: str = "holdfast-copy"
    """The name of the NetworkPolicy that limits their egress."""
    labels: Mapping[str, str] | None = None
    """The labels that tell them from the namespace's other pods."""


@dataclass(frozen=True, slots=True)
class RestoreScope:
    """The part of a backup to restore, and what to change on the way."""

    namespaces: Mapping[str, str] = field(default_factory=dict)
    """The namespaces to restore, each with its new name. If empty, everything is restored."""
    claim: tuple[str, str] | None = None
    """The only claim to restore, and its new name. `namespaces` then has one entry."""
    storage_classes: Mapping[str, str] = field(default_factory=dict)
    """The storage classes to replace, each with its replacement."""
    overwrite: bool = False
    """Whether to replace the existing objects that differ. Claims are never replaced."""
    reuse_volumes: bool = False
    """Whether claims get their old CSI, NFS or static volumes back, with the data now on them."""
    replaces_original: bool = False
    """Whether a renamed namespace takes over the hosts, ports and work of its original."""
    only: tuple[tuple[str, str], ...] = ()
    """If any, the resources and names of the only objects to restore. The name "" means all."""
    allows_egress: bool = False
    """Whether a copy's pods may connect to anything, such as the original's outside services."""
    copied_pods: CopiedPods = field(default_factory=CopiedPods)
    """The pods that otherwise reach only their namespace and DNS."""
    replaces_data: bool = False
    """Whether an existing claim is deleted, and created again with the files of the backup."""

    @property
    def closes_copies(self) -> bool:
        """Whether the pods of a renamed namespace may reach only that namespace and DNS."""
        return not (self.replaces_original or self.allows_egress)

    def target_of(self, key: BulkKey) -> BulkKey:
        """Return the key under which an object of the backup is restored."""
        if key.resource == NAMESPACES:
            return key._replace(name=self.namespaces.get(key.name, key.name))
        namespace = self.namespaces.get(key.namespace, key.namespace)
        return BulkKey(key.resource, namespace, self.claim[1] if self.claim else key.name)


def value_at(tree: Any, *path: str) -> Any:
    """Return the value at a path of field names, or None."""
    for name in path:
        tree = tree.get(name) if isinstance(tree, dict) else None
    return tree


def annotation(tree: JsonObject, key: str) -> str:
    """Return an object's annotation, or ""."""
    return value_at(tree, "metadata", "annotations", key) or ""


def label(tree: JsonObject, key: str) -> str:
    """Return an object's label, or ""."""
    return value_at(tree, "metadata", "labels", key) or ""


def group_kind(tree: JsonObject) -> tuple[str, str]:
    """Return an object's API group and kind."""
    return tree.get("apiVersion", "").rpartition("/")[0], tree.get("kind", "")


def owners(tree: JsonObject) -> list[JsonObject]:
    """Return an object's owner references."""
    return value_at(tree, "metadata", "ownerReferences") or []


def is_server_side_applied(tree: JsonObject) -> bool:
    """Return whether a server-side apply owns fields of an object."""
    entries = value_at(tree, "metadata", "managedFields") or ()
    return any(e.get("operation") == "Apply" and not e.get("subresource") for e in entries)


def is_finished_job(tree: JsonObject, outcomes: tuple[str, ...] = ("Complete", "Failed")) -> bool:
    """Return whether a Job has ended with one of these conditions."""
    return any(
        condition.get("type") in outcomes and condition.get("status") == "True"
        for condition in value_at(tree, "status", "conditions") or ()
    )


def describe(key: BulkKey) -> str:
    """Return an object's name for messages, such as "deployments.apps shop/web"."""
    return f"{key.resource} {key.namespace}/{key.name}".replace(" /", " ")
