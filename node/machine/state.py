"""The state of a pod's state machine.

It is plain data. `transitions` applies events to it, `sync` derives instructions from it, `status`
turns it into a PodStatus, and `adoption` rebuilds it after an agent restart.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import run_states
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.pods.ephemeral import as_container
from holdfast.api.objects.pods.restarts import can_restart_all
from holdfast.node.machine.backoff import (
    CRASH_FIRST_S,
    CRASH_MAX_S,
    JOB_CRASH_FIRST_S,
    JOB_CRASH_MAX_S,
    RetryBackoff,
)
from holdfast.node.machine.containers import ContainerRecord, ContainerStage
from holdfast.node.machine.events import OrphansFound
from holdfast.node.specs.mounts import has_account_files
from holdfast.runtime import traits

DEFAULT_GRACE_S = 30


class SandboxState(StrEnum):
    """The state of the pod's sandbox."""

    NONE = "none"
    STARTING = "starting"
    READY = "ready"
    DEAD = "dead"  # It exited. Its containers must stop before a new one is created.


class PodLifecycle(StrEnum):
    """The stage of a pod's life on this node."""

    LIVE = "live"
    """The pod should be running."""
    OVER = "over"  # All containers have exited for good, and the pod awaits deletion.
    ENDING = "ending"  # The pod is deleted, and its containers are being stopped.
    CLEANING = "cleaning"
    """The containers have exited, and the sandbox, volumes and files are being removed."""
    GONE = "gone"
    """Nothing of the pod is left on the host."""


EVICTED = "Evicted"
"""The status reason of a pod that its node evicted."""


class PodFailure(NamedTuple):
    """Why a pod must end before its containers do, as its status reports it."""

    reason: str
    message: str
    grace_s: int | None = None
    """The grace period to use. None means the pod's own."""
    disrupts: bool = False
    """Whether the pod gets the DisruptionTarget condition.

    The condition lets controllers avoid counting the failure against the workload.
    """

    @property
    def phase(self) -> str:
        """The pod's last phase. It has not failed if it was told to stop."""
        return "Succeeded" if self.reason == run_states.HALTED_REASON else "Failed"


SANDBOX_LOST = PodFailure(
    "SandboxLost",
    "The pod's sandbox is gone, and restartPolicy: Never does not allow it to start over.",
)


class PendingResize:
    """A resize that the pod's spec requests and that has not been allocated yet.

    - `generation`: the generation of the pod object that requests it.
    - `pod_resources`: the desired pod-level resources.
    - `in_flight`: an EvaluateResize instruction is in progress.
    - `reason`, `message`: why it is not allocated.
    - `retry_at`: when to evaluate it again.
    """

    __slots__ = ("generation", "in_flight", "message", "pod_resources", "reason", "retry_at")

    def __init__(self, generation: int, pod_resources: core.ResourceRequirements) -> None:
        self.generation = generation
        self.pod_resources = pod_resources
        self.in_flight = False
        self.reason = self.message = ""
        self.retry_at = 0.0


class PolicyWait:
    """The wait for NetworkPolicy that precedes the first container of each sandbox."""

    __slots__ = ("applied", "message", "revision", "sandbox_id")

    def __init__(self, revision: int) -> None:
        self.revision = revision
        """The pod's revision when the agent received it, or 0 for a static pod."""
        self.sandbox_id = ""
        """The last sandbox for which the wait began."""
        self.applied = False
        """Whether the policies are in force for that sandbox, so that the wait is over."""
        self.message = ""
        """Why the pod is still waiting, or "" if no NetworkPolicy is known to exist."""


class DrainState(StrEnum):
    """The progress of draining the endpoints of a terminating pod."""

    NONE = "none"  # Draining was not requested yet.
    WAITING = "waiting"  # The pod is still serving.
    OVER = "over"
    """The pod gets only the new connections that no ready endpoint can take."""


def _belongs_to_job(pod: core.Pod) -> bool:
    return any(owner.controller and owner.kind == "Job" for owner in pod.metadata.ownerReferences)


