"""Docker's stopped, ended and kept containers, as a state machine over workloads and their pods.

A container of Docker can be created without running, be stopped, or end by itself, and it keeps its
logs and the files outside its volumes until it starts again. A Deployment has only a number of
replicas, and replaces every pod that ends. The difference is the run state, which each workload and
each pod has in one annotation. An object without it is in the first state of each machine below.

A workload has three machines, because their states occur in every combination:

- `RunDemand` is what the user has asked for. Commands and releases move it, in the write that sets
  `replicas` or `suspend`.
- `PodRetention` says whether the pods of a Deployment without replicas are halted or deleted.
- `RunEnding` says how its pods have ended by themselves. A pod may end if `may_complete` holds. Its
  replica is then taken away instead of being replaced, in the commit that makes the pod `ENDED`, so
  each pod counts once.

A pod has one machine, `PodRun`. One that is no longer `ACTIVE` finishes but is not deleted, and its
node keeps the exited containers. When the service starts again, each new pod names such a kept pod
in `files_from`, goes to its node and takes its files over. The kept pod is deleted after that. A
Job's next run does the same with the pods that its predecessor has left as orphans.

Three rules connect the machines:

1. An event goes to all machines of an object. A state without an entry in `TRANSITIONS` stays.
2. The spec has the last word, because anyone may scale a workload without knowing of its state.
   `CREATED`, `STOPPED`, `KEPT` and `COMPLETED` hold only while the workload has no replicas, and
   `FAILED` while it has the number that the failure has left. The functions here check that.
3. A Deployment whose `KEPT` or ending no longer holds `was_started_again`. It stays so until its
   new pods exist, and have chosen their kept pods. The other kept pods are then deleted, and the
   Deployment is `cleared`.

Anyone who may edit an object can write the annotation, so an invalid one is read as no state.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from enum import Enum, StrEnum, auto
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from holdfast.api import release
from holdfast.api.objects import old_run_states, readiness, records
from holdfast.api.objects.labels import COMPOSE_PROJECT

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import ContainerStatus, Node, Pod, PodTemplateSpec
    from holdfast.api.objects.old_run_states import StateFields

RUN_STATE = "holdfast.dev/run-state"
"""A `WorkloadRunState` or a `PodRunState` as JSON, without the fields that have their default."""
WORKLOAD_KEYS = (RUN_STATE, *old_run_states.WORKLOAD_KEYS)
"""All annotations that can hold the state of a workload."""
FEATURE = "RunStates"
"""The `status.declaredFeatures` entry of nodes that read `RUN_STATE`."""
HALTED_REASON = "Stopped"
"""The status reason of a pod that has finished because it is `HALTED`."""

# These are settings, and no event changes them.
MAY_COMPLETE = "holdfast.dev/may-complete"
"""On a pod template, with the value "true": a container that exits with 0 is not restarted."""
MAX_RESTARTS = "holdfast.dev/max-restarts"
"""On a Deployment, from which its pods get it: how often a failed container is restarted.

It lets the pods complete too. It is not in the template, so that changing it replaces no pod.
"""
CONFIG_HASH = "holdfast.dev/config-hash"
"""On the pod template of a service's Job: a hash that also covers the values of its variables."""
RESTARTED_AT = "holdfast.dev/restartedAt"
"""On a pod template: the time of a restart that replaces the pods, and changes no container."""


class RunDemand(StrEnum):
    """Whether the user wants a workload to run."""

    STARTED = "Started"
    CREATED = "Created"
    """It is stopped, and has not been started since `compose create` or `run` wrote it."""
    STOPPED = "Stopped"


class PodRetention(StrEnum):
    """What becomes of a Deployment's pods when it is scaled to 0."""

    DELETED = "Deleted"
    KEPT = "Kept"


class RunEnding(StrEnum):
    """How the pods of a Deployment have ended by themselves."""

    NONE = "None"
    COMPLETED = "Completed"
    """All of them have exited with 0."""
    FAILED = "Failed"
    """At least one has used up its restarts."""
    OVER = "Over"
    """A release has brought the failed replicas back, whatever their number is now."""


