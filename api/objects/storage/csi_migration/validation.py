"""Defaulting and validation of in-tree cloud volume sources, in pods and PersistentVolumes.

Source: validateAzureDisk and the related functions in Kubernetes' pkg/apis/core.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.storage.csi_migration import sources

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

PARTITION_MAX = 255
CACHING_MODES = ("None", "ReadOnly", "ReadWrite")
MANAGED = "/subscriptions/"
"""The prefix of a managed Azure disk's URI."""
_REQUIRED = {
    "awsElasticBlockStore": ("volumeID",),
    "azureDisk": ("diskName", "diskURI"),
    "azureFile": ("secretName", "shareName"),
    "cinder": ("volumeID",),
    "gcePersistentDisk": ("pdName",),
    "portworxVolume": ("volumeID",),
    "vsphereVolume": ("volumePath",),
}


def default(source: core.PersistentVolumeSource | core.VolumeSource) -> None:
    """Apply the defaults of an Azure disk. The other cloud sources have none."""
    if source.HasField("azureDisk"):
        disk = source.azureDisk
        for field, value in (
            ("cachingMode", "ReadWrite"),
            ("fsType", "ext4"),
            ("readOnly", False),
            ("kind", "Shared"),
        ):
            if not disk.HasField(field):  # type: ignore[arg-type]
                setattr(disk, field, value)


def validate(
    source: core.PersistentVolumeSource | core.VolumeSource, path: str, errors: FieldErrors
) -> None:
    """Validate the volume source at the field path `path`. It must be an in-tree cloud volume."""
    volume_type = sources.kind_of(source)
    volume_source, source_path = getattr(source, volume_type), f"{path}.{volume_type}"
    missing = [field for field in _REQUIRED[volume_type] if not getattr(volume_source, field)]
    for field in missing:
        errors.required(f"{source_path}.{field}")
    partition = getattr(volume_source, "partition", 0)
    if not 0 <= partition <= PARTITION_MAX:
        detail = f"must be between 0 and {PARTITION_MAX}, inclusive"
        errors.invalid(f"{source_path}.partition", partition, detail)
    if volume_type == "azureDisk":
        errors.among(f"{source_path}.cachingMode", volume_source.cachingMode, CACHING_MODES)
        if volume_source.kind == "Managed" and not volume_source.diskURI.startswith(MANAGED):
            uri_prefix = (
                f"{MANAGED}{{sub-id}}/resourcegroups/{{group-name}}/providers/microsoft.compute"
            )
            errors.unsupported(
                f"{source_path}.diskURI", volume_source.diskURI, [f"{uri_prefix}/disks/{{disk-id}}"]
            )
    elif volume_type == "awsElasticBlockStore" and not missing:
        try:
            sources.block_store_id(volume_source.volumeID)
        except ValueError as error:
            errors.invalid(f"{source_path}.volumeID", volume_source.volumeID, str(error))
