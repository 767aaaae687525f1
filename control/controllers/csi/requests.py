"""Builds the parts of CSI requests from claims, storage classes and Secrets.

As in Kubernetes, a class may name its Secrets with templates such as "${pvc.namespace}".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects.storage import claims, csi, csi_migration, matching
from holdfast.api.values import quantity
from holdfast.control.controllers.persistentvolume import data_sources, local_provisioner
from holdfast.control.controllers.registration import registered

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.storage.v1 import storage_pb2 as storage
    from holdfast.control.controllers.reconcile import ClusterView

RESERVED_PREFIX = "csi.storage.k8s.io/"
"""The prefix of the StorageClass parameters that are not passed to the driver."""
FS_TYPE = f"{RESERVED_PREFIX}fstype"
SECRETS = {
    "controller-publish": "controllerPublishSecretRef",
    "node-stage": "nodeStageSecretRef",
    "node-publish": "nodePublishSecretRef",
    "controller-expand": "controllerExpandSecretRef",
    "node-expand": "nodeExpandSecretRef",
}
"""Maps a class's Secret parameter to the PersistentVolume field that references the Secret."""
_TEMPLATE = re.compile(r"\$\{([^}]*)\}")
_UNITS = ("Ei", "Pi", "Ti", "Gi", "Mi", "Ki")


class MissingReferenceError(Exception):
    """A referenced object is missing or unusable. The message says which one."""


def create_volume_request(
    view: ClusterView,
    claim: core.PersistentVolumeClaim,
    storage_class: storage.StorageClass,
    node: str,
) -> wire.CreateVolumeRequest:
    """Return the CreateVolume request for a claim. Raises MissingReferenceError.

    `node` is the node of the claim's first pod, or "" if that is unknown.
    """
    request = wire.CreateVolumeRequest(name=claims.volume_name_for(claim))
    request.capacity_range.required_bytes = int(matching.requested_bytes(claim))
    if (limit := claim.spec.resources.limits.get(matching.STORAGE)) is not None:
        request.capacity_range.limit_bytes = int(quantity.parse(limit.string))
    mount = None
    if claim.spec.volumeMode != "Block":
        mount = wire.VolumeCapability.MountVolume(
            fs_type=storage_class.parameters.get(FS_TYPE, ""),
            mount_flags=storage_class.mountOptions,
        )
    for mode in claim.spec.accessModes:
        capability = csi.capability([mode], mount, single_writers=False)
        request.volume_capabilities.append(capability)
    request.parameters.update(parameters(storage_class))
    request.parameters.update(_extra_create_metadata(view, claim, storage_class.provisioner))
    request.secrets.update(
        secret_data(view, *secret_reference(storage_class.parameters, "provisioner", claim))
    )
    if claim.spec.volumeAttributesClassName:
        name = claim.spec.volumeAttributesClassName
        request.mutable_parameters.update(attributes(view, name, storage_class.provisioner))
    if claims.is_copy(claim):
        try:
            source = _content_source(view, claim, storage_class.provisioner)
            request.volume_content_source.CopyFrom(source)
        except MissingReferenceError:
            # A claim that is being deleted does not need its data source. Its request only serves
            # to find, by name, a volume that was already created and must be deleted.
            if not claim.metadata.HasField("deletionTimestamp"):
                raise
    _fill_topology_requirement(view, storage_class, node, request.accessibility_requirements)
    if not request.accessibility_requirements.requisite:
        request.ClearField("accessibility_requirements")
    return request


def parameters(storage_class: storage.StorageClass) -> dict[str, str]:
    """Return the class's parameters that are meant for the driver."""
    return {
        key: value
        for key, value in storage_class.parameters.items()
        if not key.startswith(RESERVED_PREFIX)
    }


def _extra_create_metadata(
    view: ClusterView, claim: core.PersistentVolumeClaim, driver: str
) -> dict[str, str]:
    """Return the parameters that external-provisioner's `--extra-create-metadata` adds.

    Drivers use them to expand templates in their own parameters, for example to give each claim its
    own directory.
    """
    if not wants_extra_metadata(view, driver):
        return {}
    return {
        f"{RESERVED_PREFIX}pvc/name": claim.metadata.name,
        f"{RESERVED_PREFIX}pvc/namespace": claim.metadata.namespace,
        f"{RESERVED_PREFIX}pv/name": claims.volume_name_for(claim),
    }


def wants_extra_metadata(view: ClusterView, driver: str) -> bool:
    """Return whether the parameters of a driver's new volumes and snapshots name their objects."""
    entry = view.get(csi.DRIVERS, "", driver)
    return entry is None or entry.message.metadata.annotations.get(csi.EXTRA_METADATA) != "false"


def attributes(view: ClusterView, name: str, driver: str) -> dict[str, str]:
    """Return the parameters of a VolumeAttributesClass. Raises MissingReferenceError."""
    entry = view.get(csi.ATTRIBUTES, "", name)
    if entry is None:
        raise MissingReferenceError(f'volumeattributesclass.storage.k8s.io "{name}" not found')
    if entry.message.driverName != driver:
        raise MissingReferenceError(
            f'the VolumeAttributesClass "{name}" does not belong to the driver "{driver}"'
        )
    return dict(entry.message.parameters)


