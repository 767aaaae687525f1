"""The events that a pod's state machine handles.

The state machine emits instructions, such as RunSandbox and StartContainer (see `instructions`),
and most events report their results. Such an event identifies its subject by attempt or ID, so the
machine can ignore a result that arrives after it has moved on.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple, TypeAlias

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.listening_ports import PodListeners
from holdfast.api.objects.probe_failures import FIRST_REQUEST_LABEL


class ProbeKind(StrEnum):
    """The type of a probe."""

    READINESS = "Readiness"
    LIVENESS = "Liveness"
    STARTUP = "Startup"
    FIRST_REQUEST = "FirstRequest"
    LISTENING = "Listening"

    @property
    def label(self) -> str:
        """The words with which a message about it starts."""
        return FIRST_REQUEST_LABEL if self is ProbeKind.FIRST_REQUEST else f"{self} probe"

    @property
    def decides_readiness(self) -> bool:
        """Whether a failure only makes the container unready, instead of stopping it."""
        return self is not ProbeKind.LIVENESS and self is not ProbeKind.STARTUP


class LifecycleHook(StrEnum):
    """The type of a lifecycle hook."""

    POST_START = "PostStart"
    PRE_STOP = "PreStop"


class PodChanged(NamedTuple):
    """The pod's API object was added or updated. It may have a deletionTimestamp."""

    pod: core.Pod


class PodRemoved(NamedTuple):
    """The pod's API object no longer exists."""


class PodRejected(NamedTuple):
    """The node rejected the pod before creating anything for it. This also answers RunSandbox."""

    reason: str
    message: str


class VolumesReady(NamedTuple):
    """MountVolumes succeeded."""


class VolumesFailed(NamedTuple):
    """MountVolumes failed. `message` names the volume and the cause."""

    message: str


class SandboxStarted(NamedTuple):
    """RunSandbox succeeded. `ip` is the pod's address, or "" on the host network."""

    attempt: int
    id: str
    ip: str
    additional_ips: tuple[str, ...] = ()


class SandboxFailed(NamedTuple):
    """RunSandbox failed."""

    attempt: int
    message: str
    is_port_in_use: bool = False
    """Whether a program of the machine has one of the pod's host ports."""


class SandboxExited(NamedTuple):
    """The sandbox's process exited unexpectedly."""

    id: str


class OrphansFound(NamedTuple):
    """The pod has processes that the runtime has lost. The fields are for its status."""

    reason: str
    message: str


class OrphansExited(NamedTuple):
    """The pod has no more processes that the runtime has lost."""


class DependenciesPending(NamedTuple):
    """RunSandbox waits for dependencies or WireGuard. `message` says which, or is "" at the end."""

    message: str


class PoliciesPending(NamedTuple):
    """AwaitPolicies has to wait. `message` says why, for the pod's status."""

    sandbox_id: str
    message: str


class PoliciesApplied(NamedTuple):
    """AwaitPolicies finished: containers may start in the sandbox."""

    sandbox_id: str


class ImageReady(NamedTuple):
    """EnsureImage succeeded. `message` is the text for the Pulled Event."""

    container: str
    message: str
    pulled: bool
    """Whether the image was pulled, rather than already present."""


class ImageFailed(NamedTuple):
    """EnsureImage failed. `reason` is, for example, ErrImagePull or InvalidImageName."""

    container: str
    reason: str
    message: str


class ImagesImported(NamedTuple):
    """Images were imported into the node, so an image whose pull failed may now be present."""


class ContainerStarted(NamedTuple):
    """StartContainer succeeded."""

    container: str
    attempt: int
    id: str
    image_ref: str
    started_at: float


class ContainerFailed(NamedTuple):
    """StartContainer failed."""

    container: str
    attempt: int
    reason: str
    """CreateContainerConfigError, CreateContainerError, RunContainerError or
    ContainerStatusUnknown.
    """
    message: str
    id: str = ""
    """The ID of the container if it was created before the failure, or else ""."""


