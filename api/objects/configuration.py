"""The ConfigMaps and Secrets that are part of a workload's revision.

A workload opts in with `ROLL_ON_CHANGE` or with Reloader's annotations. The configuration
controller then keeps immutable copies of its sources (the ConfigMaps and Secrets that its template
reads), and lists them in the annotation `RECORD`. The workload's revisions refer to the copies.
The API server lets only that controller write `RECORD` and `COPY_OF`.

Automatic rollbacks do not imply `ROLL_ON_CHANGE`, because that would end the live updates of
mounted configuration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import StrEnum
from itertools import chain
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.messages import copy_of
from holdfast.api.objects import records, reloader
from holdfast.api.objects.pods.sources import CONFIG_MAPS, SECRETS, source_uses
from holdfast.api.values import names
from holdfast.system.structures.sized_caches import sized_cache
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PodTemplateSpec

ROLL_ON_CHANGE = "holdfast.dev/roll-on-change"
"""On a workload: "true", "false" or a list such as "configmap/a, secret/b". On a source, "false"
keeps it from being copied."""
RECORD = "holdfast.dev/configuration-record"
COPY_OF = "holdfast.dev/copy-of"
"""On a copy: "SOURCE for KIND/WORKLOAD"."""
CHANGE_CAUSE = "kubernetes.io/change-cause"
CONTROLLER = "configuration-controller"
WORKLOADS = ("deployments.apps", "statefulsets.apps", "daemonsets.apps")
KINDS = {CONFIG_MAPS: "ConfigMap", SECRETS: "Secret"}
SOURCES_MAX = 100
"""The most sources of one workload that are copied. Its pods read any others directly."""

_ACCOUNT_TYPE = "kubernetes.io/service-account-token"
_NAMED_MAX = 5
_SELECTION_CHARACTERS_MAX = 300 * SOURCES_MAX
_OWN_CAUSE = re.compile(r"(configmap|secret)/.* changed")

SourceKey = tuple[str, str]
"""The resource and the name of a ConfigMap or Secret."""


class PendingChange(StrEnum):
    """The change that the controller has yet to record. No revision is rolled out meanwhile."""

    NONE = ""
    SOURCE = "source"
    TEMPLATE = "template"


class SourceBinding(NamedTuple):
    """What one name in a pod template stands for."""

    resource: str
    name: str
    """The name in the template. It is that of a copy after `rollout undo`."""
    source: str
    """The name of the user's own object."""
    seen: str
    """The copy of the source's last known content, or "" if the source did not exist."""
    used: str
    """The object that pods read. It is `seen`, except after `rollout undo` and for pods that
    predate the opt-in, which read `name`."""


class ConfigurationRecord(NamedTuple):
    """The content of the annotation `RECORD`."""

    bindings: tuple[SourceBinding, ...] = ()
    pending: PendingChange = PendingChange.NONE
    changed: tuple[str, ...] = ()
    """The sources whose change caused the present revision, such as "configmap/web"."""
    error: str = ""
    """Why the present content of the sources could not be copied."""

    def encode(self) -> str:
        """Return the annotation's value."""
        tree = {**self._asdict(), "bindings": [binding._asdict() for binding in self.bindings]}
        return json.dumps({key: tree[key] for key in tree if tree[key]}, separators=(",", ":"))

    @property
    def renames(self) -> dict[SourceKey, str]:
        """The names that differ between the workload's template and its revision."""
        return {(b.resource, b.name): b.used for b in self.bindings if b.used != b.name}

    @property
    def cause(self) -> str:
        """The change cause of the present revision, or "" if no source caused it."""
        return f"{join_labels(self.changed)} changed" if self.changed else ""


def record_of(workload: Any) -> ConfigurationRecord:
    """Return the workload's record, which is empty if it has none."""
    return decode_record(workload.metadata.annotations.get(RECORD, ""))


