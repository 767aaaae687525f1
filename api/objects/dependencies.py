"""The annotation with which a workload waits for other objects before its pods start.

The user writes `DEPENDS_ON`. The API server adds `STATUS` to such a workload, and gives its new
pods the scheduling gate `GATE` while their revision has not started. The dependency controller
records in `STATUS` that a revision may start, and then removes the gates.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.kinds.columns import waiting
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, owners, records, run_states, templates
from holdfast.api.values import names
from holdfast.system.structures.sized_caches import sized_cache

DEPENDS_ON = "holdfast.dev/depends-on"
COMPLETED_EARLIER = "holdfast.dev/completed-before-restore"
"""Marks a suspended Job as complete, because not everyone who restores it may write its status."""
MET_EARLIER = "holdfast.dev/met-before-restore"
"""Lists the dependencies of a restored workload that need not exist. Admission moves them into its
status."""
STATUS = waiting.STATUS
GATE = waiting.GATE
DEPENDENCIES_MAX = 32
"""The most dependencies in one annotation."""
TEXT_CHARACTERS_MAX = 10_000
"""The longest annotation. It has room for the most dependencies with the longest names."""
STARTED_MAX = 10
"""How many started revisions a workload remembers."""
INDEX = "dependencies"
"""The cache index of the objects that have dependencies. See `index_values`."""

PODS, SERVICES = "pods", "services"
JOBS, CRON_JOBS = "jobs.batch", "cronjobs.batch"
DEPLOYMENTS, REPLICA_SETS = "deployments.apps", "replicasets.apps"
STATEFUL_SETS, DAEMON_SETS = "statefulsets.apps", "daemonsets.apps"
WORKLOADS: Mapping[str, str] = {
    "Deployment": DEPLOYMENTS,
    "StatefulSet": STATEFUL_SETS,
    "DaemonSet": DAEMON_SETS,
    "ReplicaSet": REPLICA_SETS,
    "Job": JOBS,
    "CronJob": CRON_JOBS,
    "Pod": PODS,
}
"""The resources that can have dependencies, by kind."""
_REVISION_LABELS = {
    "Deployment": templates.HASH_LABEL,
    "StatefulSet": "controller-revision-hash",
    "DaemonSet": "controller-revision-hash",
}
"""The pod label that ends with the hash of the pod's revision, by the kind of the workload."""

ObjectGetter = Callable[[str, str], Any]
"""Takes a resource and a name, and returns that object of one namespace, or None."""
CONTROLLER = "dependency-controller"


class AwaitedState(StrEnum):
    """The state that a dependency must reach."""

    READY = "ready"
    COMPLETE = "complete"
    STARTED = "started"


_READY, _COMPLETE, _STARTED = AwaitedState
TARGETS: Mapping[str, tuple[AwaitedState, ...]] = {
    SERVICES: (_READY,),
    JOBS: (_COMPLETE, _STARTED),
    DEPLOYMENTS: (_READY, _STARTED),
    STATEFUL_SETS: (_READY, _STARTED),
    DAEMON_SETS: (_READY, _STARTED),
    PODS: (_READY, _STARTED, _COMPLETE),
}
"""The resources that can be dependencies, with their conditions. The first is the default."""


class DependencyNode(NamedTuple):
    """An object in the dependency graph of one namespace."""

    resource: str
    name: str

    def __str__(self) -> str:
        return f"{kinds.by_resource(self.resource).singular}/{self.name}"


class Dependency(NamedTuple):
    """One item of the annotation."""

    resource: str
    name: str
    condition: AwaitedState

    @property
    def node(self) -> DependencyNode:
        """The object that is waited for."""
        return DependencyNode(self.resource, self.name)

    @property
    def completion(self) -> str:
        """How `DependencyStatus.completed` names the object."""
        return self.name if self.resource == JOBS else str(self.node)

    def __str__(self) -> str:
        is_default = self.condition is TARGETS[self.resource][0]
        return str(self.node) if is_default else f"{self.node}:{self.condition}"


class DependencyStatus(NamedTuple):
    """The content of the `STATUS` annotation."""

    started: tuple[str, ...] = ()
    """The hashes of the revisions whose dependencies have been met, oldest first."""
    completed: tuple[str, ...] = ()
    """The names of the Jobs that were complete when last seen. They stay met once they are gone.

    So do the objects of other kinds that were met before a restore, which appear as KIND/NAME.
    """
    pending: str = ""
    """The hash of the revision that waits, or "" if the controller has seen none."""
    since: int = 0
    """When the controller first saw the pending revision, in Unix seconds."""
    waiting: tuple[str, ...] = ()
    """The dependencies that the pending revision still needs."""
    problem: str = ""
    """Why the wait will not end without help: a cycle or a failed dependency."""

    def with_started(self, revision_hash: str) -> DependencyStatus:
        """Return the status after the revision has been allowed to start."""
        earlier = (started for started in self.started if started != revision_hash)
        return DependencyStatus((*earlier, revision_hash)[-STARTED_MAX:], self.completed)

    def encode(self) -> str:
        """Return the annotation's value."""
        fields = {name: value for name, value in self._asdict().items() if value}
        return json.dumps(fields, separators=(",", ":"))


