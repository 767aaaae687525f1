"""The capabilities of CSI drivers on each node, and the volume capabilities to request from them.

As in Kubernetes, a CSINode lists the drivers whose volumes its node can mount. A Holdfast
annotation adds each driver's other capabilities, so that control nodes know which node to call
without probing. Access modes are mapped as Kubernetes' sidecars map them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.csi.v1 import csi_pb2 as csi

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.storage.v1 import storage_pb2 as storage

DRIVERS = "csidrivers.storage.k8s.io"
NODES = "csinodes.storage.k8s.io"
ATTACHMENTS = "volumeattachments.storage.k8s.io"
CAPACITIES = "csistoragecapacities.storage.k8s.io"
ATTRIBUTES = "volumeattributesclasses.storage.k8s.io"

CAPABILITIES_PREFIX = "csi.holdfast.dev/"
"""The prefix of the CSINode annotation for a driver's capabilities. The driver's name follows."""
EXTRA_METADATA = "holdfast.dev/extra-create-metadata"
"""A CSIDriver annotation. If it is "false", CreateVolume's parameters do not name the claim."""
ON_NODE = "holdfast.dev/on-node"
"""The finalizer that keeps a VolumeAttachment while the node may have the volume mounted."""

# The CSI controller capabilities that Holdfast uses.
CREATE = "CREATE_DELETE_VOLUME"
PUBLISH = "PUBLISH_UNPUBLISH_VOLUME"
EXPAND = "EXPAND_VOLUME"
CLONE = "CLONE_VOLUME"
SNAPSHOT = "CREATE_DELETE_SNAPSHOT"
LIST_SNAPSHOTS = "LIST_SNAPSHOTS"
MODIFY = "MODIFY_VOLUME"
GET_CAPACITY = "GET_CAPACITY"
SINGLE_NODE_MULTI_WRITER = "SINGLE_NODE_MULTI_WRITER"
"""The capability of a driver that distinguishes ReadWriteOnce from ReadWriteOncePod."""

_Mode = csi.VolumeCapability.AccessMode
_MODES = {
    "ReadWriteMany": _Mode.MULTI_NODE_MULTI_WRITER,
    "ReadOnlyMany": _Mode.MULTI_NODE_READER_ONLY,
    "ReadWriteOnce": _Mode.SINGLE_NODE_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_WRITER,
}
"""The CSI access mode for each Kubernetes access mode, from the least to the most restrictive."""
_SINGLE_NODE_MODES = {
    "ReadWriteOnce": _Mode.SINGLE_NODE_MULTI_WRITER,
    "ReadWriteOncePod": _Mode.SINGLE_NODE_SINGLE_WRITER,
}
"""Overrides `_MODES` for drivers that have the SINGLE_NODE_MULTI_WRITER capability."""


class CsiNodeCapabilities(NamedTuple):
    """The capabilities of a CSI driver on one node."""

    controller: frozenset[str] | None = None
    """The capabilities of its controller service, or None if it has none on this node."""
    topology: Mapping[str, str] = {}
    """The node's topology segments, under the driver's own topology keys."""
    endpoint: str = ""
    """The socket path that the driver's node-driver-registrar reported, or "" if it has none."""
    node_expands: bool = False
    """Whether its node service expands volumes."""

    def text(self) -> str:
        """Return the capabilities as the annotation's value."""
        content: dict[str, object] = {}
        if self.controller is not None:
            content["controller"] = sorted(self.controller)
        if self.topology:
            content["topology"] = dict(sorted(self.topology.items()))
        if self.endpoint:
            content["endpoint"] = self.endpoint
        if self.node_expands:
            content["nodeExpands"] = True
        return json.dumps(content)


def node_capabilities(node: storage.CSINode, driver: str) -> CsiNodeCapabilities | None:
    """Return a driver's capabilities on a node, or None if the driver does not run there."""
    text = node.metadata.annotations.get(CAPABILITIES_PREFIX + driver)
    if text is None:
        return None
    try:
        content = json.loads(text)
        controller = frozenset(content["controller"]) if "controller" in content else None
        topology, endpoint = dict(content.get("topology", {})), str(content.get("endpoint", ""))
        return CsiNodeCapabilities(controller, topology, endpoint, bool(content.get("nodeExpands")))
    except (ValueError, TypeError, AttributeError):
        return CsiNodeCapabilities()


def find_node_driver(node: storage.CSINode, driver: str) -> storage.CSINodeDriver | None:
    """Return the CSINode's entry for a driver, or None if the node cannot mount its volumes."""
    return next(
        (node_driver for node_driver in node.spec.drivers if node_driver.name == driver), None
    )


def attachment_name(volume: core.PersistentVolume, node: str) -> str:
    """Return the name of the VolumeAttachment for a volume and a node."""
    driver = volume.spec.persistentVolumeSource.csi.driver
    text = f"{volume.spec.persistentVolumeSource.csi.volumeHandle}{driver}{node}"
    return f"csi-{hashlib.sha256(text.encode()).hexdigest()}"


def requires_attach(driver: storage.CSIDriver | None) -> bool:
    """Return whether a driver's volumes must be attached, according to its CSIDriver object."""
    return (
        driver is None or not driver.spec.HasField("attachRequired") or (driver.spec.attachRequired)
    )


def capability(
    modes: Iterable[str], mount: csi.VolumeCapability.MountVolume | None, *, single_writers: bool
) -> csi.VolumeCapability:
    """Return the CSI VolumeCapability for the least restrictive of the access modes in `modes`.

    `mount` is None for a block device. `single_writers` is true if the driver has the
    SINGLE_NODE_MULTI_WRITER capability, and so can tell ReadWriteOnce from ReadWriteOncePod.
    """
    requested = set(modes)
    mode = next((candidate for candidate in _MODES if candidate in requested), "ReadWriteOnce")
    csi_mode = _SINGLE_NODE_MODES.get(mode, _MODES[mode]) if single_writers else _MODES[mode]
    capability = csi.VolumeCapability(access_mode=_Mode(mode=csi_mode))
    if mount is None:
        capability.block.SetInParent()
    else:
        capability.mount.CopyFrom(mount)
    return capability


def of_volume(
    volume: core.PersistentVolume, *, single_writers: bool = False, group: str = ""
) -> csi.VolumeCapability:
    """Return a volume's CSI VolumeCapability. `group` is the fsGroup, if the driver applies it."""
    spec = volume.spec
    mount = None
    if spec.volumeMode != "Block":
        mount = csi.VolumeCapability.MountVolume(
            fs_type=spec.persistentVolumeSource.csi.fsType,
            mount_flags=spec.mountOptions,
            volume_mount_group=group,
        )
    return capability(spec.accessModes, mount, single_writers=single_writers)
