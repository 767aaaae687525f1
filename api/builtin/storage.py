"""Declarations of the kinds in the storage.k8s.io group, and of RuntimeClass.

`api.builtin` explains how to read a declaration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.columns import cluster, storage
from holdfast.api.kinds.declaration import (
    READ_VERBS,
    BuiltinKind,
    CacheIndexes,
    FieldSupport,
    KindRules,
)
from holdfast.api.kinds.indexes import NODE, node_name
from holdfast.api.objects import rules

ORDER = 5
"""The position of these kinds in discovery documents. Lower numbers come first."""

_GROUP = "storage.k8s.io"
_MODULE = "storage.v1.storage_pb2"


_STORAGE_CLASS_SUPPORT = FieldSupport(
    fields={
        "storage.v1.StorageClass": """
            allowVolumeExpansion allowedTopologies metadata mountOptions parameters provisioner
            reclaimPolicy volumeBindingMode"""
    },
)


_CSI_DRIVER_SUPPORT = FieldSupport(
    fields={
        "storage.v1.CSIDriverSpec": """
            attachRequired fsGroupPolicy podInfoOnMount storageCapacity volumeLifecycleModes"""
    },
)


_RUNTIME_CLASS_SUPPORT = FieldSupport(
    values={"node.v1.Overhead.podFixed": ("cpu", "memory", "ephemeral-storage")},
)


KINDS = (
    BuiltinKind(
        _GROUP, "v1", "StorageClass", "storageclasses", _MODULE, ("sc",),
        namespaced=False,
        columns=storage.CLASSES,
        rules=lambda: KindRules(
            rules.storage.default_class,
            rules.storage.validate_class,
            rules.storage.validate_class_update,
        ),
        field_support=_STORAGE_CLASS_SUPPORT,
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "VolumeAttachment", "volumeattachments", _MODULE,
        namespaced=False,
        subresources=("status",),
        columns=storage.ATTACHMENTS,
        selectable={"spec.nodeName": lambda found: str(found.spec.nodeName)},
        rules=lambda: KindRules(
            validate=rules.csi.validate_attachment,
            validate_update=rules.csi.validate_attachment_update,
        ),
        indexes=lambda: CacheIndexes({NODE: node_name}),
        returns_deleted_object=True,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "VolumeAttributesClass", "volumeattributesclasses", _MODULE, ("vac",),
        namespaced=False,
        columns=storage.ATTRIBUTES,
        rules=lambda: KindRules(
            validate=rules.storage.validate_attributes,
            validate_update=rules.storage.validate_attributes_update,
        ),
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "CSIDriver", "csidrivers", _MODULE,
        namespaced=False,
        columns=storage.CSI_DRIVERS,
        rules=lambda: KindRules(
            rules.csi.default_driver, rules.csi.validate_driver, rules.csi.validate_driver_update
        ),
        field_support=_CSI_DRIVER_SUPPORT,
        node_verbs=READ_VERBS,
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "CSINode", "csinodes", _MODULE,
        namespaced=False,
        columns=storage.CSI_NODES,
        rules=lambda: KindRules(validate=rules.csi.validate_node),
        returns_deleted_object=True,
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "CSIStorageCapacity", "csistoragecapacities", _MODULE,
        columns=storage.CAPACITIES,
        rules=lambda: KindRules(
            validate=rules.csi.validate_capacity, validate_update=rules.csi.validate_capacity_update
        ),
        built=True,
    ),
    BuiltinKind(
        "node.k8s.io", "v1", "RuntimeClass", "runtimeclasses", "node.v1.node_pb2",
        namespaced=False,
        columns=cluster.RUNTIME_CLASSES,
        rules=lambda: KindRules(
            validate=rules.classes.validate_runtime_class,
            validate_update=rules.classes.validate_runtime_class_update,
        ),
        field_support=_RUNTIME_CLASS_SUPPORT,
        node_verbs=READ_VERBS,
        built=True,
    ),
)  # fmt: skip