def parse(text: str) -> tuple[Dependency, ...]:
    """Parse the annotation's value. Raises ValueError with a sentence."""
    items = text.replace(",", " ").split()
    if len(items) > DEPENDENCIES_MAX:
        raise ValueError(f"must name at most {DEPENDENCIES_MAX} dependencies")
    if len(text) > TEXT_CHARACTERS_MAX:
        raise ValueError(f"must have at most {TEXT_CHARACTERS_MAX} characters")
    return tuple(dict.fromkeys(map(_parse_item, items)))


def _parse_item(item: str) -> Dependency:
    target, colon, condition = item.partition(":")
    word, _, name = target.partition("/")
    if not word or not name or "/" in name:
        raise ValueError(
            "each dependency must be KIND/NAME or KIND/NAME:CONDITION in the same namespace, as in "
            '"service/db, job/migrate"'
        )
    try:
        resource = kinds.by_word(word).resource
    except ApiError:
        resource = ""
    if resource not in TARGETS:
        supported = ", ".join(kinds.by_resource(known).singular for known in TARGETS)
        raise ValueError(f'cannot depend on the kind "{word[:63]}"; use one of {supported}')
    if problem := names.subdomain(name):
        raise ValueError(f'the name "{name[:63]}" is invalid: {problem}')
    allowed = TARGETS[resource]
    if colon and condition not in allowed:
        raise ValueError(f"the condition of {target} must be {' or '.join(allowed)}")
    return Dependency(resource, name, AwaitedState(condition) if colon else allowed[0])


@sized_cache(4096)
def _parse_stored(text: str) -> tuple[Dependency, ...]:
    try:
        return parse(text)
    except ValueError:
        return ()  # written before the cluster validated this annotation


def metadata_by_path(workload: Any) -> dict[str, Any]:
    """Return the metadata in which the annotation counts. The last is that of the pods."""
    kind, places = workload.DESCRIPTOR.name, {"metadata": workload.metadata}
    if kind == "CronJob":
        job = workload.spec.jobTemplate
        places["spec.jobTemplate.metadata"] = job.metadata
        places["spec.jobTemplate.spec.template.metadata"] = job.spec.template.metadata
    elif kind != "Pod" and kind in WORKLOADS:
        places["spec.template.metadata"] = workload.spec.template.metadata
    return places


def pod_labels(workload: Any) -> Mapping[str, str]:
    """Return the labels that the workload's pods have."""
    labels: Mapping[str, str] = [*metadata_by_path(workload).values()][-1].labels
    return labels


def is_delegated(workload: Any) -> bool:
    """Return whether the object is a pod or ReplicaSet that waits only if its controller does."""
    kind = workload.DESCRIPTOR.name
    owner = owners.controller_of(workload.metadata) if kind in ("Pod", "ReplicaSet") else None
    if owner is None or owner.apiVersion not in ("apps/v1", "batch/v1"):
        return False
    if kind == "ReplicaSet":
        return owner.kind == "Deployment"
    return owner.kind in ("ReplicaSet", "StatefulSet", "DaemonSet", "Job")


def top_workload(child: Any, get: ObjectGetter) -> Any:
    """Return the workload whose dependencies apply to a pod or ReplicaSet, or None if it is gone.

    That is the object itself, unless it `is_delegated`.
    """
    while child is not None and is_delegated(child):
        owner = owners.controller_of(child.metadata)
        assert owner is not None
        child = get(WORKLOADS[owner.kind], owner.name)
        if child is not None and child.metadata.uid != owner.uid:
            return None
    return child


def node_of(workload: Any) -> DependencyNode:
    """Return a workload's place in the graph."""
    return DependencyNode(WORKLOADS[workload.DESCRIPTOR.name], workload.metadata.name)


def of(workload: Any) -> tuple[Dependency, ...]:
    """Return the dependencies in an object's annotation and in those of its templates."""
    texts = [
        text
        for metadata in metadata_by_path(workload).values()
        if (text := metadata.annotations.get(DEPENDS_ON)) and len(text) <= TEXT_CHARACTERS_MAX
    ]
    if not texts or workload.DESCRIPTOR.name not in WORKLOADS or is_delegated(workload):
        return ()
    return tuple(dict.fromkeys(item for text in texts for item in _parse_stored(text)))


