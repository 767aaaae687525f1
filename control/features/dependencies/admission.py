"""Checks the dependencies of a written workload or Service, and maintains its dependency status.

A write of the whole object cannot change the status annotation, so that a manifest neither drops
nor forges it. The controller writes it through the status subresource.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.errors import invalid
from holdfast.api.features.dependencies import dependency_states
from holdfast.api.messages import ApiObject
from holdfast.api.objects import dependencies, owners
from holdfast.api.objects.dependencies import DEPENDS_ON, STATUS, DependencyNode, DependencyStatus
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.access.authorization import decide
from holdfast.control.features.dependencies import gates
from holdfast.control.features.dependencies.lookup import CachedNamespace
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.messages import UnknownObject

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
        gates.keep_gate(new, old)
    status = dependencies.status_of(old) if old is not None else _inherit(new, context)
    is_supported = formats.in_view(context.view) >= formats.APPLICATIONS
    path = _validate(new, old, is_supported=is_supported)
    items = dependencies.of(new) if is_supported else ()
    if items:
        new.metadata.annotations[STATUS] = (status or _first_status(old)).encode()
    elif STATUS in new.metadata.annotations:
        del new.metadata.annotations[STATUS]
    labels_changed = items and old and dependencies.pod_labels(new) != dependencies.pod_labels(old)
    if path or labels_changed:
        _reject_cycle(resource, new, old, path or _annotation_path("metadata"), context)
    return tuple(_misspellings(new, old))


def _annotation_path(metadata_path: str) -> str:
    return f"{metadata_path}.annotations[{DEPENDS_ON}]"


def _validate(new: ApiObject, old: ApiObject | None, *, is_supported: bool) -> str:
    """Validate the annotations that the write changes, and return the path of one, or ""."""
    before = {} if old is None else dependencies.metadata_by_path(old)
    errors, changed_path = FieldErrors(), ""
    for path, metadata in dependencies.metadata_by_path(new).items():
        text = metadata.annotations.get(DEPENDS_ON, "")
        if text == (before[path].annotations.get(DEPENDS_ON, "") if before else ""):
            continue
        changed_path = _annotation_path(path)
        try:
            if dependencies.parse(text) and not is_supported:
                errors.forbidden(
                    changed_path,
                    f"dependencies are unavailable {formats.until(formats.APPLICATIONS)}",
                )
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
            name, correct = key.removeprefix(_PREFIX).lower(), DEPENDS_ON.removeprefix(_PREFIX)
            if is_new and difflib.get_close_matches(name, [correct, "dependencies"], cutoff=0.8):
                yield f'{path}.annotations: "{key}" has no effect; did you mean "{DEPENDS_ON}"?'


def register(admission: AdmissionRegistry) -> None:
    """Check the dependencies of workloads and the selectors of Services, and gate new pods."""
    resources = (dependencies.SERVICES, *dependencies.WORKLOADS.values())
    admission.add_plugin(resources, AdmissionPlugin(annotate=admit))
    admission.pod_mutators.append(gates.PodGates)
