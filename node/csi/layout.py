"""The paths where CSI drivers register and volumes are mounted.

The layout is the kubelet's, but below the agent's data directory (`data`), because several nodes
may share a host. A driver's pod that mounts /var/lib/kubelet gets `data`/kubelet instead. A driver
in a pod and a driver on the host therefore use different paths for the same files.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from pathlib import Path, PurePosixPath

KUBELET = PurePosixPath("/var/lib/kubelet")
RECORD = "vol_data.json"
"""The file that records a pod's CSI volume, so that it can be unmounted after a crash."""


def kubelet_dir(data: Path) -> Path:
    """Return the directory that stands in for /var/lib/kubelet."""
    return data / "kubelet"


def registration_dir(data: Path) -> Path:
    """Return the directory of the plugin registration sockets."""
    return kubelet_dir(data) / "plugins_registry"


def host_path(path: str, data: Path) -> Path:
    """Translate a path as a pod names it into a path on this host."""
    pure_path = PurePosixPath(path)
    if pure_path.is_relative_to(KUBELET):
        return kubelet_dir(data) / pure_path.relative_to(KUBELET)
    return Path(path)


def publish_directory(data: Path, uid: str) -> Path:
    """Return the directory of a pod's CSI volumes. Each has a subdirectory with its record."""
    return kubelet_dir(data) / "pods" / uid / "volumes" / "kubernetes.io~csi"


def staging_directory(data: Path, driver: str, handle: str) -> Path:
    """Return the directory in which a volume is staged for all pods on the node."""
    handle_hash = hashlib.sha256(handle.encode()).hexdigest()
    return kubelet_dir(data) / "plugins" / "kubernetes.io" / "csi" / driver / handle_hash
