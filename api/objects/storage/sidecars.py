"""Detection of a CSI driver's sidecars, such as external-provisioner, from API objects.

Source: the main programs of kubernetes-csi/external-provisioner, external-attacher,
external-resizer and external-snapshotter for the Lease names, and their deploy/ folders for image
and container names.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ANNOTATION = "holdfast.dev/sidecars"
"""A CSIDriver annotation that lists its sidecars, separated by commas. It overrides detection."""
WORKLOADS = ("deployments.apps", "statefulsets.apps", "daemonsets.apps")
SNAPSHOT_CONTROLLER_LEASE = "snapshot-controller-leader"
LEASES = "leases.coordination.k8s.io"

_SIDECAR_NAME = re.compile(
    r"(?:csi|external)-(provisioner|attacher|resizer|snapshotter)|driver-registrar"
    r"|liveness-?probe|health-monitor|snapshot-controller"
)
"""Matches the image or container name of a CSI sidecar. Group 1 is the sidecar's role."""
_WORD = re.compile(r"[\w.-]+")


class Sidecar(StrEnum):
    """A sidecar whose work the control nodes do for drivers that lack it."""

    PROVISIONER = "provisioner"
    """Creates and deletes volumes, and publishes storage capacity."""
    ATTACHER = "attacher"
    RESIZER = "resizer"
    """Expands volumes and modifies their attributes."""
    SNAPSHOTTER = "snapshotter"


def sanitize_driver_name(driver: str) -> str:
    """Return a driver's name as the sidecars write it in finalizers and Lease names."""
    name = re.sub("[^a-zA-Z0-9-]", "-", driver)
    return f"{name}X" if name.endswith("-") else name


def lease_name(sidecar: Sidecar, driver: str) -> str:
    """Return the name of the Lease with which the replicas of a sidecar elect their leader."""
    prefix = {
        Sidecar.ATTACHER: "external-attacher-leader-",
        Sidecar.RESIZER: "external-resizer-",
        Sidecar.SNAPSHOTTER: "external-snapshotter-leader-",
    }
    return prefix.get(sidecar, "") + sanitize_driver_name(driver)


def has_helpers(spec: core.PodSpec) -> bool:
    """Return whether a pod has any CSI sidecar, even one that the `Sidecar` enum does not list."""
    return any(map(_match_sidecar, _containers(spec)))


def has_sidecar(spec: core.PodSpec, sidecar: Sidecar) -> bool:
    """Return whether a pod has this sidecar."""
    return any(
        (match := _match_sidecar(container)) and match[1] == sidecar
        for container in _containers(spec)
    )


def has_snapshot_controller(spec: core.PodSpec) -> bool:
    """Return whether a pod runs Kubernetes' snapshot-controller."""
    matches = map(_match_sidecar, _containers(spec))
    return any(match and match[0] == "snapshot-controller" for match in matches)


def driver_images(spec: core.PodSpec) -> set[str]:
    """Return the images of the containers that are not CSI sidecars.

    Tags are removed, because they differ during an upgrade.
    """
    return {
        _repository(container.image)
        for container in spec.containers
        if not _match_sidecar(container)
    }


def host_paths(spec: core.PodSpec) -> set[str]:
    """Return the paths of a pod's hostPath volumes."""
    return {volume.volumeSource.hostPath.path.rstrip("/") for volume in spec.volumes} - {""}


def mentions_driver(spec: core.PodSpec, driver: str) -> bool:
    """Return whether a pod's arguments, variables or host paths contain a driver's name."""
    texts = [*host_paths(spec)]
    for container in _containers(spec):
        texts += [
            *container.command,
            *container.args,
            *(variable.value for variable in container.env),
        ]
    return any(driver in _WORD.findall(text) for text in texts)


def _containers(spec: core.PodSpec) -> Iterator[core.Container]:
    yield from spec.initContainers
    yield from spec.containers


def _match_sidecar(container: core.Container) -> re.Match[str] | None:
    """Return the match if the container is a CSI sidecar, judging by its image or name."""
    image = _repository(container.image).rpartition("/")[2]
    return _SIDECAR_NAME.search(image) or _SIDECAR_NAME.search(container.name)


def _repository(image: str) -> str:
    return re.sub(r":[^/]*$", "", image.partition("@")[0])
