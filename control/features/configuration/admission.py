"""Guards the annotations that make ConfigMaps and Secrets part of a workload's revision.

Only the configuration controller can write a workload's record or mark an object as a copy. What
other clients send for them is ignored, so `kubectl replace` loses nothing, and nobody can pass an
object off as a copy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from difflib import get_close_matches
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.errors import invalid
from holdfast.api.messages import ApiObject
from holdfast.api.objects import configuration, last_good, reloader
from holdfast.api.objects.configuration import COPY_OF, RECORD, ROLL_ON_CHANGE, PendingChange
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.applications.model import stops
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.registry.strategies.secrets import CoreSecretStrategy
from holdfast.control.store.commands import StoreWrite

if TYPE_CHECKING:
    from holdfast.api.messages import RollingWorkload

_CONTROLLER = identity.for_controller(configuration.CONTROLLER)
_KINDS = ("Deployment", "StatefulSet", "DaemonSet")
_DOMAIN = "holdfast.dev/"
_PATH = f"metadata.annotations[{ROLL_ON_CHANGE}]"
_COMPARED_MAX = 20
"""The most annotation keys of one workload that are checked for a misspelling."""


class SourceStrategy(Strategy):
    """The strategy of ConfigMaps, and the base of that of Secrets."""

    def allocate(
        self, new: ApiObject, old: ApiObject | None, context: RequestContext
    ) -> list[StoreWrite]:
        """Keep the mark of a copy as it is stored. Nothing is allocated."""
        if context.caller != _CONTROLLER:
            _keep_annotation(new, old, COPY_OF)
        return []


class _SecretSourceStrategy(SourceStrategy, CoreSecretStrategy):
    """The strategy of Secrets."""


def prepare_workload(
    new: RollingWorkload, old: RollingWorkload | None, context: RequestContext
) -> None:
    """Validate a workload's opt-in and keep its record. Raises ApiError Invalid.

    A new template marks the record as pending in the same write, so that it is never rolled out
    with outdated configuration. So does a release that starts a stopped service, because it may
    have changed the sources too.
    """
    if new.DESCRIPTOR.name not in _KINDS or context.caller == _CONTROLLER:
        return
    _keep_annotation(new, old, RECORD)
    # `kubectl rollout undo` copies it from the revision, and it would keep its copies alive.
    new.metadata.annotations.pop(last_good.RECORD, None)
    _validate(new, old)
    record = configuration.record_of(new)
    if not (record.bindings or configuration.is_opted_in(new)):
        return
    is_new_template = old is None or new.spec.template != old.spec.template
    is_new_template |= stops.starts_over(new, old)
    if is_new_template and (record.bindings or configuration.used_keys(new.spec.template)):
        new.metadata.annotations[RECORD] = record._replace(pending=PendingChange.TEMPLATE).encode()


def warnings(workload: RollingWorkload) -> Iterator[str]:
    """Yield a warning for each annotation of a workload that does not do what it seems to."""
    if workload.DESCRIPTOR.name not in _KINDS:
        return
    annotations = workload.metadata.annotations
    for key in sorted(key for key in annotations if key.startswith(_DOMAIN))[:_COMPARED_MAX]:
        word, wanted = key.removeprefix(_DOMAIN), ROLL_ON_CHANGE.removeprefix(_DOMAIN)
        if word != wanted and get_close_matches(word, [wanted], cutoff=0.8):
            yield f'the annotation "{key}" is unknown; did you mean "{ROLL_ON_CHANGE}"?'
    if ROLL_ON_CHANGE in workload.spec.template.metadata.annotations:
        yield f"{ROLL_ON_CHANGE} has no effect on the pod template: move it to the workload"
    if configuration.is_opted_in(workload) and (unread := next(_unread_sources(workload), "")):
        yield f"a change of {unread} starts no rollout, because the pod template does not read it"


def _unread_sources(workload: RollingWorkload) -> Iterator[str]:
    """Yield the sources that an opted-in workload lists by name or pattern but does not read."""
    read = {*configuration.used_keys(workload.spec.template)}
    if any(
        binding.name != binding.source for binding in configuration.record_of(workload).bindings
    ):
        return  # After `rollout undo`, the template names copies.
    if (value := workload.metadata.annotations.get(ROLL_ON_CHANGE)) is not None:
        try:
            listed = configuration.parse_selection(value) or ()
        except ValueError:
            return
        yield from (configuration.label(*key) for key in sorted(listed) if key not in read)
        return
    for resource in configuration.KINDS:
        names = [name for key, name in read if key == resource][: configuration.SOURCES_MAX]
        for pattern in reloader.patterns(workload, resource):
            if not any(reloader.matches(pattern, name) for name in names):
                yield configuration.label(resource, pattern[: reloader.PATTERN_CHARACTERS_MAX])


def _validate(new: RollingWorkload, old: RollingWorkload | None) -> None:
    value = new.metadata.annotations.get(ROLL_ON_CHANGE)
    if value is None or (old is not None and value == old.metadata.annotations.get(ROLL_ON_CHANGE)):
        return
    errors = FieldErrors()
    try:
        configuration.parse_selection(value)
    except ValueError as error:
        errors.invalid(_PATH, value, str(error))
    if errors:
        raise invalid(new.DESCRIPTOR.name, new.metadata.name, errors)


def _keep_annotation(new: ApiObject, old: ApiObject | None, key: str) -> None:
    stored = None if old is None else old.metadata.annotations.get(key)
    if stored is not None:
        new.metadata.annotations[key] = stored
    elif key in new.metadata.annotations:
        del new.metadata.annotations[key]


STRATEGIES = {"configmaps": SourceStrategy(), "secrets": _SecretSourceStrategy()}


def register(admission: AdmissionRegistry) -> None:
    """Guard the marks of copies, and the records of workloads."""
    admission.add_strategies(STRATEGIES)
    plugin = AdmissionPlugin(mutate=prepare_workload, mistakes=warnings)
    admission.add_plugin(("daemonsets.apps", "deployments.apps", "statefulsets.apps"), plugin)