def status_of(workload: Any) -> DependencyStatus | None:
    """Return the workload's status, or None if the cluster does not track its dependencies."""
    text = workload.metadata.annotations.get(STATUS)
    return None if text is None else _decode_status(text)


@sized_cache(4096)
def _decode_status(text: str) -> DependencyStatus:
    try:
        fields = json.loads(text)
        status = DependencyStatus(
            tuple(map(str, fields.get("started", ()))),
            tuple(map(str, fields.get("completed", ()))),
            str(fields.get("pending", "")),
            int(fields.get("since", 0)),
            tuple(map(str, fields.get("waiting", ()))),
            str(fields.get("problem", "")),
        )
        return records.checked(status)
    except (ValueError, TypeError, AttributeError, OverflowError, RecursionError):
        return DependencyStatus()


def required_objects(workload: Any) -> list[DependencyNode]:
    """Return the dependencies that must exist: all but the Jobs that have been seen complete."""
    status = status_of(workload) or DependencyStatus()
    return [i.node for i in of(workload) if i.completion not in status.completed]


def revision(workload: Any) -> str:
    """Return the hash of the workload's present revision, or "" if it is not known yet.

    Kinds without revisions start only once, so their hash is a constant.
    """
    from holdfast.api.objects import configuration

    if workload.DESCRIPTOR.name not in _REVISION_LABELS:
        return "1"
    template, record = workload.spec.template, configuration.record_of(workload)
    if record.pending:
        return ""
    data, renames = template.SerializeToString(deterministic=True), (*record.renames.items(),)
    return _hash_of(type(template), data, renames, workload.status.collisionCount)


@sized_cache(1024)
def _hash_of(
    template_type: Any,
    data: bytes,
    renames: tuple[tuple[tuple[str, str], str], ...],
    collision_count: int,
) -> str:
    """Return the hash of a template. Each examination of a workload asks several times."""
    from holdfast.api.objects import configuration

    template = configuration.renamed(template_type.FromString(data), dict(renames))
    return templates.hash(template, collision_count)


def revision_of_pod(pod: Any, workload: Any) -> str:
    """Return the hash of the workload's revision to which the pod belongs."""
    label = _REVISION_LABELS.get(workload.DESCRIPTOR.name)
    return pod.metadata.labels.get(label, "")[-templates.LENGTH :] if label else revision(workload)


def revisions_of_pod(pod: Any, workload: Any, get: ObjectGetter) -> Iterator[str]:
    """Yield each hash under which the pod's revision may be known, the cheapest first.

    A ReplicaSet's label is not the hash of its template if the ReplicaSet was adopted, or was
    pointed at copies of its configuration.
    """
    yield revision_of_pod(pod, workload)
    owner = owners.controller_of(pod.metadata)
    if workload.DESCRIPTOR.name == "Deployment" and owner is not None:
        if (replica_set := get(REPLICA_SETS, owner.name)) is None:
            return
        template = copy_of(replica_set.spec.template)
        template.metadata.labels.pop(templates.HASH_LABEL, None)
        yield templates.hash(template, workload.status.collisionCount)


def is_gated(pod: Any) -> bool:
    """Return whether a pod is held back for dependencies."""
    return waiting.is_gated(pod)


def is_waiting(workload: Any) -> bool:
    """Return whether the pods of the workload's present template must not start yet.

    A CronJob never waits, but its Jobs do.
    """
    status = status_of(workload)
    if status is None or workload.DESCRIPTOR.name == "CronJob" or not of(workload):
        return False
    if workload.DESCRIPTOR.name == "Pod":
        return is_gated(workload)
    return revision(workload) not in status.started


def waiting_message(workload: Any) -> str:
    """Return a clause such as "waiting for service/db", or "" if the workload does not wait."""
    if awaited := awaited_text(workload):
        return f"waiting for {awaited}"
    is_held = status_of(workload) is not None and is_waiting(workload)
    return "about to start, because its dependencies are met" if is_held else ""


def awaited_text(workload: Any) -> str:
    """Return the dependencies that a workload waits for, with what keeps them unmet, or ""."""
    status = status_of(workload)
    if status is None or not is_waiting(workload):
        return ""
    is_current = status.pending == revision(workload)
    if is_current and not status.waiting:
        return ""
    needed = status.waiting if is_current else map(str, of(workload))
    problem = f" ({status.problem})" if is_current and status.problem else ""
    return ", ".join(needed) + problem


