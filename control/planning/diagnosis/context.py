"""The input and output of a diagnosis: the cluster as one caller may see it, and the result.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from holdfast.api import kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.kinds.cells import duration
from holdfast.control.controllers.tainteviction import DEFAULTS, DefaultTolerations
from holdfast.control.planning import event_history

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

Permits = Callable[[str, str, str, str], bool]
"""Returns whether the caller may use a verb on a resource, namespace and name ("" for any)."""

_Data = TypeVar("_Data")
NAMED_MAX = 3
"""The most objects that one sentence names. The rest are only counted."""


def permit_all(_verb: str, _resource: str, _namespace: str, _name: str) -> bool:
    """Allow every request, as for an administrator."""
    return True


class DiagnosisHint(NamedTuple):
    """A suggestion for the user. Unlike a proposed scheduling fix, it has not been verified."""

    text: str
    command: str = ""
    """A command to run, or the lines of a manifest."""


class LogSource(NamedTuple):
    """A container log that probably shows the cause. The client fetches it with its own access."""

    namespace: str
    pod: str
    container: str
    previous: bool
    """Whether to read the log of the previous container instance, as with `logs --previous`."""


@dataclass(slots=True)
class Diagnosis:
    """The result of examining one object."""

    problems: list[str] = field(default_factory=list)
    """Sentences in which "it" is the object. The list is empty if the object itself is healthy."""
    hints: list[DiagnosisHint] = field(default_factory=list)
    logs: list[LogSource] = field(default_factory=list)
    related: list[CacheEntry] = field(default_factory=list)
    """Objects that this one depends on and that the caller may read; they are examined too."""
    summary: str = ""
    """The object's state in one clause, shown when nothing is wrong."""
    failed_job: CacheEntry | None = None
    """A Job whose pods are gone, so that only the logs that nodes keep can show the cause."""

    def add(self, problem: str, hint: str = "", command: str = "") -> None:
        """Record a problem, and what to do about it."""
        self.problems.append(problem)
        if hint:
            self.suggest(hint, command)

    def suggest(self, hint: str, command: str = "") -> None:
        """Record what the user can do, unless the same hint is already recorded."""
        if DiagnosisHint(hint, command) not in self.hints:
            self.hints.append(DiagnosisHint(hint, command))


class DiagnosisContext:
    """A `ClusterView` that contains only what one caller may read, with the time of the request."""

    def __init__(
        self,
        cluster: ClusterView,
        now: float,
        permits: Permits = permit_all,
        tolerations: DefaultTolerations = DEFAULTS,
    ) -> None:
        self.cluster = cluster
        """The unfiltered view. Use it only for facts that the status and Events of the caller's own
        objects also disclose, such as that a pod's node is not ready or a storage class is missing.
        """
        self.now = now
        """Unix seconds."""
        self.tolerations = tolerations
        """How long the control node leaves pods on a failed node."""
        self.live: Sequence[object] = ()
        """What features know beyond the stored objects, such as request counts. See `find`."""
        self._permits = permits
        self._permission_cache: dict[tuple[str, str, str, str], bool] = {}

    def find(self, data_type: type[_Data]) -> _Data | None:
        """Return the live data of this class, or None if this control node has none."""
        return next((data for data in self.live if isinstance(data, data_type)), None)

    def may(self, verb: str, resource: str, namespace: str = "", name: str = "") -> bool:
        """Return whether the caller is authorized for this request."""
        request = (verb, resource, namespace, name)
        if request not in self._permission_cache:
            self._permission_cache[request] = self._permits(*request)
        return self._permission_cache[request]

    def may_read(self, resource: str, namespace: str, name: str) -> bool:
        """Return whether the caller may learn if this object exists, and what it contains."""
        return self.may("list", resource, namespace) or self.may("get", resource, namespace, name)

    def is_missing(self, resource: str, namespace: str, name: str) -> bool:
        """Return whether the object does not exist and the caller may know that."""
        entry = self.cluster.get(resource, namespace, name)
        return entry is None and self.may_read(resource, namespace, name)

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return the object if the caller may read it. To test for absence, use `is_missing`."""
        allowed = self.may_read(resource, namespace, name)
        return self.cluster.get(resource, namespace, name) if allowed else None

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """Return the readable objects with this value in an index."""
        return self._readable(resource, self.cluster.by_index(resource, index, value))

    def list(self, resource: str, namespace: str = "") -> Sequence[CacheEntry]:
        """Return the readable objects of one namespace, or of all."""
        entries = self.cluster.list(resource, namespace)
        return (
            entries if self.may("list", resource, namespace) else self._readable(resource, entries)
        )

    def _readable(self, resource: str, entries: Sequence[CacheEntry]) -> Sequence[CacheEntry]:
        if self.may("list", resource):
            return entries
        return [entry for entry in entries if self.may("list", resource, entry.key.namespace)]

    def events(self, entry: CacheEntry) -> Sequence[core.Event]:
        """Return the readable Events about an object, newest first."""
        return event_history.events_for(self, entry.message.metadata.uid)

    def recent_warnings(self, entry: CacheEntry) -> dict[str, str]:
        """Return the newest warning message of the last few minutes for each reason."""
        cutoff = self.now - event_history.RECENT_S
        return event_history.by_reason(
            e for e in self.events(entry) if event_history.seen_at(e) >= cutoff
        )

    def object_name(self, entry: CacheEntry) -> str:
        """Return "kind/name" for an object of a built-in or custom kind."""
        resource = entry.key.resource
        if not kinds.is_custom(resource):
            return f"{kinds.by_resource(resource).singular}/{entry.key.name}"
        definition = self.cluster.get(CRD_RESOURCE, "", resource)
        singular = definition.message.spec.names.singular if definition else resource
        return f"{singular}/{entry.key.name}"

    def ago(self, timestamp: float) -> str:
        """Format a past time relative to now, as in "5m ago"."""
        return f"{duration(max(0.0, self.now - timestamp))} ago"


def format_count(count: int, noun: str) -> str:
    """Return a number with its noun, as in "1 pod" or "2 pods"."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def format_names(names: Iterable[str]) -> str:
    """Join the first few names, and add how many more there are."""
    all_names = list(names)
    omitted = len(all_names) - NAMED_MAX
    return ", ".join(all_names[:NAMED_MAX]) + (f" and {omitted} more" if omitted > 0 else "")


def detail_suffix(message: str) -> str:
    """Return ": message" for the end of a sentence, or "" if the message is empty."""
    return f": {message}" if message else ""