@sized_cache(256)
def decode_record(text: str) -> ConfigurationRecord:
    """Return the record in a value of the annotation, which is empty if that is invalid."""
    try:
        tree = json.loads(text)
        record = ConfigurationRecord(
            tuple(SourceBinding(**binding) for binding in tree.get("bindings", ())),
            PendingChange(tree.get("pending", "")),
            tuple(tree.get("changed", ())),
            tree.get("error", ""),
        )
        texts = chain([record.error], record.changed, *record.bindings)
        is_valid = all(isinstance(value, str) for value in texts) and all(
            binding.resource in KINDS for binding in record.bindings
        )
        return records.checked(record) if is_valid else ConfigurationRecord()
    except (ValueError, TypeError, AttributeError, RecursionError):
        return ConfigurationRecord()


def resolved_template(workload: Any) -> PodTemplateSpec | None:
    """Return the template of the revision that a Deployment, StatefulSet or DaemonSet asks for.

    That is `workload.spec.template` itself, unless the workload makes its configuration part of its
    revisions. None means that the copies of its configuration are not recorded yet.
    """
    record = record_of(workload)
    return None if record.pending else renamed(workload.spec.template, record.renames)


def renamed(template: PodTemplateSpec, renames: Mapping[SourceKey, str]) -> PodTemplateSpec:
    """Return a copy of the template that reads other objects, or itself if `renames` is empty."""
    if not renames:
        return template
    result = copy_of(template)
    for use in list(source_uses(result.spec)):
        if name := renames.get((use.resource, use.name)):
            setattr(use.holder, use.field, name)
    return result


def superseded_undo(workload: Any) -> PodTemplateSpec | None:
    """Return the template with its sources' names, if it names copies that are no longer in use.

    That is the state after `rollout undo` and a further change of a source. Another undo to the
    same revision would not change the template, so a client writes this one first.
    """
    bindings = record_of(workload).bindings
    renames = {(b.resource, b.name): b.source for b in bindings if b.source != b.name != b.used}
    return renamed(workload.spec.template, renames) if renames else None


def change_cause(workload: Any) -> dict[str, str]:
    """Return the annotation that says which sources caused an effective workload's revision.

    The result is empty if none did, or if the template is that of an earlier revision.
    """
    record = record_of(workload)
    if not record.changed:
        return {}
    read = used_keys(workload.spec.template)
    is_present = all((binding.resource, binding.used) in read for binding in record.bindings)
    return {CHANGE_CAUSE: record.cause} if is_present else {}


def revision_annotations(workload: Any) -> dict[str, str]:
    """Return the annotations that an effective Deployment passes on to its new ReplicaSet."""
    annotations = dict(workload.metadata.annotations)
    # `kubectl rollout undo` copies a revision's cause to the Deployment, where it would outlive it.
    if annotations.pop(RECORD, "") and _OWN_CAUSE.fullmatch(annotations.get(CHANGE_CAUSE, "")):
        del annotations[CHANGE_CAUSE]
    return annotations | change_cause(workload)


def is_opted_in(workload: Any) -> bool:
    """Return whether the workload may select sources.

    One that only has Reloader's annotations is left to a Reloader that has patched its template.
    """
    value = workload.metadata.annotations.get(ROLL_ON_CHANGE)
    if value is not None:
        return bool(value != "false")
    return reloader.is_annotated(workload) and not reloader.has_patched(workload)


@sized_cache(256)
def parse_selection(text: str) -> frozenset[SourceKey] | None:
    """Return the sources that a value of `ROLL_ON_CHANGE` lists, or None if it selects all.

    Raises ValueError with a sentence.
    """
    if text in ("true", "false"):
        return None if text == "true" else frozenset()
    if text.count(",") >= SOURCES_MAX or len(text) > _SELECTION_CHARACTERS_MAX:
        raise ValueError(f'must be "true", "false" or a list of at most {SOURCES_MAX} objects')
    selected = set()
    for item in text.split(","):
        kind, _, name = item.strip().partition("/")
        if f"{kind}s" not in KINDS or not name or names.subdomain(name):
            raise ValueError('must be "true", "false" or a list such as "configmap/a, secret/b"')
        selected.add((f"{kind}s", name))
    return frozenset(selected)


def selects(workload: Any, key: SourceKey, *, is_match: bool = True) -> bool:
    """Return whether an opted-in workload selects a source. See `reloader.selects`."""
    value = workload.metadata.annotations.get(ROLL_ON_CHANGE)
    if value is None:
        return reloader.selects(workload, *key, is_match=is_match)
    try:
        selected = parse_selection(value)
    except ValueError:
        return False
    return selected is None or key in selected


