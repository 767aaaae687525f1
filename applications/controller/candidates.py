"""A plan that has yet to be accepted, as the writes and the pods that it would lead to.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.objects import readiness
from holdfast.applications.model import changes, descriptions, layouts, names, objects, records
from holdfast.applications.model.records import TASKS, ObjectChange, StepPurpose
from holdfast.applications.model.service_workloads import template_of
from holdfast.control.cache.indexes import OWNER

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.messages import UnknownObject
    from holdfast.applications.planner.planner import ReleasePlan
    from holdfast.control.controllers.reconcile import ClusterView

_OWNED = {
    "deployments.apps": "replicasets.apps",
    "replicasets.apps": "pods",
    "cronjobs.batch": "jobs.batch",
    "jobs.batch": "pods",
}


class CandidateObject(NamedTuple):
    """An object that a release changes, or a workload whose images it resolves."""

    change: ObjectChange
    service: str
    """The service to which it belongs, or ""."""
    after: UnknownObject | None
    """The decoded `change.after`."""
    is_written: bool
    is_temporary: bool
    """Whether it exists only for one step, as the Job of a release command does."""
    starts_pods: bool
    """Whether it gets pods that it would not get without the release."""
    is_provisional: bool
    """Whether an image that is always pulled may turn out to be the one that it runs."""

    def pod(self) -> Pod:
        """Return a new pod of a workload."""
        assert self.after is not None
        template = template_of(self.after)
        pod = Pod(metadata=template.metadata, spec=template.spec)
        pod.metadata.namespace = self.after.metadata.namespace
        pod.metadata.generateName = f"{self.change.name}-"
        return pod

    @property
    def is_workload(self) -> bool:
        """Whether it has a pod template after the release."""
        return self.after is not None and self.change.kind in names.WORKLOADS


class ReleaseCandidate(NamedTuple):
    """What must be checked before a plan is carried out."""

    namespace: str
    spec: ApplicationSpec
    objects: Sequence[CandidateObject]

    def key_of(self, service: str, field: str = "") -> str:
        """Return how a message names a service, or one of its keys in a Compose file."""
        if not layouts.of(self.spec).has_file:
            return service
        return ".".join(filter(None, ("services", service, field)))

    def subject_of(self, each: CandidateObject, field: str = "") -> str:
        """Return how a message names the part of the description from which an object comes."""
        kind, name = each.change.key
        if volume := objects.assets_of(each.change.after):
            return f'the update of the volume "{volume}"'
        if each.is_temporary:
            return f"the release command's {kind.lower()}"
        return self.key_of(each.service, field) if each.service else f"{kind.lower()}/{name}"


def candidate_of(
    namespace: str, plan: ReleasePlan, unresolved: Collection[str]
) -> ReleaseCandidate:
    """Decode a plan. This is too slow for the event loop. Raises ApiError."""
    record, spec = plan.record, plan.record.description.spec
    written = {each.key: each for each in plan.changes if changes.is_material(each)}
    temporary = {
        each.key: each
        for step in record.steps
        if step.purpose in (*TASKS, StepPurpose.ASSETS)
        for each in step.changes
        if each.after is not None and each.key not in written
    }
    planned = {each.key: each.after for each in plan.changes}
    unchanged, provisional = {}, set()
    for service in (each for each in spec.services if each.name in unresolved):
        key = descriptions.workload_of(spec, service)
        if service.imagePullPolicy == "Always" and not service.HasField("resolvedImage"):
            provisional.add(key)
        if key in record.objects:
            tree = planned.get(key) or record.objects[key].tree
            unchanged[key] = ObjectChange(*key, tree, tree, tree)
    found = [
        CandidateObject(
            change,
            record.objects[key].service if key in record.objects else "",
            None if change.after is None else objects.message_of(change.after, namespace),
            is_written=key in written or key in temporary,
            is_temporary=key in temporary,
            starts_pods=_starts_pods(change),
            is_provisional=key in provisional,
        )
        for key, change in (unchanged | written | temporary).items()
    ]
    return ReleaseCandidate(namespace, spec, found)


def changes_template(change: ObjectChange) -> bool:
    """Return whether a change gives a workload another pod template."""
    return objects.template_of(change.before) != objects.template_of(change.after)


def _starts_pods(change: ObjectChange) -> bool:
    before, after = change.before, change.after
    if after is None or not objects.has_pods(after):
        return False
    if before is None or changes_template(change):
        return True
    return bool(after["spec"].get("replicas", 1) > before["spec"].get("replicas", 1))


def active_pods(view: ClusterView, namespace: str, workload: names.ObjectName) -> list[Pod]:
    """Return the pods of a workload that have neither finished nor begun to terminate."""
    resource = records.resource_of(workload[0])
    entry = view.get(resource, namespace, workload[1])
    pods = _pods_below(view, resource, entry.message.metadata.uid) if entry else ()
    return [*filter(readiness.pod_active, pods)]


def _pods_below(view: ClusterView, resource: str, uid: str) -> Iterator[Pod]:
    for entry in view.by_index(owned := _OWNED[resource], OWNER, uid):
        if owned == "pods":
            yield entry.message
        else:
            yield from _pods_below(view, owned, entry.message.metadata.uid)
