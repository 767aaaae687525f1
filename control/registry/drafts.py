"""The input (`RequestContext`) and the output (`Draft`) of preparing a write.

A draft is one intent (a requested write) turned into store writes, which the registry then submits.
Preparing a draft never writes, waits or reads a clock.

"Addresses" are ClusterIPs, node ports and pod CIDRs.

A probe is a write that the store always rejects, sent in place of a draft that has nothing to
write. The store recognizes a retried commit by its id, and returns the original results by
position. Probes keep the positions of a retry the same as those of the original.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from holdfast.api.errors import ApiError, Reason, conflict
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.control.registry.intents import Intent, WriteResult
from holdfast.control.store.commands import Key, StoreWrite

if TYPE_CHECKING:
    from holdfast.api.objects.dependencies import DependencyNode
    from holdfast.control.cache import CacheEntry
    from holdfast.control.registry.addresses.ranges import AddressRanges
    from holdfast.control.registry.ids import IdGenerator
    from holdfast.control.registry.spec_cache import PodSpecCache

IMPOSSIBLE_REVISION = 1 << 62
"""A revision that no object ever has. A write that expects it is always rejected."""
OBJECT_BYTES_MAX = 1_572_864
"""1.5 MiB, the limit of etcd and therefore of Kubernetes."""


class RegistryView(Protocol):
    """The part of the cache that the registry reads while it prepares writes."""

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None: ...

    def list(self, resource: str, namespace: str = "") -> list[CacheEntry]: ...

    def count(self, resource: str) -> int: ...

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]: ...


@dataclass(slots=True)
class RequestContext:
    """The context that the writes of one request share while they are prepared."""

    view: RegistryView
    """Read access to the stored objects."""
    now: float
    """The time of the request, in Unix seconds."""
    ids: IdGenerator
    manager: str
    """The field manager."""
    ranges: AddressRanges
    spec_cache: PodSpecCache
    reserved: set[Key]
    """The addresses chosen by the drafts of all unfinished commits. The registry owns this set."""
    creating: Callable[[str], bool]
    """Takes the name of a namespace or of a custom resource type, and returns whether an object is
    being created in that namespace or of that type.
    """
    caller: Identity
    draft_reserved: list[Key] = field(default_factory=list)
    """The addresses chosen by the draft being prepared. They are released if it fails."""
    for_mutation: bool = False
    """Whether drafts are prepared for mutating admission.

    They are then not validated, and get no address and no generated name.
    """
    converted: Mapping[Key, CacheEntry] = field(default_factory=dict)
    """Existing objects that are stored in an older version, converted to the storage version."""
    drafted: dict[str, dict[DependencyNode, Any]] = field(default_factory=dict)
    """By namespace, the objects whose dependencies or selectors this request has changed so far."""

    def for_intent(self, intent: Intent) -> RequestContext:
        """Return this context with the intent's own caller, if it has one."""
        caller = intent.caller
        if caller is None or caller is self.caller:
            return self
        return RequestContext(
            self.view,
            self.now,
            self.ids,
            self.manager,
            self.ranges,
            self.spec_cache,
            self.reserved,
            self.creating,
            caller,
            self.draft_reserved,
            self.for_mutation,
            self.converted,
            self.drafted,
        )

    def current(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return the existing object in the current storage version, or None."""
        entry = self.view.get(resource, namespace, name)
        if self.converted and entry is not None:
            other = self.converted.get(entry.key)
            if other is not None and other.revision == entry.revision:
                return other
        return entry


@dataclass(slots=True)
class Draft:
    """One validated intent that is ready to be written, or that has its result without a write."""

    key: Key
    writes: tuple[StoreWrite, ...]
    """The object's own write, then those that allocate or release addresses. All or none happen."""
    data: bytes = b""
    """The object as it will be stored, or b"" if it is removed."""
    base: CacheEntry | None = None
    """The existing object on which the draft is based."""
    pinned: bool = False
    """Whether the caller required a specific revision.

    A mismatch is then a Conflict, and is not retried.
    """
    retry_if_exists: bool = False
    """Whether to retry if the object turns out to exist: its name was generated, or the intent is
    an apply, which then becomes an update.
    """
    result: WriteResult | ApiError | None = None
    """The result if there is nothing to write, because the object is unchanged or was rejected."""
    probe_revision: int = 0
    """The object's revision when the draft was replaced by a probe, or 0 if it did not exist.

    If the store reports another revision for the probe, the intent is prepared again.
    """
    transient: bool = False
    """Whether the rejection is due to writes in flight, so that a retry may succeed."""
    warnings: tuple[str, ...] = ()
    """Warnings for the caller."""


def unchanged(base: CacheEntry) -> Draft:
    """Return a draft that writes nothing, because the object is already as requested."""
    return Draft(base.key, (), base.data, base, result=WriteResult(base, base.revision))


def rejected(key: Key, error: ApiError) -> Draft:
    """Return a draft that writes nothing, because the intent was rejected."""
    return Draft(key, (), result=error)


def probe(key: Key) -> StoreWrite:
    """Return a write that changes nothing, because the store always rejects it.

    If the store has already applied a commit with the same id, it does not reject the probe, but
    returns the outcome that it recorded for the write at the same position in that commit.
    """
    return StoreWrite(key, None, IMPOSSIBLE_REVISION)


class ConcurrentWriteError(ApiError):
    """A Conflict that the caller did not cause: other writers changed the object meanwhile."""


def concurrent_write_error(resource: str, name: str, reason: str) -> ConcurrentWriteError:
    """Return the Conflict error for a write that lost a race. `reason` completes the message."""
    return ConcurrentWriteError(
        Reason.CONFLICT, conflict(resource, name, reason).message, resource, name
    )


def serialize(message: Any, kind: Kind, rest: bytes = b"") -> bytes:
    """Serialize an object deterministically. Raises ApiError RequestEntityTooLarge.

    `rest` is appended. It holds already serialized fields that come after those of `message`.
    """
    data: bytes = message.SerializeToString(deterministic=True) + rest
    if len(data) > OBJECT_BYTES_MAX:
        name = message.metadata.name
        text = (
            f'{kind.kind} "{name}" is too large: {len(data):,} bytes, '
            f"at most {OBJECT_BYTES_MAX:,} (1.5 MiB)"
        )
        raise ApiError(Reason.TOO_LARGE, text, kind.kind, name)
    return data