class PodRun(StrEnum):
    """Whether a pod stands for a replica."""

    ACTIVE = "Active"
    HALTED = "Halted"
    """Its node stops the containers, and the pod then succeeds."""
    ENDED = "Ended"
    """It has ended by itself, and its replica was taken away."""


class RunEvent(Enum):
    """What commands, releases and controllers do to a workload or a pod."""

    CREATE = auto()
    STOP = auto()
    START = auto()
    KEEP_PODS = auto()
    """The stop is one after which the service gets its files back."""
    RELEASE_PODS = auto()
    """The new pods have chosen among the kept ones."""
    COMPLETE = auto()
    """A pod has exited with 0. A Deployment gets this only for its last replica."""
    FAIL = auto()
    """A pod has used up its restarts."""
    REVIVE = auto()
    """A release gives a Deployment its failed replicas again."""
    FORGET_ENDING = auto()


TRANSITIONS: Mapping[StrEnum, Mapping[RunEvent, StrEnum]] = {
    RunDemand.STARTED: {RunEvent.CREATE: RunDemand.CREATED, RunEvent.STOP: RunDemand.STOPPED},
    RunDemand.CREATED: {RunEvent.START: RunDemand.STARTED},
    RunDemand.STOPPED: {RunEvent.CREATE: RunDemand.CREATED, RunEvent.START: RunDemand.STARTED},
    PodRetention.DELETED: {RunEvent.KEEP_PODS: PodRetention.KEPT},
    PodRetention.KEPT: {RunEvent.RELEASE_PODS: PodRetention.DELETED},
    RunEnding.NONE: {RunEvent.COMPLETE: RunEnding.COMPLETED, RunEvent.FAIL: RunEnding.FAILED},
    RunEnding.COMPLETED: {RunEvent.FORGET_ENDING: RunEnding.NONE},
    RunEnding.FAILED: {RunEvent.FORGET_ENDING: RunEnding.NONE, RunEvent.REVIVE: RunEnding.OVER},
    RunEnding.OVER: {RunEvent.FORGET_ENDING: RunEnding.NONE},
    PodRun.ACTIVE: {
        RunEvent.STOP: PodRun.HALTED,
        RunEvent.COMPLETE: PodRun.ENDED,
        RunEvent.FAIL: PodRun.ENDED,
    },
    PodRun.HALTED: {},
    PodRun.ENDED: {},
}

_StateT = TypeVar("_StateT", bound=StrEnum)


def _next(state: _StateT, event: RunEvent) -> _StateT:
    return type(state)(TRANSITIONS[state].get(event, state))


class StateLayout(Enum):
    """How a state is written. Both layouts are always read."""

    ONE_KEY = auto()
    OLD_KEYS = auto()
    """That of `old_run_states`, while a program of 0.5.0 may have to read the state."""


def workload_layout(storage_format: int) -> StateLayout:
    """Return the layout for the workloads of a cluster that writes this data format."""
    return StateLayout.ONE_KEY if storage_format >= release.RUN_STATES else StateLayout.OLD_KEYS


def pod_layout(storage_format: int, node: Node | None) -> StateLayout:
    """Return the layout for a pod on this node, which an upgrade may have skipped."""
    is_upgraded = node is not None and FEATURE in node.status.declaredFeatures
    return workload_layout(storage_format) if is_upgraded else StateLayout.OLD_KEYS


class ReplicaFailure(NamedTuple):
    """The last failure for which a Deployment has lost a replica."""

    pod: str
    container: str
    exit_code: int
    lost: int
    """How many replicas it has lost to failures."""
    replicas: int
    """How many are left. If the Deployment has another number, it was scaled since."""


