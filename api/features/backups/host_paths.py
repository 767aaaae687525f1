"""Decides whether a volume that is not a claim may hold data that its owner expects in a backup.

Backups save only claims. A writable directory of a node or of an NFS server therefore makes a
backup incomplete, unless it belongs to the system or its owner has excluded it. Such directories
are not saved, because a restore could not know on which machine to put them, and a node would read
and write paths that a namespace chose. An `emptyDir` causes no warning, because most charts have
one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from operator import attrgetter
from typing import TYPE_CHECKING

from holdfast.api.objects import application_labels

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupOmission
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import UnknownObject

EXCLUDED_PATHS = "holdfast.dev/backup-excluded-paths"
"""On a namespace, a workload or its pod template: the paths, separated by commas, in and below
which there is nothing to save."""
POD_TEMPLATES = {
    "deployments.apps": "spec.template",
    "statefulsets.apps": "spec.template",
    "daemonsets.apps": "spec.template",
    "cronjobs.batch": "spec.jobTemplate.spec.template",
    "jobs.batch": "spec.template",
    "pods": "",
}
"""Where each resource has its pods' metadata and spec. Owners come before what they own."""
SYSTEM_NAMESPACE = "kube-system"
_SYSTEM_PATH = re.compile(
    r"/|/tmp|/var/tmp|.*\.sock(et)?|/(?!run/media/)("
    r"boot|dev|proc|run|sys|var/run|var/log|(usr/)?lib/modules|usr/share/zoneinfo|(etc|opt)/cni"
    r"|etc/(hosts|localtime|machine-id|os-release|resolv\.conf|ssl/certs|timezone)"
    r"|var/lib/(cni|docker/containers|kubelet|rook)"
    r")(/.*)?"
)
_SPECIAL_TYPES = ("Socket", "CharDevice", "BlockDevice")
_UNCLASSIFIED = re.compile(r'the (?:nfs|hostPath) volume "[^"]*"(?: \((.*)\))?')
"""The description of a path in the manifests that have no reasons."""


class OmissionReason(StrEnum):
    """Why data is not in a backup. Only `UNSAVED` makes the backup incomplete."""

    UNSAVED = "Unsaved"
    EXCLUDED = "Excluded"
    READ_ONLY = "ReadOnly"
    SYSTEM = "System"
    TEMPORARY = "Temporary"
    UNUSED = "Unused"


def template_of(resource: str, message: UnknownObject) -> core.PodTemplateSpec | core.Pod:
    """Return the part of an object of `POD_TEMPLATES` that has its pods' metadata and spec."""
    path = POD_TEMPLATES[resource]
    template: core.PodTemplateSpec | core.Pod = attrgetter(path)(message) if path else message
    return template


def path_of(volume: core.Volume) -> str:
    """Return the path of a hostPath or nfs volume, or ""."""
    path = volume.volumeSource.hostPath.path or volume.volumeSource.nfs.path
    return path and posixpath.normpath(path)


def excluded_paths(annotations: Mapping[str, str]) -> list[str]:
    """Return the paths that the annotation `EXCLUDED_PATHS` lists."""
    listed = (text.strip() for text in annotations.get(EXCLUDED_PATHS, "").split(","))
    return [posixpath.normpath(path) for path in listed if path]


def classify(
    resource: str, message: UnknownObject, volume: core.Volume, excluded: Sequence[str]
) -> OmissionReason:
    """Return why a volume is left out. `excluded` has the paths that the namespace excludes."""
    from holdfast.api.objects.storage import writable

    if not (path := path_of(volume)):
        return OmissionReason.TEMPORARY
    template, source = template_of(resource, message), volume.volumeSource
    if writable.is_read_only(template.spec, volume):
        return OmissionReason.READ_ONLY
    is_special = source.hostPath.type in _SPECIAL_TYPES or _SYSTEM_PATH.fullmatch(path)
    if source.HasField("hostPath") and (is_special or _is_add_on(resource, message)):
        return OmissionReason.SYSTEM
    own = (excluded_paths(item.metadata.annotations) for item in (message, template))
    if any(f"{path}/".startswith(f"{top.rstrip('/')}/") for top in sum(own, [*excluded])):
        return OmissionReason.EXCLUDED
    return OmissionReason.UNUSED if _has_finished(resource, message) else OmissionReason.UNSAVED


def unsaved_paths(resource: str, message: UnknownObject, excluded: Sequence[str]) -> Iterator[str]:
    """Yield the paths of an object of `POD_TEMPLATES` that make a backup incomplete."""
    for volume in template_of(resource, message).spec.volumes:
        if classify(resource, message, volume, excluded) is OmissionReason.UNSAVED:
            yield path_of(volume)


def is_unsaved(omission: BackupOmission) -> bool:
    """Return whether an entry of `status.omitted` makes its backup incomplete.

    Releases before 0.5.0 recorded no reason, so their paths count unless they are the system's.
    """
    if omission.reason:
        return omission.reason == OmissionReason.UNSAVED
    found = _UNCLASSIFIED.fullmatch(omission.data)
    is_add_on = omission.namespace == SYSTEM_NAMESPACE or omission.kind == "DaemonSet"
    return bool(found and not is_add_on and not _SYSTEM_PATH.fullmatch(found[1] or ""))


def _is_add_on(resource: str, message: UnknownObject) -> bool:
    """Return whether a workload serves the nodes, so that its host paths hold their state."""
    meta, template = message.metadata, template_of(resource, message)
    is_daemon = resource == "daemonsets.apps" or any(
        owner.kind == "DaemonSet" for owner in meta.ownerReferences
    )
    return (
        meta.namespace == SYSTEM_NAMESPACE
        or template.spec.priorityClassName in ("system-cluster-critical", "system-node-critical")
        or (is_daemon and application_labels.SERVICE_LABEL not in template.metadata.labels)
    )


def _has_finished(resource: str, message: UnknownObject) -> bool:
    if resource == "jobs.batch":
        ended = (item for item in message.status.conditions if item.type in ("Complete", "Failed"))
        return any(item.status == "True" for item in ended)
    return resource == "pods" and message.status.phase in ("Succeeded", "Failed")
