"""The node features that a pod requires in order to run.

A cluster can have node agents of older Holdfast releases, which lack some features. Nodes therefore
list their features in `status.declaredFeatures`, and the scheduler filters on them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects.pods.resources import HUGE_MEDIUM
from holdfast.api.objects.pods.restarts import can_restart_all
from holdfast.api.objects.storage import tokens
from holdfast.api.objects.storage.claims import CLAIMS_FEATURE, is_claim

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

USER_NAMESPACES = "UserNamespaces"
TOKENS = "ServiceAccountTokens"
"""Needed for projected tokens, except the standard token volume, which needs `tokens.FEATURE`."""
HUGE_PAGES = "HugePagesVolumes"
NFS = "NFSVolumes"
POD_LEVEL_RESOURCES = "PodLevelResources"
_VOLUME_FEATURES = {"image": "ImageVolumes", "nfs": NFS}
"""The node feature that each of these volume types requires."""

FILE_VARIABLES = "EnvFiles"
READINESS_GATES = "PodReadinessGates"
RESTART_ALL_CONTAINERS = "RestartAllContainersOnContainerExits"
STOP_SIGNALS = "ContainerStopSignals"
TERMINATION_MESSAGES = "TerminationMessages"

DECLARED = (
    READINESS_GATES,
    RESTART_ALL_CONTAINERS,
    STOP_SIGNALS,
    TERMINATION_MESSAGES,
    CLAIMS_FEATURE,
    HUGE_PAGES,
    TOKENS,
    USER_NAMESPACES,
    POD_LEVEL_RESOURCES,
    FILE_VARIABLES,
    tokens.FEATURE,
    *_VOLUME_FEATURES.values(),
)
"""All of the features that `needed` can return."""

_MESSAGE_PATHS = ("", "/dev/termination-log")
"""The values of `terminationMessagePath` that require no node feature."""


def needed(spec: core.PodSpec) -> frozenset[str]:
    """Return the node features that a pod needs in order to run as specified.

    The default termination message path, which almost every pod has, needs none.
    """
    features = set()
    if spec.HasField("hostUsers") and not spec.hostUsers:
        features.add(USER_NAMESPACES)
    if spec.resources.requests or spec.resources.limits:
        features.add(POD_LEVEL_RESOURCES)
    if spec.readinessGates:
        features.add(READINESS_GATES)
    for container in (*spec.initContainers, *spec.containers):
        features.update(_of_container(container))
    for volume in spec.volumes:
        if tokens.is_standard(volume):
            features.add(tokens.FEATURE)
            continue
        if is_claim(volume):
            features.add(CLAIMS_FEATURE)
        if volume.volumeSource.emptyDir.medium.startswith(HUGE_MEDIUM):
            features.add(HUGE_PAGES)
        volume_types = {field.name for field, _ in volume.volumeSource.ListFields()}
        features.update(name for kind, name in _VOLUME_FEATURES.items() if kind in volume_types)
        for part in volume.volumeSource.projected.sources:
            if part.HasField("serviceAccountToken"):
                features.add(TOKENS)
    return frozenset(features)


def _of_container(container: core.Container) -> Iterator[str]:
    if container.lifecycle.HasField("stopSignal"):
        yield STOP_SIGNALS
    if can_restart_all(container):
        yield RESTART_ALL_CONTAINERS
    if any(e.HasField("valueFrom") and e.valueFrom.HasField("fileKeyRef") for e in container.env):
        yield FILE_VARIABLES
    falls_back = container.terminationMessagePolicy == "FallbackToLogsOnError"
    if falls_back or container.terminationMessagePath not in _MESSAGE_PATHS:
        yield TERMINATION_MESSAGES
