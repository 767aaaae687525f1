"""The configuration with which a revision last ran well, for automatic rollbacks.

Pods read their ConfigMaps and Secrets directly, while the configuration controller keeps a copy of
each and lists it on the revision. If a release changes or deletes a source, the last good revision
is pinned to the copy: its new pods read that instead. The revision's template and hash stay the
same, so `helm rollback` and `rollout undo` still find it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import configuration, records
from holdfast.api.objects.configuration import SourceBinding, SourceKey
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import ControllerRevision, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec

RECORD = "holdfast.dev/last-good-configuration"
"""On a revision: its `LastGoodRecord`."""
PINNED = "holdfast.dev/pinned-configuration"
"""On a pod: the copies that it reads in place of the objects in its template."""
PINNED_REASON = "ConfigurationPinned"
"""The reason of the condition RolloutAnalysis while a pin outlasts a `rollout undo`."""


class LastGoodRecord(NamedTuple):
    """The content of the annotation `RECORD`."""

    bindings: tuple[SourceBinding, ...] = ()
    """The good content is `used` if the source is pinned, and otherwise `seen`."""
    is_rolled_back: bool = False
    """Whether the release has failed, so that further changes are not part of it."""
    was_pinned: bool = False
    """Whether a source has ever been pinned. If not, no pod needs to be examined."""

    def encode(self) -> str:
        """Return the annotation's value."""
        tree = {**self._asdict(), "bindings": [binding._asdict() for binding in self.bindings]}
        return json.dumps({key: tree[key] for key in tree if tree[key]}, separators=(",", ":"))

    @property
    def pins(self) -> dict[SourceKey, str]:
        """The copy that stands in for each pinned source."""
        return configuration.ConfigurationRecord(self.bindings).renames

    @property
    def pod_annotation(self) -> str:
        """The value of `PINNED` for the revision's pods."""
        return ",".join(sorted(self.pins.values()))

    def is_outdated(self, pod: Pod) -> bool:
        """Return whether one of the revision's pods reads other objects than a new one would."""
        return pod.metadata.annotations.get(PINNED, "") != self.pod_annotation


def record_of(revision: ReplicaSet | ControllerRevision) -> LastGoodRecord:
    """Return the revision's record, which is empty if it has no valid one."""
    return decode(revision.metadata.annotations.get(RECORD, ""))


@sized_cache(256)
def decode(text: str) -> LastGoodRecord:
    """Parse a value of `RECORD`. An invalid one gives an empty record."""
    try:
        tree = json.loads(text)
        bindings = tuple(SourceBinding(**binding) for binding in tree.get("bindings", ()))
        flags = bool(tree.get("is_rolled_back")), bool(tree.get("was_pinned"))
        is_valid = all(
            binding.resource in configuration.KINDS and all(isinstance(v, str) for v in binding)
            for binding in bindings
        )
        return records.checked(LastGoodRecord(bindings, *flags)) if is_valid else LastGoodRecord()
    except (ValueError, TypeError, AttributeError, RecursionError):
        return LastGoodRecord()


def pod_template(
    template: PodTemplateSpec, revision: ReplicaSet | ControllerRevision
) -> PodTemplateSpec:
    """Return the template for a new pod of the revision whose own template is `template`."""
    record = record_of(revision)
    if not record.was_pinned:
        return template
    result = type(template)()
    result.CopyFrom(configuration.renamed(template, record.pins))
    result.metadata.annotations.pop(PINNED, None)
    if record.pins:
        result.metadata.annotations[PINNED] = record.pod_annotation
    return result
