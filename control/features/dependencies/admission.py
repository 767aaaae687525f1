"""Checks the dependencies of a written workload or Service, and maintains its dependency status.

A write of the whole object cannot change the status annotation, so that a manifest neither drops
nor forges it. The controller writes it through the status subresource. A new pod gets a
scheduling gate that holds it back until its dependencies are met.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any

from holdfast.api.core.v1.core_pb2 import Pod, PodSpec
from holdfast.api.errors import invalid
from holdfast.api.features.dependencies import dependency_states
from holdfast.api.messages import ApiObject, copy_of
from holdfast.api.objects import affinity, dependencies, owners, rollouts
from holdfast.api.objects.dependencies import DEPENDS_ON, STATUS, DependencyNode, DependencyStatus
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods.mirrors import MIRROR
from holdfast.applications.model import stops
from holdfast.control.access.authorization import decide
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.dependencies.lookup import CachedNamespace
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.messages import UnknownObject, Workload
    from holdfast.control.controllers.reconcile import ClusterView

_PREFIX = "holdfast.dev/"
_COMPARED_MAX = 20
"""The most annotation keys in one place that are checked for a misspelling."""


def admit(
    resource: str, new: UnknownObject, old: UnknownObject | None, context: RequestContext
) -> tuple[str, ...]:
    """Set the status annotation of a defaulted object, and return warnings. Raises ApiError.

    `old` is None for a create.
    """
    if resource == dependencies.SERVICES:
        if old is None or new.spec.selector != old.spec.selector or new.spec.type != old.spec.type:
            _reject_cycle(resource, new, old, "spec.selector", context)
        return ()
    if resource == dependencies.PODS and not new.metadata.annotations and old is None:
        return ()
    if resource not in dependencies.WORKLOADS.values() or dependencies.is_delegated(new):
        return ()
    if resource == dependencies.PODS and old is not None:
        keep_gate(new, old)
    status = dependencies.status_of(old) if old is not None else _inherit(new, context)
    path = _validate(new, old)
    items = dependencies.of(new)
    if items:
        status = _with_restored(status or _first_status(old), new)
        if stops.starts_over(new, old):  # Its dependencies may be starting with it.
            status = DependencyStatus(completed=status.completed)
        new.metadata.annotations[STATUS] = status.encode()
    elif STATUS in new.metadata.annotations:
        del new.metadata.annotations[STATUS]
    labels_changed = items and old and dependencies.pod_labels(new) != dependencies.pod_labels(old)
    if path or labels_changed:
        _reject_cycle(resource, new, old, path or _annotation_path("metadata"), context)
    return tuple(_misspellings(new, old))


def _annotation_path(metadata_path: str) -> str:
    return f"{metadata_path}.annotations[{DEPENDS_ON}]"


def _validate(new: ApiObject, old: ApiObject | None) -> str:
    """Validate the annotations that the write changes, and return the path of one, or ""."""
    before = {} if old is None else dependencies.metadata_by_path(old)
    errors, changed_path = FieldErrors(), ""
    for path, metadata in dependencies.metadata_by_path(new).items():
        text = metadata.annotations.get(DEPENDS_ON, "")
        if text == (before[path].annotations.get(DEPENDS_ON, "") if before else ""):
            continue
        changed_path = _annotation_path(path)
        try:
            dependencies.parse(text)
        except ValueError as error:
            errors.invalid(changed_path, text, str(error))
    if errors:
        raise invalid(new.DESCRIPTOR.name, new.metadata.name, errors)
    return changed_path


def _inherit(new: ApiObject, context: RequestContext) -> DependencyStatus | None:
    """Give a CronJob's new Job the CronJob's dependencies, and return the Job's first status."""
    owner = owners.controller_of(new.metadata)
    if owner is None or (owner.kind, new.DESCRIPTOR.name) != ("CronJob", "Job"):
        return None
    entry = context.view.get(dependencies.CRON_JOBS, new.metadata.namespace, owner.name)
    status = None if entry is None else dependencies.status_of(entry.message)
    if entry is None or status is None or entry.message.metadata.uid != owner.uid:
        return None
    items = dict.fromkeys((*dependencies.of(entry.message), *dependencies.of(new)))
    new.metadata.annotations[DEPENDS_ON] = ", ".join(map(str, items))
    return DependencyStatus(completed=status.completed)


def _first_status(old: UnknownObject | None) -> DependencyStatus:
    """Return the status of an object that gets its first dependency: what runs has started."""
    counts = ("replicas", "currentNumberScheduled", "startTime")
    if old is not None and any(
        field.name in counts and value for field, value in old.status.ListFields()
    ):
        return DependencyStatus((revision,) if (revision := dependencies.revision(old)) else ())
    return DependencyStatus()


def _with_restored(status: DependencyStatus, new: ApiObject) -> DependencyStatus:
    """Move what a restore says was met from its annotation into the status.

    That grants nothing, because the same writer could remove those dependencies.
    """
    if (text := new.metadata.annotations.get(dependencies.MET_EARLIER)) is None:
        return status
    del new.metadata.annotations[dependencies.MET_EARLIER]
    listed = set(text.split(","))
    met = (item.completion for item in dependencies.of(new) if str(item.node) in listed)
    return status._replace(completed=tuple(dict.fromkeys((*status.completed, *met))))


