"""Matches a Deployment's ReplicaSets to its templates, and maintains their revision numbers.

The new ReplicaSet is the one whose template equals the Deployment's, apart from the hash label.
Revisions and sizes are kept in Kubernetes' own annotations, so `rollout history` and `rollout undo`
work with both `holdfast` and kubectl.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api import codec, kinds
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import (
    configuration,
    dependencies,
    last_good,
    owners,
    release_marks,
    rollouts,
    templates,
)
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.values import names
from holdfast.control.controllers import docker_replicas

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.deployment.sizes import DesiredScale

RESOURCE = "deployments.apps"
REVISION = "deployment.kubernetes.io/revision"
HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAXIMUM = "deployment.kubernetes.io/max-replicas"
OWN = (
    *(LAST_APPLIED, REVISION, HISTORY, DESIRED, MAXIMUM, last_good.RECORD),
    *(rollouts.ACTION, rollouts.CANARY_TRAFFIC, rollouts.RECORD, dependencies.STATUS),
    *(release_marks.DESCRIBED, *docker_replicas.DEPLOYMENT_ANNOTATIONS),
)
"""The annotations that are not copied from a Deployment to its ReplicaSet."""
HISTORY_CHARACTERS_MAX = 2000


def find_new_set(deployment: apps.Deployment, sets: Sequence[CacheEntry]) -> CacheEntry | None:
    """Return the ReplicaSet of the current template, or the oldest if there are several."""
    wanted = _encode_without_hash(deployment.spec.template)
    for entry in sorted(sets, key=creation_order):
        if _encode_without_hash(entry.message.spec.template) == wanted:
            return entry
    return None


def creation_order(entry: CacheEntry) -> tuple[int, str]:
    """Return a sort key that orders by creation time and then by name."""
    return (entry.message.metadata.creationTimestamp.seconds, entry.key.name)


def revision_of(message: apps.ReplicaSet | apps.Deployment) -> int:
    """Return the object's revision, or 0 if it has none."""
    return number(message, REVISION)


def number(message: apps.ReplicaSet | apps.Deployment, annotation: str) -> int:
    """Return an annotation as an integer, or 0 if it is missing or not a number."""
    text = message.metadata.annotations.get(annotation, "")
    return int(text) if text.isascii() and text.isdigit() else 0


def next_revision(old_sets: Iterable[CacheEntry]) -> int:
    """Return the revision for the new ReplicaSet, which is one above all the old ones."""
    return 1 + max((revision_of(old.message) for old in old_sets), default=0)


def name_of(deployment: apps.Deployment) -> str:
    """Return the name of the current template's ReplicaSet, truncated to fit if necessary."""
    suffix = f"-{_hash(deployment)}"
    return deployment.metadata.name[: names.SUBDOMAIN_BYTES_MAX - len(suffix)] + suffix


def build(
    deployment: apps.Deployment, replicas: int, desired: DesiredScale, number: int
) -> apps.ReplicaSet:
    """Return a new ReplicaSet for the current template, with the revision `number`."""
    digest = _hash(deployment)
    replica_set = apps.ReplicaSet()
    replica_set.metadata.name = name_of(deployment)
    replica_set.metadata.namespace = deployment.metadata.namespace
    replica_set.spec.replicas = replicas
    replica_set.spec.minReadySeconds = deployment.spec.minReadySeconds
    replica_set.spec.selector.CopyFrom(deployment.spec.selector)
    replica_set.spec.selector.matchLabels[templates.HASH_LABEL] = digest
    replica_set.spec.template.CopyFrom(deployment.spec.template)
    replica_set.spec.template.metadata.labels[templates.HASH_LABEL] = digest
    replica_set.metadata.labels.update(dict(replica_set.spec.template.metadata.labels))
    kind = kinds.by_resource(RESOURCE)
    replica_set.metadata.ownerReferences.append(owners.controller_reference(kind, deployment))
    annotate(replica_set, deployment, desired, number)
    return replica_set


def annotate(
    replica_set: apps.ReplicaSet, deployment: apps.Deployment, desired: DesiredScale, number: int
) -> None:
    """Write the Deployment's annotations, size and revision into a ReplicaSet, in place.

    `number` is the revision. If the ReplicaSet had an older one (after a rollback), that is added
    to its history.
    """
    annotations = replica_set.metadata.annotations
    for key, value in configuration.revision_annotations(deployment).items():
        if key not in OWN:
            annotations[key] = value
    before = revision_of(replica_set)
    if before < number:
        if before:
            history = annotations.get(HISTORY, "")
            new_history = f"{history},{before}" if history else str(before)
            annotations[HISTORY] = new_history[-HISTORY_CHARACTERS_MAX:].lstrip(",")
        annotations[REVISION] = str(number)
    annotate_size(replica_set, desired)


def annotate_size(replica_set: apps.ReplicaSet, desired: DesiredScale) -> None:
    """Record in annotations the Deployment size for which the ReplicaSet was sized.

    The ReplicaSet is modified in place, and its `spec.replicas` is not changed.
    """
    replica_set.metadata.annotations[DESIRED] = str(desired.replicas)
    replica_set.metadata.annotations[MAXIMUM] = str(desired.pods_max)


def beyond_history_limit(
    deployment: apps.Deployment, old_sets: Sequence[CacheEntry]
) -> list[CacheEntry]:
    """Return the idle old ReplicaSets beyond `revisionHistoryLimit`, lowest revision first."""
    idle = [old for old in old_sets if _is_idle(old.message)]
    excess = len(idle) - deployment.spec.revisionHistoryLimit
    ordered = sorted(idle, key=lambda old: (revision_of(old.message), creation_order(old)))
    return ordered[: max(0, excess)]


def _is_idle(message: apps.ReplicaSet) -> bool:
    return not (
        message.spec.replicas
        or message.status.replicas
        or message.metadata.HasField("deletionTimestamp")
        or message.metadata.generation > message.status.observedGeneration
    )


def _hash(deployment: apps.Deployment) -> str:
    template = copy_of(deployment.spec.template)
    codec.normalize(template)
    return templates.hash(template, deployment.status.collisionCount)


def _encode_without_hash(template: core.PodTemplateSpec) -> bytes:
    """Return the template's deterministic encoding without the hash label."""
    stripped = copy_of(template)
    stripped.metadata.labels.pop(templates.HASH_LABEL, None)
    codec.normalize(stripped)
    return stripped.SerializeToString(deterministic=True)
