"""Defaulting and validation of CSIDrivers, CSINodes, VolumeAttachments and CSIStorageCapacities.

The rules follow Kubernetes' pkg/apis/storage/validation.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.messages import set_defaults
from holdfast.api.objects import labels
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods import resources
from holdfast.api.objects.storage import claim_spec as spec_rules
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.storage.v1 import storage_pb2 as storage

GROUP_POLICIES = ("File", "None", "ReadWriteOnceWithFSType")
"""The values of `fsGroupPolicy`."""
LIFECYCLES = ("Ephemeral", "Persistent")
NODE_ID_MAX = 192
UPDATE_PERIOD_MIN_S = 10
_NOT_INLINE = "may not be specified in the context of inline volumes"


def default_driver(driver: storage.CSIDriver) -> None:
    """Fill in the defaults of a CSIDriver, such as `attachRequired` and `fsGroupPolicy`."""
    spec = driver.spec
    set_defaults(spec, attachRequired=True)
    for name in ("podInfoOnMount", "storageCapacity", "requiresRepublish", "seLinuxMount"):
        if not spec.HasField(name):
            setattr(spec, name, False)
    set_defaults(spec, fsGroupPolicy="ReadWriteOnceWithFSType")
    if not spec.preventPodSchedulingIfMissing:
        spec.ClearField("preventPodSchedulingIfMissing")
    if not spec.volumeLifecycleModes:
        spec.volumeLifecycleModes.append("Persistent")


def validate_driver(driver: storage.CSIDriver, errors: FieldErrors) -> None:
    """Validate a CSIDriver's fsGroup policy, lifecycle modes, update period and token settings."""
    spec = driver.spec
    errors.among("spec.fsGroupPolicy", spec.fsGroupPolicy, GROUP_POLICIES)
    for index, mode in enumerate(spec.volumeLifecycleModes):
        errors.among(f"spec.volumeLifecycleModes[{index}]", mode, LIFECYCLES)
    period_s = spec.nodeAllocatableUpdatePeriodSeconds
    if spec.HasField("nodeAllocatableUpdatePeriodSeconds") and period_s < UPDATE_PERIOD_MIN_S:
        detail = f"must be greater than or equal to {UPDATE_PERIOD_MIN_S} seconds"
        errors.invalid("spec.nodeAllocatableUpdatePeriodSeconds", period_s, detail)
    if spec.HasField("serviceAccountTokenInSecrets") and not spec.tokenRequests:
        in_secrets = spec.serviceAccountTokenInSecrets
        errors.invalid(
            "spec.serviceAccountTokenInSecrets", in_secrets, "no tokenRequests are specified"
        )


def validate_driver_update(
    old: storage.CSIDriver, new: storage.CSIDriver, errors: FieldErrors
) -> None:
    """Reject changes to `attachRequired` and the lifecycle modes, which mounted volumes rely on."""
    if old.spec.attachRequired != new.spec.attachRequired:
        errors.invalid("spec.attachRequired", new.spec.attachRequired, IMMUTABLE)
    if old.spec.volumeLifecycleModes != new.spec.volumeLifecycleModes:
        modes = ",".join(new.spec.volumeLifecycleModes)
        errors.invalid("spec.volumeLifecycleModes", modes, IMMUTABLE)


def validate_node(node: storage.CSINode, errors: FieldErrors) -> None:
    """Validate a CSINode, which lists each driver once, with that driver's ID for the node."""
    seen: set[str] = set()
    for index, driver in enumerate(node.spec.drivers):
        driver_path = f"spec.drivers[{index}]"
        spec_rules.driver_name(driver.name, f"{driver_path}.name", errors)
        errors.unique(f"{driver_path}.name", driver.name, seen)
        if not driver.nodeID:
            errors.required(f"{driver_path}.nodeID")
        elif len(driver.nodeID) > NODE_ID_MAX:
            errors.too_long(f"{driver_path}.nodeID", NODE_ID_MAX)
        for key_index, key in enumerate(driver.topologyKeys):
            errors.rule(f"{driver_path}.topologyKeys[{key_index}]", key, names.qualified(key))
            if key in driver.topologyKeys[:key_index]:
                errors.duplicate(f"{driver_path}.topologyKeys[{key_index}]", key)
        if driver.allocatable.count < 0:
            errors.invalid(
                f"{driver_path}.allocatable.count", driver.allocatable.count, "must not be negative"
            )


def validate_attachment(item: storage.VolumeAttachment, errors: FieldErrors) -> None:
    """Validate a VolumeAttachment's attacher, volume source and node name."""
    spec_rules.driver_name(item.spec.attacher, "spec.attacher", errors)
    source = item.spec.source
    if source.HasField("persistentVolumeName") == source.HasField("inlineVolumeSpec"):
        detail = "must specify exactly one of inlineVolumeSpec and persistentVolumeName"
        report = errors.forbidden if source.persistentVolumeName else errors.required
        report("spec.source", detail)
    elif source.HasField("inlineVolumeSpec"):
        _inline_volume(source.inlineVolumeSpec, "spec.source.inlineVolumeSpec", errors)
    else:
        name = source.persistentVolumeName
        errors.name("spec.source.persistentVolumeName", name, names.subdomain(name))
    errors.rule("spec.nodeName", item.spec.nodeName, names.subdomain(item.spec.nodeName))


def _inline_volume(spec: core.PersistentVolumeSpec, path: str, errors: FieldErrors) -> None:
    """Validate the spec of an inline volume, which must be a CSI volume without a claim."""
    for field, is_set in (("claimRef", spec.HasField("claimRef")), ("capacity", spec.capacity)):
        if is_set:
            errors.forbidden(f"{path}.{field}", _NOT_INLINE)
    if not spec.persistentVolumeSource.HasField("csi"):
        errors.required(f"{path}.csi", "has to be specified in the context of inline volumes")
    if not spec.accessModes:
        errors.required(f"{path}.accessModes")
    spec_rules.access_modes(spec.accessModes, f"{path}.accessModes", errors)


def validate_attachment_update(
    old: storage.VolumeAttachment, new: storage.VolumeAttachment, errors: FieldErrors
) -> None:
    """Reject changes to a VolumeAttachment's spec."""
    if old.spec != new.spec:
        errors.forbidden("spec", IMMUTABLE)


def validate_capacity(item: storage.CSIStorageCapacity, errors: FieldErrors) -> None:
    """Validate the topology, storage class and sizes of a CSIStorageCapacity."""
    labels.validate_selector(item.nodeTopology, "nodeTopology", errors)
    errors.rule("storageClassName", item.storageClassName, names.subdomain(item.storageClassName))
    if item.HasField("capacity"):
        resources.parse_quantity(item.capacity.string, "capacity", errors)
    if item.HasField("maximumVolumeSize"):
        resources.parse_quantity(item.maximumVolumeSize.string, "maximumVolumeSize", errors)


def validate_capacity_update(
    old: storage.CSIStorageCapacity, new: storage.CSIStorageCapacity, errors: FieldErrors
) -> None:
    """Reject changes to the topology and the storage class. Only the sizes may change."""
    presence_changed = old.HasField("nodeTopology") != new.HasField("nodeTopology")
    if presence_changed or old.nodeTopology != new.nodeTopology:
        errors.invalid_unquoted("nodeTopology", IMMUTABLE)
    if old.storageClassName != new.storageClassName:
        errors.invalid("storageClassName", new.storageClassName, IMMUTABLE)