class WorkloadRunState(NamedTuple):
    """The stored state of a Deployment, Job or CronJob, which its spec may have overruled."""

    demand: RunDemand = RunDemand.STARTED
    replicas: int = 0
    """Unless it is `STARTED`, how many pods it gets when the whole application starts."""
    pods: PodRetention = PodRetention.DELETED
    ending: RunEnding = RunEnding.NONE
    failure: ReplicaFailure | None = None
    """It is set if the ending is `FAILED`."""

    def after(self, event: RunEvent) -> WorkloadRunState:
        """Return the state to which an event leads."""
        demand, ending = _next(self.demand, event), _next(self.ending, event)
        return self._replace(demand=demand, pods=_next(self.pods, event), ending=ending).trimmed()

    def merged(self, base: WorkloadRunState, wanted: WorkloadRunState) -> WorkloadRunState:
        """Return this state with the fields that differ from `base` to `wanted`."""
        return WorkloadRunState(
            self.demand if base.demand is wanted.demand else wanted.demand,
            self.replicas if base.replicas == wanted.replicas else wanted.replicas,
            self.pods if base.pods is wanted.pods else wanted.pods,
            self.ending if base.ending is wanted.ending else wanted.ending,
            self.failure if base.failure == wanted.failure else wanted.failure,
        ).trimmed()

    def failure_at(self, replicas: int) -> ReplicaFailure | None:
        """Return the failure if it holds for a Deployment with this number of replicas."""
        return self.failure if self.failure and self.failure.replicas == replicas else None

    def annotations(self, layout: StateLayout) -> dict[str, str | None]:
        """Return the annotations that store the state, with None for those to remove."""
        fields = _fields_of(self) | ({"failure": self.failure._asdict()} if self.failure else {})
        return _encoded(fields, old_run_states.workload_annotations(fields), layout)

    def trimmed(self) -> WorkloadRunState:
        """Return the state without the data of the states that it is not in."""
        return self._replace(
            replicas=0 if self.demand is RunDemand.STARTED else self.replicas,
            failure=self.failure if self.ending is RunEnding.FAILED else None,
        )


class PodRunState(NamedTuple):
    """The state of a pod."""

    run: PodRun = PodRun.ACTIVE
    files_from: str = ""
    """The UID of the finished pod, in the same namespace, whose files its containers get."""
    changed: str = ""
    """The containers that begin with their image's files nonetheless, with commas."""

    def after(self, event: RunEvent) -> PodRunState:
        """Return the state to which an event leads."""
        return self._replace(run=_next(self.run, event))

    def annotations(self, layout: StateLayout) -> dict[str, str | None]:
        """Return the annotations that store the state, with None for those to remove."""
        fields = _fields_of(self)
        return _encoded(fields, old_run_states.pod_annotations(fields), layout)


_NEW_WORKLOAD, _NEW_POD = WorkloadRunState(), PodRunState()


def _fields_of(state: WorkloadRunState | PodRunState) -> StateFields:
    defaults = state._field_defaults
    return {name: value for name, value in state._asdict().items() if value != defaults[name]}


def _encoded(
    fields: StateFields, old: dict[str, str | None], layout: StateLayout
) -> dict[str, str | None]:
    if layout is StateLayout.OLD_KEYS:
        return {RUN_STATE: None, **old}
    text = json.dumps(fields, separators=(",", ":")) if fields else None
    return {RUN_STATE: text, **dict.fromkeys(old)}


def _decoded(annotations: Mapping[str, str], old: StateFields) -> StateFields:
    """Return the stored fields. Writing `RUN_STATE` removes the old keys, so those are newer."""
    try:
        fields = json.loads(text) if (text := annotations.get(RUN_STATE)) else None
    except (ValueError, RecursionError):
        return old
    return fields | old if isinstance(fields, dict) else old


def _failure_in(value: object) -> ReplicaFailure | None:
    try:
        failure = records.checked(ReplicaFailure(**value)) if isinstance(value, dict) else None
    except (ValueError, TypeError, RecursionError):
        return None
    return failure if failure and [*map(type, failure)] == [str, str, int, int, int] else None