def _content_source(
    view: ClusterView, claim: core.PersistentVolumeClaim, driver: str
) -> wire.VolumeContentSource:
    """Return the volume or snapshot that the claim is a copy of. Raises MissingReferenceError."""
    source = wire.VolumeContentSource()
    if claims.clone_source(claim):
        source.volume.volume_id = _source_volume_handle(view, claim, driver)
        return source
    try:
        source.snapshot.snapshot_id = registered().snapshots.snapshot_handle(view, claim, driver)
    except data_sources.DataSourceError as error:
        raise MissingReferenceError(str(error)) from None
    return source


def _source_volume_handle(view: ClusterView, claim: core.PersistentVolumeClaim, driver: str) -> str:
    """Return the handle of the volume that the claim clones. Raises MissingReferenceError."""
    name = claims.clone_source(claim)
    subject = f'the claim "{name}" (spec.dataSource)'
    source = view.get(claims.CLAIMS, claim.metadata.namespace, name)
    if source is None or not claims.is_bound(source.message):
        raise MissingReferenceError(f"{subject} does not exist or has no volume yet")
    entry = view.get(claims.VOLUMES, "", source.message.spec.volumeName)
    volume = csi_migration.volume(entry.message) if entry is not None else None
    if volume is None or volume.spec.persistentVolumeSource.csi.driver != driver:
        raise MissingReferenceError(f"{subject} has no volume of the same driver")
    if (volume.spec.volumeMode or "Filesystem") != (claim.spec.volumeMode or "Filesystem"):
        raise MissingReferenceError(f"{subject} has another volumeMode")
    if matching.requested_bytes(claim) < matching.capacity_bytes(volume):
        raise MissingReferenceError(f"{subject} is larger")
    return volume.spec.persistentVolumeSource.csi.volumeHandle


def secret_reference(
    parameters: Mapping[str, str], operation: str, claim: core.PersistentVolumeClaim
) -> tuple[str, str]:
    """Return the namespace and name of the Secret that a StorageClass's `parameters` name.

    `operation` is the operation that needs the Secret, such as "provisioner" or "node-stage". Both
    results are empty if the class names none. Raises MissingReferenceError for an unknown template.
    """
    values = {
        "pvc.name": claim.metadata.name,
        "pvc.namespace": claim.metadata.namespace,
        "pv.name": claims.volume_name_for(claim),
        **{f"pvc.annotations['{k}']": v for k, v in claim.metadata.annotations.items()},
    }
    return expand_secret_reference(parameters, operation, values)


def expand_secret_reference(
    parameters: Mapping[str, str], operation: str, values: Mapping[str, str]
) -> tuple[str, str]:
    """Like `secret_reference`, for any class. `values` has the value of each template."""

    def substitute(match: re.Match[str]) -> str:
        if match[1] not in values:
            raise MissingReferenceError(
                f'the class names a secret by "{match[0]}", which is unknown'
            )
        return values[match[1]]

    parts = [
        parameters.get(f"{RESERVED_PREFIX}{operation}-secret-{part}", "")
        for part in ("namespace", "name")
    ]
    namespace, name = (_TEMPLATE.sub(substitute, part) for part in parts)
    return namespace, name


def secret_data(view: ClusterView, namespace: str, name: str) -> dict[str, str]:
    """Return a Secret's data, or nothing if `name` is empty. Raises MissingReferenceError."""
    if not name:
        return {}
    entry = view.get("secrets", namespace, name)
    if entry is None:
        raise MissingReferenceError(f'secret "{namespace}/{name}" not found')
    return {key: value.decode(errors="replace") for key, value in entry.message.data.items()}


def _fill_topology_requirement(
    view: ClusterView,
    storage_class: storage.StorageClass,
    node: str,
    requirement: wire.TopologyRequirement,
) -> None:
    """Fill `requirement` with the topologies that the class allows, with that of `node` first."""
    topologies: dict[tuple[tuple[str, str], ...], None] = {}
    for entry in view.list(csi.NODES):
        capabilities = csi.node_capabilities(entry.message, storage_class.provisioner)
        if capabilities is None or not capabilities.topology:
            continue
        if local_provisioner.allows_node(
            storage_class, {**_labels(view, entry.key.name), **capabilities.topology}
        ):
            segments = tuple(sorted(capabilities.topology.items()))
            if entry.key.name == node:
                topologies = {segments: None, **topologies}
            topologies[segments] = None
    for segments in topologies:
        requirement.preferred.add().segments.update(dict(segments))
    requirement.requisite.extend(requirement.preferred)


def _labels(view: ClusterView, node: str) -> dict[str, str]:
    entry = view.get("nodes", "", node)
    return dict(entry.message.metadata.labels) if entry is not None else {}


def format_size(count: int) -> str:
    """Format a number of bytes as a quantity, in the largest binary unit that divides it."""
    for power, unit in zip(range(60, 0, -10), _UNITS, strict=True):
        if count and count % (1 << power) == 0:
            return f"{count >> power}{unit}"
    return str(count)


def topology_segments(places: Iterator[wire.Topology]) -> Iterator[dict[str, str]]:
    """Yield the segments, which correspond to node labels, of each topology in `places`.

    Topologies without segments are skipped.
    """
    for topology in places:
        if topology.segments:
            yield dict(topology.segments)