class PodState:
    """The state of one pod on this node.

    - `pod`: the API object, except that spec.resources holds the allocated pod-level resources.
    - `runtime_name`: the scheme of the container IDs in the status.
    - `dirty`: the status may have changed since the status writer cleared this flag.
    - `deleting`: the DeletePod instruction was emitted.
    - `removed`: the API object no longer exists.
    - `inits_done`: how many init containers have completed in this sandbox. A sidecar that restarts
      later does not reduce it.
    - `can_restart_all`: a container has a RestartAllContainers rule.
    - `restarting_all`: such a rule has matched, and the other containers are being killed.
    - `sandbox_stopped`: the StopSandbox instruction was emitted for a finished pod.
    - `close_retry`, `clean_retry`: the backoff after a failed StopSandbox, and a failed CleanPod.
    - `failure`: set once the pod must fail and its containers are being stopped.
    - `mount_error`: why the last attempt to mount the volumes failed, until one succeeds.
    - `port_error`: set if the last attempt to run a sandbox found a host port in use.
    - `dependency_wait`: what the pod waits for after its node's start, or "".
    - `orphans`: set while the pod may have processes that the runtime has lost. Its fields are
      empty until that is certain.
    - `policy_wait`: None if the pod is on the host network or on a simulated node.
    - `grace_s`: the grace period, set once the pod is terminating.
    - `concluded`: the pod has finished, or had finished before its deletion began.
    - `final_phase`: Succeeded or Failed if the object had that phase when this state was created,
      or else "".
    - `suspend_grace_s`: the grace period, set once the node is being stopped. Nothing in the pod
      starts after that.
    """

    __slots__ = (
        "additional_ips",
        "can_restart_all",
        "clean_retry",
        "close_retry",
        "concluded",
        "conditions",
        "containers",
        "deleting",
        "dependency_wait",
        "dirty",
        "drain",
        "ephemerals",
        "failure",
        "final_phase",
        "grace_s",
        "inits",
        "inits_done",
        "ip",
        "lifecycle",
        "mount_error",
        "mount_retry",
        "mounting",
        "orphans",
        "pending_resize",
        "pod",
        "policy_wait",
        "port_error",
        "removed",
        "restarting_all",
        "runtime_name",
        "sandbox_attempt",
        "sandbox_id",
        "sandbox_retry",
        "sandbox_state",
        "sandbox_stopped",
        "sidecars",
        "started_at",
        "suspend_grace_s",
        "uid",
        "volumes_ready",
    )

    def __init__(
        self,
        pod: core.Pod,
        now: float,
        crash_max_s: float = CRASH_MAX_S,
        crash_first_s: float = CRASH_FIRST_S,
    ) -> None:
        """`crash_max_s` and `crash_first_s` are the longest and the first restart delay."""
        self.pod = pod
        self.uid = pod.metadata.uid
        self.runtime_name = traits.DEFAULT.name
        spec, status = pod.spec, pod.status
        if spec.restartPolicy == "OnFailure" and _belongs_to_job(pod):
            crash_first_s = max(crash_first_s, JOB_CRASH_FIRST_S)
            crash_max_s = max(crash_max_s, JOB_CRASH_MAX_S)
        self.inits, self.containers = (
            [
                ContainerRecord(
                    item, init=init, crash_max_s=crash_max_s, crash_first_s=crash_first_s
                )
                for item in items
            ]
            for init, items in ((True, spec.initContainers), (False, spec.containers))
        )
        self.sidecars = [record for record in self.inits if record.sidecar]
        self.ephemerals: list[ContainerRecord] = []
        self.add_ephemerals(spec)
        self.inits_done = 0
        self.can_restart_all = any(can_restart_all(record.spec) for record in self.records())
        self.restarting_all = False
        self.pending_resize: PendingResize | None = None
        is_finished = status.phase in ("Succeeded", "Failed")
        self.lifecycle = PodLifecycle.OVER if is_finished else PodLifecycle.LIVE
        self.concluded = is_finished
        self.final_phase = status.phase if is_finished else ""
        self.suspend_grace_s: int | None = None
        self.dirty = not is_finished
        self.sandbox_stopped = False
        self.sandbox_state = SandboxState.NONE
        self.sandbox_id = ""
        self.sandbox_attempt = 0
        self.ip = ""
        self.additional_ips: tuple[str, ...] = ()
        self.volumes_ready = not (spec.volumes or has_account_files(pod))
        self.mounting = False
        self.mount_error = self.port_error = self.dependency_wait = ""
        self.policy_wait: PolicyWait | None = None
        self.orphans: OrphansFound | None = None
        self.deleting = False
        self.drain = DrainState.NONE
        self.removed = False
        self.failure: PodFailure | None = None
        if is_finished and status.reason:
            self.failure = PodFailure(status.reason, status.message)
        self.started_at = float(status.startTime.seconds) or now
        # Condition type → status and transition time in Unix seconds.
        self.conditions: dict[str, tuple[str, int]] = {}
        self.grace_s: int | None = None
        self.mount_retry = RetryBackoff()
        self.sandbox_retry = RetryBackoff()
        self.clean_retry = RetryBackoff()
        self.close_retry = RetryBackoff()

    def add_ephemerals(self, spec: core.PodSpec) -> None:
        """Add the ephemeral containers that are new in the spec. They can never be removed."""
        if not spec.ephemeralContainers:
            return
        known_names = {record.name for record in self.ephemerals}
        for ephemeral in spec.ephemeralContainers:
            container = as_container(ephemeral)
            if container.name not in known_names:
                target = ephemeral.targetContainerName
                self.ephemerals.append(ContainerRecord(container, init=False, target=target))

    def records(self) -> Iterator[ContainerRecord]:
        """Yield the init containers, the containers and the ephemeral containers."""
        yield from self.inits
        yield from self.containers
        yield from self.ephemerals

    def find(self, name: str) -> ContainerRecord | None:
        """Return a container by its name, which is unique across all three kinds."""
        for record in (*self.containers, *self.inits, *self.ephemerals):
            if record.name == name:
                return record
        return None

    @property
    def initialized(self) -> bool:
        """Whether all init containers have completed."""
        return self.inits_done == len(self.inits)

    def initialize(self) -> None:
        """Advance past the init containers that have completed."""
        while self.inits_done < len(self.inits) and self.inits[self.inits_done].done:
            self.inits_done += 1

    def active_containers(self) -> Sequence[ContainerRecord]:
        """Return the containers that should run now.

        These are the first unfinished init container, or after initialization all regular
        containers, plus the sidecars before them. Ephemeral containers always run, because they are
        used to debug the others.
        """
        if self.ephemerals:
            return [*self._active_containers(), *self.ephemerals]
        return self._active_containers()

    def _active_containers(self) -> Sequence[ContainerRecord]:
        if not self.inits:
            return self.containers
        if self.initialized:
            return [*self.sidecars, *self.containers]
        before = self.inits[: self.inits_done]
        return [*(item for item in before if item.sidecar), self.inits[self.inits_done]]

    @property
    def finished(self) -> bool:
        """Whether the pod's work is over, so that only sidecars could still run.

        Either all regular containers have exited for good, or an init container has failed.
        """
        for record in self.inits[self.inits_done : self.inits_done + 1]:
            if record.stage is ContainerStage.STOPPED and not record.sidecar:
                return not record.done
        # A loop costs half as much as a generator here.
        for record in self.containers:  # noqa: SIM110
            if record.stage is not ContainerStage.STOPPED:
                return False
        return True

    @property
    def is_terminating(self) -> bool:
        """Whether the pod is stopping, and EndpointSlices list it as terminating.

        They never list a static pod as terminating, because its mirror pod is deleted only later.
        """
        is_stopped = self.lifecycle is PodLifecycle.LIVE and run_states.is_halted(self.pod)
        is_ending = is_stopped or self.lifecycle is PodLifecycle.ENDING
        return is_ending and not self.removed and not mirrors.is_static(self.pod)

    @property
    def serves(self) -> bool:
        """Whether the pod may receive traffic: its containers and sidecars are all ready."""
        if self.lifecycle is not PodLifecycle.LIVE and self.lifecycle is not PodLifecycle.ENDING:
            return False
        return all(record.ready for record in (*self.sidecars, *self.containers))

    def waits_for_policies(self, sandbox_id: str) -> bool:
        """Return whether the sandbox is ready, and its containers still wait for NetworkPolicy."""
        wait = self.policy_wait
        return (
            wait is not None
            and not wait.applied
            and wait.sandbox_id == sandbox_id == self.sandbox_id
            and self.sandbox_state is SandboxState.READY
            and self.lifecycle is PodLifecycle.LIVE
        )

    @property
    def wait_message(self) -> str:
        """Why no container of the pod can start, or ""."""
        if self.policy_wait is not None and self.waits_for_policies(self.sandbox_id):
            return self.mount_error or self.policy_wait.message
        return self.mount_error or self.port_error or self.dependency_wait

    def outlives(self, record: ContainerRecord) -> bool:
        """Return whether the sidecar `record` must wait for other containers before it stops.

        It waits for the regular containers and for later sidecars. This is False for a container
        that is not a sidecar.
        """
        if not record.sidecar:
            return False
        later = self.sidecars[self.sidecars.index(record) + 1 :]
        return any(other.busy for other in (*self.containers, *later))

    def busy(self) -> bool:
        """Return whether the pod has a process or may be about to get one."""
        if self.orphans is not None:
            return True
        return any(record.busy for record in (*self.containers, *self.inits, *self.ephemerals))

    def spec_grace_s(self) -> int:
        """Return the grace period from the pod's spec."""
        spec = self.pod.spec
        if spec.HasField("terminationGracePeriodSeconds"):
            return spec.terminationGracePeriodSeconds
        return DEFAULT_GRACE_S

    def expires_at(self) -> float:
        """Return when activeDeadlineSeconds expires, in Unix seconds, or infinity if unset."""
        if not self.pod.spec.HasField("activeDeadlineSeconds"):
            return float("inf")
        return self.started_at + self.pod.spec.activeDeadlineSeconds