class ContainerExited(NamedTuple):
    """The container exited, on its own or on request. It is also the answer to StopContainer."""

    container: str
    id: str
    exit_code: int
    reason: str
    message: str
    started_at: float  # 0.0 if unknown.
    finished_at: float


class ContainerOutOfMemory(NamedTuple):
    """The kernel OOM-killed a process in the container.

    This event may arrive before or after the container's ContainerExited.
    """

    container: str
    id: str


class ResizeEvaluated(NamedTuple):
    """The result of EvaluateResize. `reason` is Deferred, Infeasible, or "" if the resize fits."""

    reason: str
    message: str


class ContainerResized(NamedTuple):
    """ResizeContainer finished."""

    container: str
    id: str
    resources: core.ResourceRequirements
    """The resources that were requested."""
    why: str
    """The error, or "" on success."""


class ServicesLeft(NamedTuple):
    """LeaveServices finished: the pod gets no new connections, or the wait timed out."""


class ContainerDisrupted(NamedTuple):
    """Something other than the state machine may end this run, so its exit is no completion."""

    container: str
    id: str


class RestartAnnounced(NamedTuple):
    """An Operation is about to restart the container, which must leave its Services first."""

    container: str
    id: str


class RestartRequested(NamedTuple):
    """The container of a RestartAnnounced has left its Services, and must restart now."""

    container: str
    id: str
    keeps_files: bool = False
    """Whether its next run gets the writable layer of this one."""


class StopFailed(NamedTuple):
    """StopContainer failed in the runtime."""

    container: str
    id: str
    message: str


class ProbeFinished(NamedTuple):
    """RunProbe finished."""

    container: str
    id: str
    kind: ProbeKind
    ok: bool | None
    """Whether the probe succeeded, or None if it could not be run."""
    message: str
    """The error, or a warning that accompanies a success."""
    http_status: int = 0
    """The status with which a first request was answered."""


class ListenersRead(NamedTuple):
    """RunProbe of the kind LISTENING finished."""

    container: str
    id: str
    listeners: PodListeners | None
    """None if they could not be read."""


class HookFinished(NamedTuple):
    """RunHook finished. `why` is the error, or "" on success."""

    container: str
    id: str
    hook: LifecycleHook
    why: str


class PodEvicted(NamedTuple):
    """The node evicts the pod."""

    message: str
    grace_s: int
    pressure: bool = False
    """True for node pressure, and False if the pod exceeded one of its own limits."""


class HostShuttingDown(NamedTuple):
    """The host is shutting down. `grace_s` is the most time that the pod has left."""

    grace_s: int


class NodeStopping(NamedTuple):
    """`holdfast down` stops the node.

    A host shutdown marks every pod as Failed, whereas this fails only pods that cannot restart.
    """

    grace_s: int
    """The most time that the pod has left."""


class PodCleaned(NamedTuple):
    """CleanPod succeeded, and nothing of the pod is left on the host."""


class CleanFailed(NamedTuple):
    """CleanPod failed and will be retried."""

    message: str


class SandboxStopFailed(NamedTuple):
    """StopSandbox failed and will be retried."""


class Ticked(NamedTuple):
    """The state machine's deadline has passed."""


Event: TypeAlias = (
    PodChanged
    | PodRemoved
    | PodRejected
    | VolumesReady
    | VolumesFailed
    | SandboxStarted
    | SandboxFailed
    | SandboxExited
    | OrphansFound
    | OrphansExited
    | DependenciesPending
    | PoliciesPending
    | PoliciesApplied
    | ImageReady
    | ImageFailed
    | ImagesImported
    | ContainerStarted
    | ContainerFailed
    | ContainerExited
    | ContainerOutOfMemory
    | ResizeEvaluated
    | ContainerResized
    | ServicesLeft
    | ContainerDisrupted
    | RestartAnnounced
    | RestartRequested
    | StopFailed
    | ProbeFinished
    | ListenersRead
    | HookFinished
    | PodEvicted
    | HostShuttingDown
    | NodeStopping
    | PodCleaned
    | CleanFailed
    | SandboxStopFailed
    | Ticked
)