def is_copyable(source: Any) -> bool:
    """Return whether a source's type and annotations let any workload have a copy of it."""
    annotations = source.metadata.annotations
    return (
        getattr(source, "type", "") != _ACCOUNT_TYPE
        and COPY_OF not in annotations
        and annotations.get(ROLL_ON_CHANGE) != "false"
    )


def may_copy(workload: Any, resource: str, source: Any) -> bool:
    """Return whether an existing source's type and annotations let the workload have a copy."""
    annotations = source.metadata.annotations
    is_match = annotations.get(reloader.MATCH) == "true"
    return (
        is_copyable(source)
        and annotations.get(reloader.IGNORE) != "true"
        and selects(workload, (resource, source.metadata.name), is_match=is_match)
    )


def used_keys(template: PodTemplateSpec) -> dict[SourceKey, frozenset[str] | None]:
    """Return the keys that a template reads of each object. None means all of them."""
    keys: dict[SourceKey, frozenset[str] | None] = {}
    for use in source_uses(template.spec):
        earlier = keys.get((use.resource, use.name), frozenset())
        is_whole = earlier is None or not use.keys
        keys[use.resource, use.name] = (
            None if is_whole else frozenset((*(earlier or ()), *use.keys))
        )
    return keys


@sized_cache(1024)
def _used_keys_in(template_type: Any, data: bytes) -> Mapping[SourceKey, frozenset[str] | None]:
    return used_keys(template_type.FromString(data))


def content_of(source: Any, keys: Iterable[str] | None = None) -> Any:
    """Return a ConfigMap or Secret that has only the data of `source`, limited to `keys`."""
    content = type(source)()
    for field in ("data", "binaryData"):
        values = getattr(source, field, {})
        for key in values if keys is None else keys:
            if key in values:
                getattr(content, field)[key] = values[key]
    return content


def label(resource: str, name: str) -> str:
    """Return a source's name as messages show it, such as "configmap/web"."""
    return f"{resource.removesuffix('s')}/{name}"


def join_labels(labels: Sequence[str]) -> str:
    """Return the first few of some sources' labels, and the number of the others."""
    return phrases.join_first(labels, _NAMED_MAX)


def outdated_sources(workload: Any, get: Callable[[str, str], Any]) -> list[str]:
    """Return the labels of the sources that differ from what the workload's record has seen.

    `get(resource, name)` returns an object of the workload's namespace, or None. A source that it
    does not return, or whose copy it does not return, counts as unchanged.
    """
    record = record_of(workload)
    if not record.bindings:
        return []
    template, outdated = workload.spec.template, []
    keys = _used_keys_in(type(template), template.SerializeToString(deterministic=True))
    for resource, name, source_name, seen, _ in record.bindings:
        source = get(resource, source_name)
        if source is None or not may_copy(workload, resource, source):
            continue
        copy = get(resource, seen) if seen else None
        content = content_of(source, keys.get((resource, name)))
        if not seen or (copy is not None and content_of(copy) != content):
            outdated.append(label(resource, source_name))
    return outdated


def compared_objects(workload: Any) -> list[SourceKey]:
    """Return the objects that `is_current` may get, so that a client can fetch them first."""
    bindings = record_of(workload).bindings
    return [(b.resource, name) for b in bindings for name in (b.source, b.seen) if name]


def is_current(workload: Any, get: Callable[[str, str], Any]) -> bool:
    """Return whether the workload's recorded configuration is the present one.

    It is False between a source's change and the start of its rollout. `get` is that of
    `outdated_sources`.
    """
    return not record_of(workload).pending and not outdated_sources(workload, get)


def starts_revision(new: Any, old: Any) -> bool:
    """Return whether an update of a workload's record must increment its generation."""
    if new.metadata.annotations.get(RECORD) == old.metadata.annotations.get(RECORD):
        return False
    before, after = record_of(old), record_of(new)
    return not before.pending and bool(after.pending or after.renames != before.renames)