def workload_state(annotations: Mapping[str, str]) -> WorkloadRunState:
    """Return the state in a workload's annotations."""
    if not (fields := _decoded(annotations, old_run_states.workload_fields(annotations))):
        return _NEW_WORKLOAD
    try:
        demand = RunDemand(str(fields.get("demand", RunDemand.STARTED)))
        pods = PodRetention(str(fields.get("pods", PodRetention.DELETED)))
        ending = RunEnding(str(fields.get("ending", RunEnding.NONE)))
    except (ValueError, RecursionError):
        return _NEW_WORKLOAD
    replicas, failure = fields.get("replicas", 0), _failure_in(fields.get("failure"))
    if type(replicas) is not int or not 0 <= replicas < 2**31:
        return _NEW_WORKLOAD
    state = WorkloadRunState(demand, replicas, pods, ending, failure).trimmed()
    return state if failure else state.after(RunEvent.REVIVE)


def pod_state(pod: Pod | PodTemplateSpec) -> PodRunState:
    """Return the state of a pod, or that with which the pod of a template begins."""
    annotations = pod.metadata.annotations
    if not (fields := _decoded(annotations, old_run_states.pod_fields(annotations))):
        return _NEW_POD
    run, uid, changed = (fields.get(name, each) for name, each in _NEW_POD._asdict().items())
    if not (isinstance(uid, str) and isinstance(changed, str) and (uid + changed).isascii()):
        return _NEW_POD
    return PodRunState(PodRun(str(run)), uid, changed) if run in [*PodRun] else _NEW_POD


def store(
    holder: Deployment | Pod | PodTemplateSpec,
    state: WorkloadRunState | PodRunState,
    layout: StateLayout,
) -> None:
    """Write a state into a message, in place."""
    for key, value in state.annotations(layout).items():
        if value is None:
            holder.metadata.annotations.pop(key, None)
        else:
            holder.metadata.annotations[key] = value


def may_complete(pod: Pod | PodTemplateSpec) -> bool:
    """Return whether a successful exit ends the pod, or the pods of the template."""
    return pod.metadata.annotations.get(MAY_COMPLETE) == "true" or max_restarts(pod) is not None


def max_restarts(holder: Pod | PodTemplateSpec | Deployment) -> int | None:
    """Return how often a failed container is restarted, or None if there is no limit."""
    text = holder.metadata.annotations.get(MAX_RESTARTS, "")
    return int(text) if text and re.fullmatch("[0-9]{1,10}", text) else None


def _state_of(deployment: Deployment) -> WorkloadRunState:
    return workload_state(deployment.metadata.annotations)


def is_stopped(deployment: Deployment) -> bool:
    """Return whether a Deployment has no replicas because it was stopped, or only created."""
    return not deployment.spec.replicas and _state_of(deployment).demand is not RunDemand.STARTED


def keeps_pods(deployment: Deployment) -> bool:
    """Return whether a Deployment has no replicas, and its pods are to stay."""
    return not deployment.spec.replicas and _state_of(deployment).pods is PodRetention.KEPT


def has_completed(deployment: Deployment) -> bool:
    """Return whether a Deployment has no replicas because all of them have completed."""
    return not deployment.spec.replicas and _state_of(deployment).ending is RunEnding.COMPLETED


def failure_of(deployment: Deployment) -> ReplicaFailure | None:
    """Return why a Deployment lacks replicas, unless it was scaled or started again since."""
    return _state_of(deployment).failure_at(deployment.spec.replicas)


def cleared(deployment: Deployment) -> WorkloadRunState:
    """Return a Deployment's state without the retention and the ending that no longer hold."""
    state = _state_of(deployment)
    if deployment.spec.replicas and state.pods is PodRetention.KEPT:
        state = state.after(RunEvent.RELEASE_PODS)
    if state.ending is RunEnding.NONE or has_completed(deployment) or failure_of(deployment):
        return state
    return state.after(RunEvent.FORGET_ENDING)


def was_started_again(deployment: Deployment) -> bool:
    """Return whether a Deployment was scaled since its pods were kept or ended."""
    return cleared(deployment) != _state_of(deployment)


