"""The `describe` output for PersistentVolumes, PersistentVolumeClaims and StorageClasses.

The layout is kubectl's. `found` is the object to describe.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe import parts, pods
from holdfast.api.describe.layout import DescribeBlock, Fields, Value, key_value_lines
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds import cells
from holdfast.api.kinds.columns import storage as columns


def describe_volume(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a PersistentVolume with its claim, node affinity and source."""
    spec = found.spec
    return [
        *parts.metadata_fields(found),
        ("Finalizers", f"[{' '.join(found.metadata.finalizers)}]"),
        ("StorageClass", columns.class_of(found)),
        ("Status", _status(found, now)),
        ("Claim", columns.claim_of(found)),
        ("Reclaim Policy", spec.persistentVolumeReclaimPolicy),
        ("Access Modes", columns.modes(spec.accessModes)),
        ("VolumeMode", spec.volumeMode),
        ("Capacity", columns.size(found)),
        ("Node Affinity", _affinity(spec.nodeAffinity.required.nodeSelectorTerms)),
        ("Message", found.status.message),
        ("Source", DescribeBlock(pods.describe_volume_source(spec.persistentVolumeSource))),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_claim(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a PersistentVolumeClaim with its volume and the pods that use it."""
    return [
        *parts.name_fields(found),
        ("StorageClass", columns.class_of(found)),
        ("Status", _status(found, now)),
        ("Volume", found.spec.volumeName),
        *parts.labels_and_annotations(found),
        ("Finalizers", f"[{' '.join(found.metadata.finalizers)}]"),
        ("Capacity", columns.claim_capacity(found)),
        ("Access Modes", columns.modes(found.status.accessModes)),
        ("VolumeMode", found.spec.volumeMode),
        ("Used By", [pod.metadata.name for pod in related.pods]),
        ("Conditions", parts.conditions_table(found.status.conditions)),
        ("Events", parts.events_table(related.events, now)),
    ]


def storage_class(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a StorageClass with its provisioner and parameters."""
    return [
        *parts.name_fields(found),
        ("IsDefaultClass", "Yes" if columns.is_default(found) else "No"),
        *parts.labels_and_annotations(found),
        ("Provisioner", found.provisioner),
        ("Parameters", key_value_lines(found.parameters.items())),
        ("AllowVolumeExpansion", parts.format_bool(found.allowVolumeExpansion)),
        ("MountOptions", [*found.mountOptions]),
        ("ReclaimPolicy", found.reclaimPolicy),
        ("VolumeBindingMode", found.volumeBindingMode),
        ("AllowedTopologies", _topologies(found.allowedTopologies)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _status(resource: Any, now: float) -> str:
    if not resource.metadata.HasField("deletionTimestamp"):
        return str(resource.status.phase)
    return f"Terminating (lasts {cells.age(resource.metadata.deletionTimestamp, now)})"


def _affinity(terms: Any) -> Value:
    """Describe node selector terms, of which a node must match at least one."""
    if not terms:
        return ""
    fields: Fields = []
    for index, term in enumerate(terms):
        requirements = (*term.matchExpressions, *term.matchFields)
        fields.append(
            (f"Term {index}", [_requirement(requirement) for requirement in requirements])
        )
    return DescribeBlock([("Required Terms", DescribeBlock(fields))])


def _requirement(requirement: Any) -> str:
    values = f" [{', '.join(requirement.values)}]" if requirement.values else ""
    return f"{requirement.key} {requirement.operator.lower()}{values}"


def _topologies(terms: Any) -> Value:
    if not terms:
        return "<unset>"
    fields: Fields = []
    for index, term in enumerate(terms):
        expressions = term.matchLabelExpressions
        fields.append(
            (f"Term {index}", [f"{e.key} in [{', '.join(e.values)}]" for e in expressions])
        )
    return DescribeBlock(fields)
