"""What the leader remembers about a change and its pods.

All times are in Unix seconds on the leader's clock. A time of 0 means "not yet".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.apps.v1.apps_pb2 import DaemonSet, Deployment, ReplicaSet
from holdfast.api.batch.v1.batch_pb2 import Job
from holdfast.api.objects import conditions, dependencies
from holdfast.api.rpc.v1.sessions_pb2 import PodStep

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.messages import Workload
    from holdfast.api.values.traceparent import TraceParent
    from holdfast.control.store.commands import Key

PODS = "pods"
DEPLOYMENTS = "deployments.apps"
REPLICA_SETS = "replicasets.apps"
STATEFUL_SETS = "statefulsets.apps"
DAEMON_SETS = "daemonsets.apps"
JOBS = "jobs.batch"
KINDS = {
    DEPLOYMENTS: "Deployment",
    REPLICA_SETS: "ReplicaSet",
    STATEFUL_SETS: "StatefulSet",
    DAEMON_SETS: "DaemonSet",
    JOBS: "Job",
    PODS: "Pod",
}
"""The kinds whose changes are traced, by resource."""
STEPS_MAX = 32
"""The most steps that are kept of what a node does for one pod."""
TEXT_CHARACTERS_MAX = 300
_STARTING = ("ContainerCreating", "PodInitializing")


class NodeStep(NamedTuple):
    """Something that a node does for a pod, from its first attempt to the end of its last."""

    started_at: float
    ended_at: float
    """0 until an attempt succeeds."""
    failures: int
    error: str
    """Why the last attempt failed, until one succeeds."""
    detail: str


class ScalingStep(NamedTuple):
    """A write of the Deployment controller to a ReplicaSet."""

    replica_set: str
    replicas: int
    started_at: float
    """The latest of the change, the previous such write, and a pod becoming available."""
    ended_at: float


@dataclass(slots=True, eq=False)
class PodRecord:
    """The progress of one pod."""

    key: Key
    uid: str
    owner: str
    """The name of the pod's ReplicaSet, if it belongs to a Deployment."""
    requested_at: float
    """When its controller was asked for it. 0 if the trace begins with the pod."""
    created_at: float
    gates: tuple[str, ...] = ()
    """The scheduling gates that it was created with."""
    ungated_at: float = 0.0
    node: str = ""
    bound_at: float = 0.0
    needs_scheduler: bool = True
    """False if the pod was created with a node."""
    steps: dict[tuple[int, str], NodeStep] = field(default_factory=dict)
    """By PodStep.Kind and container."""
    inits_ended_at: dict[str, float] = field(default_factory=dict)
    """When each init container was reported to have succeeded."""
    probe_error: str = ""
    ready_at: float = 0.0
    """When it became ready, or succeeded without that."""
    listed_at: float = 0.0
    """When an EndpointSlice first listed it as ready."""
    slice_revision: int = 0
    applied_at: float = 0.0
    """When the latest proxy so far applied `slice_revision`."""
    awaits_proxies: bool = False
    problem: str = ""
    """What the pod's status says that it waits for, or why it failed."""
    is_failing: bool = False
    """Whether `problem` is a failure, as opposed to an ordinary wait."""
    ended_at: float = 0.0
    """When the leader stopped following it."""

    def observe(self, pod: Pod, now: float) -> None:
        """Note the progress in a new version of the pod."""
        if self.gates and not self.ungated_at and not pod.spec.schedulingGates:
            self.ungated_at = now
        if not self.node and pod.spec.nodeName:
            self.node, self.bound_at = pod.spec.nodeName, now
        status = pod.status
        for container in status.initContainerStatuses:
            if container.state.HasField("terminated") and not container.state.terminated.exitCode:
                self.inits_ended_at.setdefault(container.name, now)
        if status.phase == "Succeeded" or conditions.is_true(status.conditions, "Ready"):
            self.ready_at, self.problem, self.is_failing = now, "", False
        else:
            problem, self.is_failing = _problem_of(pod)
            self.problem = problem[:TEXT_CHARACTERS_MAX]

    def add_step(self, report: PodStep, now: float) -> None:
        """Note a node's report, which arrived at `now`. Only a step's first success counts."""
        error = report.error[:TEXT_CHARACTERS_MAX]
        if report.kind == PodStep.PROBE:
            self.probe_error = error
            return
        key = (report.kind, report.container[:TEXT_CHARACTERS_MAX])
        step = self.steps.get(key)
        if step is None and len(self.steps) < STEPS_MAX:
            started_at = max(now - report.started_ago_us / 1e6, self.bound_at)
            step = NodeStep(started_at, 0.0, 0, "", "")
        if step is None or step.ended_at:
            return
        step = step._replace(detail=report.detail[:TEXT_CHARACTERS_MAX] or step.detail)
        if error:
            step = step._replace(failures=step.failures + 1, error=error)
        elif report.HasField("ended_ago_us"):
            ended_at = max(now - report.ended_ago_us / 1e6, step.started_at)
            step = step._replace(ended_at=ended_at, error="")
        self.steps[key] = step


