"""What a preparation may look at (`Situation`) and what it gives back (`Draft`). Pure module.

A draft is one intent turned into store writes. The registry submits it; nothing in a preparation
writes, waits or reads a clock.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from holdfast.api.errors import ApiError, Reason, conflict
from holdfast.api.identity import Identity
from holdfast.control.registry.intents import Done, Intent
from holdfast.control.store.commands import Key, Write

if TYPE_CHECKING:
    from holdfast.control.cache import Entry
    from holdfast.control.registry.addresses.ranges import Ranges
    from holdfast.control.registry.ids import Ids
    from holdfast.control.registry.proven import ProvenTemplates

NEVER = 1 << 62
"""A revision no object ever has: a write that expects it is always refused."""


class View(Protocol):
    """The part of the cache that preparations read."""

    def get(self, resource: str, namespace: str, name: str) -> Entry | None: ...

    def list(self, resource: str, namespace: str = "") -> list[Entry]: ...

    def count(self, resource: str) -> int: ...

    def by_index(self, resource: str, index: str, value: str) -> Sequence[Entry]: ...


@dataclass(slots=True)
class Situation:
    """What one commit's preparations share.

    now: Unix seconds. manager: the field manager. reserved: addresses chosen by drafts of any
    commit that is not done yet; the registry owns the set. fresh: those that the draft under
    preparation chose, given back when it fails. creating: whether a create is under way in a
    namespace, or of a kind that people defined. caller: who writes. showing: drafts are shown to
    who may still change the object: it is not checked, takes no address, and no name is drawn.
    converted: objects that were stored in an older version of their kind.
    """

    view: View
    now: float
    ids: Ids
    manager: str
    ranges: Ranges
    proven: ProvenTemplates
    reserved: set[Key]
    creating: Callable[[str], bool]
    caller: Identity
    fresh: list[Key] = field(default_factory=list)
    showing: bool = False
    converted: Mapping[Key, Entry] = field(default_factory=dict)

    def of(self, intent: Intent) -> Situation:
        """The same with the intent's own caller."""
        caller = intent.caller
        if caller is None or caller is self.caller:
            return self
        return Situation(
            self.view, self.now, self.ids, self.manager, self.ranges, self.proven, self.reserved,
            self.creating, caller, self.fresh, self.showing, self.converted,
        )  # fmt: skip

    def current(self, resource: str, namespace: str, name: str) -> Entry | None:
        """The object that is there, in the version that is stored now."""
        entry = self.view.get(resource, namespace, name)
        if self.converted and entry is not None:
            other = self.converted.get(entry.key)
            if other is not None and other.revision == entry.revision:
                return other
        return entry


@dataclass(slots=True)
class Draft:
    """One intent, checked and ready to be written, or settled without writing.

    writes: the object's own first, then the addresses it takes or frees; all or none happen.
    data: the object as it will be stored, b"" when it is removed. base: what the draft was decided
    on. pinned: the caller named the revision, so another one is a Conflict
    rather than a reason to look again. generated: an object in its place is such a reason, too: the
    name was drawn, or what is there will be changed. settled: the answer when there is nothing to
    write: it is as wanted already, or it is refused. found: what a probe in its place will find,
    unless the object changes meanwhile. passing: refused for writes under way, and maybe not once
    they are done. warnings: for who wrote it.
    """

    key: Key
    writes: tuple[Write, ...]
    data: bytes = b""
    base: Entry | None = None
    pinned: bool = False
    generated: bool = False
    settled: Done | ApiError | None = None
    found: int = 0
    passing: bool = False
    warnings: tuple[str, ...] = ()


def unchanged(base: Entry) -> Draft:
    """Nothing to write: the object is as wanted."""
    return Draft(base.key, (), base.data, base, settled=Done(base, base.revision))


def refused(key: Key, error: ApiError) -> Draft:
    """Nothing to write: the intent cannot be."""
    return Draft(key, (), settled=error)


def probe(key: Key) -> Write:
    """A write that can only be refused: it asks the store whether it knows the commit's id."""
    return Write(key, None, NEVER)


class OvertakenError(ApiError):
    """A Conflict that is not the caller's doing: others wrote the object meanwhile."""


def overtaken(resource: str, name: str, why: str) -> OvertakenError:
    """why: the rest of the sentence."""
    return OvertakenError(Reason.CONFLICT, conflict(resource, name, why).message, resource, name)
