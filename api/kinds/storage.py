"""The kinds of storage and of node runtimes. Pure module."""

from __future__ import annotations

from holdfast.api.kinds.columns import classes, drivers, storage
from holdfast.api.kinds.kind import Kind

_GROUP = "storage.k8s.io"
_MODULE = "storage.v1.storage_pb2"

KINDS = (
    Kind(
        _GROUP, "v1", "StorageClass", "storageclasses", _MODULE, ("sc",),
        namespaced=False,
        columns=storage.CLASSES,
        built=True,
    ),
    Kind(
        _GROUP, "v1", "VolumeAttachment", "volumeattachments", _MODULE,
        namespaced=False,
        subresources=("status",),
        columns=drivers.ATTACHMENTS,
        selectable={"spec.nodeName": lambda found: str(found.spec.nodeName)},
        built=True,
    ),
    Kind(
        _GROUP, "v1", "VolumeAttributesClass", "volumeattributesclasses", _MODULE, ("vac",),
        namespaced=False,
        columns=storage.ATTRIBUTES,
        built=True,
    ),
    Kind(
        _GROUP, "v1", "CSIDriver", "csidrivers", _MODULE,
        namespaced=False,
        columns=drivers.DRIVERS,
        built=True,
    ),
    Kind(
        _GROUP, "v1", "CSINode", "csinodes", _MODULE,
        namespaced=False,
        columns=drivers.NODES,
        built=True,
    ),
    Kind(
        _GROUP, "v1", "CSIStorageCapacity", "csistoragecapacities", _MODULE,
        columns=drivers.CAPACITIES,
        built=True,
    ),
    Kind(
        "node.k8s.io", "v1", "RuntimeClass", "runtimeclasses", "node.v1.node_pb2",
        namespaced=False,
        columns=classes.RUNTIME_CLASSES,
        built=True,
    ),
)  # fmt: skip