@dataclass(slots=True, eq=False)
class TraceRecord:
    """One change to a workload, or the creation of a pod that belongs to no such change."""

    key: Key
    uid: str
    action: str
    """One of "create", "scale" and "update"."""
    revision: int
    seed: int
    """128 random bits, from which the IDs of the trace and its spans are derived."""
    committed_at: float
    triggered_at: float
    """When a Deployment's controller last had a new reason to act."""
    requested_at: float = 0.0
    """When the write began."""
    user: str = ""
    parent: TraceParent | None = None
    scalings: list[ScalingStep] = field(default_factory=list)
    replica_sets: dict[str, tuple[str, float]] = field(default_factory=dict)
    """The name of each scaled ReplicaSet and the time of its last scaling, by UID."""
    pods: list[PodRecord] = field(default_factory=list)
    omitted_pods: int = 0
    error: str = ""
    """Why the controller's last attempt to create a pod was rejected."""
    waiting: str = ""
    """The dependencies that the workload last waited for."""
    observed_at: float = 0.0
    """When the workload's status first reflected the change."""
    settled_at: float = 0.0
    """When the change could cause no more pods: all exist, or another change has replaced it."""
    closed_at: float = 0.0
    """When the leader stopped following it."""

    def observe(self, workload: Workload, now: float) -> bool:
        """Note a new status of the workload, and return whether all of its pods now exist."""
        if awaited := dependencies.awaited_text(workload):
            self.waiting = awaited[:TEXT_CHARACTERS_MAX]
        generation = workload.metadata.generation
        if not isinstance(workload, Job) and workload.status.observedGeneration < generation:
            return False
        self.observed_at = self.observed_at or now
        return _has_all_pods(workload)


def _has_all_pods(workload: Workload) -> bool:
    if isinstance(workload, Job):
        spec, status = workload.spec, workload.status
        started = status.active + status.succeeded
        is_over = any(conditions.is_true(status.conditions, end) for end in ("Complete", "Failed"))
        return is_over or spec.suspend or started >= (spec.completions or spec.parallelism)
    if isinstance(workload, DaemonSet):
        counts, on_delete = workload.status, workload.spec.updateStrategy.type == "OnDelete"
        current = counts.currentNumberScheduled if on_delete else counts.updatedNumberScheduled
        return current >= counts.desiredNumberScheduled
    existing, desired = workload.status.replicas, workload.spec.replicas
    if isinstance(workload, ReplicaSet):
        return existing >= desired
    if isinstance(workload, Deployment):
        return workload.spec.paused or workload.status.updatedReplicas == existing == desired
    strategy = workload.spec.updateStrategy
    kept = desired if strategy.type == "OnDelete" else strategy.rollingUpdate.partition
    return existing >= desired and workload.status.updatedReplicas >= desired - kept


def _problem_of(pod: Pod) -> tuple[str, bool]:
    """Return why a pod is not ready, and whether that is a failure."""
    status = pod.status
    if not pod.spec.nodeName:
        scheduled = conditions.condition(status.conditions, "PodScheduled")
        if scheduled is None or pod.spec.schedulingGates:
            return "", False
        return scheduled.message, scheduled.status == "False"
    wait = ""
    for container in (*status.initContainerStatuses, *status.containerStatuses):
        state = container.state
        exited = (state if state.HasField("terminated") else container.lastState).terminated
        if exited.exitCode:
            text = f"container {container.name} exited with code {exited.exitCode}"
            return f"{text} ({exited.reason})", True
        if state.waiting.reason and state.waiting.reason not in _STARTING:
            return f"{state.waiting.reason}: {state.waiting.message}", True
        wait = wait or state.waiting.message
    if status.phase == "Failed":
        return status.message or status.reason or "the pod failed", True
    return wait, False