def failure_of(dependency: Dependency, target: Any) -> str:
    """Return a clause such as "has failed" if the dependency is not met without help, or ""."""
    from holdfast.api.objects import application_helpers, rollouts

    if target is None or target.metadata.HasField("deletionTimestamp"):
        return ""
    if dependency.resource == JOBS and conditions.is_true(target.status.conditions, "Failed"):
        message = conditions.condition(target.status.conditions, "Failed").message
        return f"has failed: {message}" if message else "has failed"
    if dependency.resource == PODS and target.status.phase == "Failed":
        return "has failed"
    if dependency.resource == PODS and target.status.phase == "Succeeded":
        return "has ended" if dependency.condition is _READY else ""
    if dependency.resource == DEPLOYMENTS and (ended := run_states.failure_of(target)):
        has_started = not application_helpers.is_hook(ended.container)
        if not (ended.replicas or (has_started and dependency.condition is AwaitedState.STARTED)):
            return f"has failed with exit code {ended.exit_code}, and stays stopped"
    if target.DESCRIPTOR.name in _REVISION_LABELS:
        rolled_back = rollouts.true_condition(target, rollouts.ROLLED_BACK)
        is_observed = target.status.observedGeneration >= target.metadata.generation
        if rolled_back is not None and is_observed and rollouts.action_of(target) is None:
            return f"was {rolled_back.message}"
    return ""


def failure(workload: Any, get: ObjectGetter) -> str | None:
    """Return a clause that says so if the workload waits for something that has failed for good."""
    if is_waiting(workload):
        for dependency in of(workload):
            if reason := failure_of(dependency, get(dependency.resource, dependency.name)):
                return f"waits for {dependency}, which {reason}"
    return None


def label_index_value(namespace: str, key: str, value: str) -> str:
    """Return the value in `INDEX` of the workloads whose pods have a label."""
    return f"{namespace} {key}={value}"


def job_index_value(namespace: str, name: str) -> str:
    """Return the value in `INDEX` of the workloads that have yet to record a Job's completion."""
    return f"{namespace}/{name}"


def index_values(workload: Any) -> Sequence[str]:
    """Return an object's values in `INDEX`."""
    status = status_of(workload)
    if status is None or not (items := of(workload)):
        return ()
    namespace = workload.metadata.namespace
    jobs = {item.name for item in items if item.resource == JOBS}.difference(status.completed)
    return (
        *(label_index_value(namespace, *label) for label in sorted(pod_labels(workload).items())),
        *(job_index_value(namespace, name) for name in sorted(jobs)),
    )


def selects(service: Any, workload: Any) -> bool:
    """Return whether a Service's endpoints are pods of the workload."""
    selector, labels = service.spec.selector, pod_labels(workload)
    return (
        bool(selector)
        and service.spec.type != "ExternalName"
        and all(labels.get(key) == value for key, value in selector.items())
    )


def edges(objects: Sequence[tuple[str, Any]]) -> list[list[int]]:
    """Return for each (resource, message) the positions of the objects that it needs.

    A workload needs its dependencies, and a Service needs the workloads that it selects.
    """
    positions: dict[tuple[str, str, str], int] = {}
    by_label: dict[tuple[str, str, str], list[int]] = {}
    for position, (resource, message) in enumerate(objects):
        namespace = message.metadata.namespace
        positions[resource, namespace, message.metadata.name] = position
        if resource in WORKLOADS.values() and not is_delegated(message):
            for key, value in pod_labels(message).items():
                by_label.setdefault((namespace, key, value), []).append(position)

    def needs(resource: str, message: Any) -> Iterable[int]:
        namespace = message.metadata.namespace
        if resource == SERVICES:
            pairs = message.spec.selector.items()
            labelled = min((by_label.get((namespace, *p), []) for p in pairs), key=len, default=[])
            return (position for position in labelled if selects(message, objects[position][1]))
        items = of(message) if resource in WORKLOADS.values() else ()
        keys = ((item.resource, namespace, item.name) for item in items)
        return (positions[key] for key in keys if key in positions)

    return [[*dict.fromkeys(needs(resource, message))] for resource, message in objects]


def levels(objects: Sequence[tuple[str, Any]]) -> list[list[int]]:
    """Return the positions of the (resource, message) pairs, in groups in the order of starting.

    An object needs only objects of earlier groups. The last group holds those that are in a cycle
    or need one, if there are any.
    """
    needs = edges(objects)
    remaining = [len(needed) for needed in needs]
    needed_by: list[list[int]] = [[] for _ in objects]
    for position, needed in enumerate(needs):
        for target in needed:
            needed_by[target].append(position)
    groups: list[list[int]] = []
    group = [position for position, count in enumerate(remaining) if not count]
    while group:
        groups.append(sorted(group))
        group = []
        for target in groups[-1]:
            for position in needed_by[target]:
                remaining[position] -= 1
                if not remaining[position]:
                    group.append(position)
    cyclic = [position for position, count in enumerate(remaining) if count]
    return [*groups, cyclic] if cyclic else groups
