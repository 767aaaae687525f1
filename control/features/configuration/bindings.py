"""Decides which object each ConfigMap or Secret name in a workload's template stands for.

The rule is that pods are replaced only if the template or the content that they read has changed.
A source that is selected while its pods run therefore gets a copy, but the pods read the source
itself until they are replaced for one of those reasons.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import configuration
from holdfast.api.objects.configuration import (
    ConfigurationRecord,
    PendingChange,
    SourceBinding,
    SourceKey,
)
from holdfast.control.controllers import history
from holdfast.control.controllers.deployment import revisions

if TYPE_CHECKING:
    from holdfast.api.messages import RollingWorkload
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.configuration.copies import CopySet

REPLICA_SETS = "replicasets.apps"


def desired_record(view: ClusterView, entry: CacheEntry, copies: CopySet) -> ConfigurationRecord:
    """Return the record that the workload should have. It may name `copies.missing`."""
    workload: RollingWorkload = entry.message
    recorded = configuration.record_of(workload)
    previous = {(binding.resource, binding.name): binding for binding in recorded.bindings}
    is_new_template = recorded.pending is PendingChange.TEMPLATE
    if is_new_template and _restores_revision(view, entry):
        previous = {key: previous[key] for key in previous if key not in copies.existing}
    bindings: list[SourceBinding] = []
    changed: list[str] = []
    for key, keys in _selected(entry, copies).items():
        binding, has_changed = _bind(view, entry, copies, key, keys, previous.get(key))
        if binding is not None:
            bindings.append(binding)
        if has_changed:
            changed.append(configuration.label(key[0], copies.source_name(key)))
    record = ConfigurationRecord(tuple(bindings), changed=tuple(dict.fromkeys(changed)))
    if not is_new_template and record.renames == recorded.renames:
        return record._replace(changed=recorded.changed)
    return record._replace(bindings=tuple(map(_use_copy, bindings)))


def fallback_record(entry: CacheEntry, error: str) -> ConfigurationRecord:
    """Return the record of a workload whose copies are rejected: it keeps the ones that it has."""
    recorded = configuration.record_of(entry.message)
    read = configuration.used_keys(entry.message.spec.template)
    bindings = tuple(b for b in recorded.bindings if (b.resource, b.name) in read)
    changed = () if recorded.pending is PendingChange.TEMPLATE else recorded.changed
    return ConfigurationRecord(bindings, changed=changed, error=error)


def _selected(entry: CacheEntry, copies: CopySet) -> dict[SourceKey, frozenset[str] | None]:
    """Return the names in the template that the workload selects, with the keys that it reads."""
    workload: RollingWorkload = entry.message
    if not configuration.is_opted_in(workload):
        return {}
    selected = [
        (key, keys)
        for key, keys in configuration.used_keys(workload.spec.template).items()
        if configuration.selects(workload, (key[0], copies.source_name(key)))
    ]
    return dict(selected[: configuration.SOURCES_MAX])


def _bind(
    view: ClusterView,
    entry: CacheEntry,
    copies: CopySet,
    key: SourceKey,
    keys: frozenset[str] | None,
    previous: SourceBinding | None,
) -> tuple[SourceBinding | None, bool]:
    """Return the binding of one name, if it needs one, and whether the source has changed."""
    resource, name = key
    source_name = copies.source_name(key)
    source = view.get(resource, entry.key.namespace, source_name)
    if source is None:
        return previous or SourceBinding(resource, name, source_name, "", name), False
    seen_copy = copies.existing.get((resource, previous.seen)) if previous else None
    if not configuration.may_copy(entry.message, resource, source.message):
        # Annotating a source restarts nothing, so its copy stays in use while the two are equal.
        content = configuration.content_of(source.message, keys)
        is_equal = seen_copy is not None and configuration.content_of(seen_copy.message) == content
        return (previous if is_equal else None), False
    seen = copies.copy_of(source, keys, previous.seen if previous else "")
    if previous is None:
        return SourceBinding(resource, name, source_name, seen, name), False
    if previous.seen == seen:
        return previous, False
    # If the template reads other keys now, it needs another copy of the same content.
    has_changed = seen_copy is None or _differs(seen_copy, source, keys, entry)
    return SourceBinding(resource, name, source_name, seen, seen), has_changed


def _differs(
    copy: CacheEntry, source: CacheEntry, keys: frozenset[str] | None, workload: CacheEntry
) -> bool:
    """Return whether the source changed after the copy was made, as far as the template reads."""
    is_new_template = configuration.record_of(workload.message).pending is PendingChange.TEMPLATE
    return not is_new_template or (
        source.revision > copy.created
        and configuration.content_of(copy.message, keys)
        != configuration.content_of(source.message, keys)
    )


def _use_copy(binding: SourceBinding) -> SourceBinding:
    """Return the binding for pods that are replaced anyway, which need not read the source."""
    reads_source = binding.used == binding.source
    return binding._replace(used=binding.seen) if reads_source and binding.seen else binding


def _restores_revision(view: ClusterView, entry: CacheEntry) -> bool:
    """Return whether the template is exactly that of a revision, as after `rollout undo`."""
    workload = entry.message
    if entry.key.resource == revisions.RESOURCE:
        replica_sets = view.by_index(REPLICA_SETS, "owner", workload.metadata.uid)
        return revisions.find_new_set(workload, replica_sets) is not None
    return history.load(view, workload.metadata.uid, workload.spec.template).current is not None