def _reject_cycle(
    resource: str, new: ApiObject, old: ApiObject | None, path: str, context: RequestContext
) -> None:
    """Raise ApiError if the write closes a cycle. If not, show it to the later writes."""
    namespace, node = new.metadata.namespace, DependencyNode(resource, new.metadata.name)
    if old is None and context.view.get(resource, namespace, node.name) is not None:
        return  # the store rejects this create
    drafted = context.drafted.setdefault(namespace, {})
    drafted[node] = new
    lookup = CachedNamespace(context.view, namespace, drafted)

    def name_of(other: DependencyNode) -> str:
        is_named = other == node or any(other == item.node for item in dependencies.of(new))
        is_known = is_named or _may_read(context, namespace, other)
        return str(other) if is_known else "(an object that you may not read)"

    if cycle := dependency_states.find_cycle(node, lookup, name_of):
        del drafted[node]
        errors = FieldErrors()
        errors.forbidden(path, f"the dependencies would form a cycle: {cycle}")
        raise invalid(new.DESCRIPTOR.name, node.name, errors)


def _may_read(context: RequestContext, namespace: str, node: DependencyNode) -> bool:
    caller, view = context.caller, context.view
    return any(
        decide(caller, verb, node.resource, namespace=namespace, name=name, view=view).allowed
        for verb, name in (("list", ""), ("get", node.name))
    )


def _misspellings(new: ApiObject, old: ApiObject | None) -> Iterator[str]:
    before = {} if old is None else dependencies.metadata_by_path(old)
    for path, metadata in dependencies.metadata_by_path(new).items():
        own_keys = (key for key in metadata.annotations if key.startswith(_PREFIX))
        for key in islice(own_keys, _COMPARED_MAX):
            if key in (DEPENDS_ON, STATUS):
                continue
            is_new = not before or key not in before[path].annotations
            if is_new and _is_misspelling(key):
                yield f'{path}.annotations: "{key}" has no effect; did you mean "{DEPENDS_ON}"?'


@sized_cache(256)
def _is_misspelling(key: str) -> bool:
    name, correct = key.removeprefix(_PREFIX).lower(), DEPENDS_ON.removeprefix(_PREFIX)
    return bool(difflib.get_close_matches(name, [correct, "dependencies"], cutoff=0.8))


def register(admission: AdmissionRegistry) -> None:
    """Check the dependencies of workloads and the selectors of Services, and gate new pods."""
    resources = (dependencies.SERVICES, *dependencies.WORKLOADS.values())
    admission.add_plugin(resources, AdmissionPlugin(annotate=admit))
    admission.pod_mutators.append(PodGates)


class PodGates:
    """Gates the new pods of one commit, and looks each of their owners up only once."""

    __slots__ = ("_started", "_view", "_waiting")

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._waiting: dict[str, Any] = {}  # by a pod's owner's UID: its waiting workload or None
        self._started: dict[tuple[str, str], bool] = {}  # by that UID and the pod's revision

    def apply(self, pod: Pod, namespace: str) -> Pod:
        """Return the pod, or a gated copy of it if it must wait."""
        metadata = pod.metadata
        if metadata.ownerReferences:
            uid = metadata.ownerReferences[0].uid
            if len(metadata.ownerReferences) > 1 or uid not in self._waiting:
                self._waiting[uid] = self._waiting_workload(pod, namespace)
            if (workload := self._waiting[uid]) is not None:
                # A lost pod of an earlier revision is replaced while the new revision waits.
                key = (uid, dependencies.revision_of_pod(pod, workload))
                if len(metadata.ownerReferences) > 1 or key not in self._started:
                    self._started[key] = self._has_started(pod, workload)
                return pod if self._started[key] else _gated(pod)
        if dependencies.DEPENDS_ON not in metadata.annotations or MIRROR in metadata.annotations:
            return pod
        return _gated(pod) if dependencies.of(pod) else pod

    def _has_started(self, pod: Pod, workload: Workload) -> bool:
        """Return whether the pod's revision has started.

        The last good revision has, even if it predates the dependencies or is no longer listed.
        """
        status = dependencies.status_of(workload)
        assert status is not None
        get = CachedNamespace(self._view, workload.metadata.namespace).get
        if any(r in status.started for r in dependencies.revisions_of_pod(pod, workload, get)):
            return True
        suffix = f"-{dependencies.revision_of_pod(pod, workload)}"
        records = (
            rollouts.record_of(revision.message)
            for resource in (dependencies.REPLICA_SETS, "controllerrevisions.apps")
            for revision in self._view.by_index(resource, OWNER, workload.metadata.uid)
            if revision.key.name.endswith(suffix)
        )
        return any(record and record.phase is rollouts.RevisionPhase.STABLE for record in records)

    def _waiting_workload(self, pod: Pod, namespace: str) -> Any:
        workload = dependencies.top_workload(pod, CachedNamespace(self._view, namespace).get)
        if workload is None or workload is pod or not dependencies.is_waiting(workload):
            return None
        return workload


def _gated(sent: Pod) -> Pod:
    if dependencies.is_gated(sent):
        return sent
    pod = copy_of(sent)
    if pod.spec.nodeName and not pod.spec.schedulingGates:
        _replace_node_name(pod.spec)
    pod.spec.schedulingGates.add(name=dependencies.GATE)
    return pod


def _replace_node_name(spec: PodSpec) -> None:
    """Name the node by affinity, because a node starts the pods that are bound to it at once."""
    affinity.require_node(spec, spec.nodeName)
    spec.ClearField("nodeName")


def keep_gate(new: Pod, old: Pod) -> None:
    """Let the manifest of a waiting pod be applied again, without starting the pod."""
    if not dependencies.is_gated(old):
        return
    is_manifest = dependencies.STATUS not in new.metadata.annotations and dependencies.of(new)
    if is_manifest and not dependencies.is_gated(new):
        new.spec.schedulingGates.add(name=dependencies.GATE)
    terms = old.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    fields = (field for term in terms.nodeSelectorTerms for field in term.matchFields)
    if any(field.values == [new.spec.nodeName] for field in fields):
        new.spec.ClearField("nodeName")
        new.spec.affinity.CopyFrom(old.spec.affinity)