def after_end(deployment: Deployment, pod: Pod, replicas: int) -> WorkloadRunState:
    """Return the state of a Deployment that the end of a pod reduces to `replicas`."""
    state = cleared(deployment)
    if failed := failed_container(pod):
        lost = deployment.spec.replicas - replicas + (state.failure.lost if state.failure else 0)
        code = failed.state.terminated.exitCode
        failure = ReplicaFailure(pod.metadata.name, failed.name, code, lost, replicas)
        return state.after(RunEvent.FAIL)._replace(failure=failure)
    if state.failure:
        return state._replace(failure=state.failure._replace(replicas=replicas))
    return state if replicas else state.after(RunEvent.COMPLETE)


def has_ended(pod: Pod) -> bool:
    """Return whether a pod has ended by itself. One that is deleted can exit with 0 too."""
    has_succeeded = pod.status.phase == "Succeeded"
    return not pod.metadata.HasField("deletionTimestamp") and (
        has_succeeded or failed_container(pod) is not None
    )


def failed_container(pod: Pod) -> ContainerStatus | None:
    """Return the container whose failure has ended a pod. An evicted pod has none."""
    if pod.status.phase != "Failed" or pod.status.reason:
        return None
    statuses = (*pod.status.containerStatuses, *pod.status.initContainerStatuses)
    return next((each for each in statuses if each.state.terminated.exitCode), None)


def is_retired(pod: Pod) -> bool:
    """Return whether a pod stands for no replica, because it is `HALTED` or `ENDED`."""
    return pod_state(pod).run is not PodRun.ACTIVE


def is_halted(pod: Pod) -> bool:
    """Return whether a pod has been told to stop. It may still be running."""
    return pod_state(pod).run is PodRun.HALTED


def is_uncounted(pod: Pod) -> bool:
    """Return whether a pod has ended by itself, and its replica has not been taken away."""
    return has_ended(pod) and not is_retired(pod)


def keeps_files(pod: Pod) -> bool:
    """Return whether a pod's containers find their own files again whenever they restart."""
    return COMPOSE_PROJECT in pod.metadata.labels


def was_shut_down(pod: Pod) -> bool:
    """Return whether a pod that keeps its files was terminated because its machine shut down."""
    from holdfast.api.objects import terminations

    return pod.status.reason == terminations.NODE_SHUTDOWN and keeps_files(pod)


def is_kept(pod: Pod) -> bool:
    """Return whether a pod has finished, and is retired or went down with its machine."""
    is_there = readiness.pod_finished(pod) and not pod.metadata.HasField("deletionTimestamp")
    return is_there and (is_retired(pod) or was_shut_down(pod))


def is_of_earlier_run(pod: Pod) -> bool:
    """Return whether a finished pod has outlived its Job, so that the next run gets its files."""
    is_orphan = CONFIG_HASH in pod.metadata.annotations and not pod.metadata.ownerReferences
    return is_orphan and readiness.pod_finished(pod)


def has_run(pod: Pod) -> bool:
    """Return whether a pod has got its own files: all of them, or all that it ever will."""
    started = [bool(status.containerID) for status in pod.status.containerStatuses]
    return any(started) and (all(started) or readiness.pod_finished(pod))


def seniority(pod: Pod) -> tuple[bool, int, int, str]:
    """Return the key that orders a service's replicas. A smaller scale keeps the first ones."""
    metadata, number = pod.metadata, pod.spec.hostname.rpartition("-")[2]
    is_new = not pod_state(pod).files_from
    created_s = metadata.creationTimestamp.seconds
    return is_new, int(number) if number.isdecimal() else 0, created_s, metadata.name


def superseded(pods: Iterable[Pod]) -> set[str]:
    """Return the UIDs of the pods whose files one of these pods has taken over, or is about to."""
    return {
        uid
        for pod in pods
        if (uid := pod_state(pod).files_from)
        if readiness.pod_active(pod) or has_run(pod)
    }
