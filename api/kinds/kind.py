"""`Kind` describes one API resource, and `Column` one of its printer columns.

A kind's message class is imported on first use, so that name lookup and shell completion in the CLI
do not load protobuf schemas.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.kinds import cells

if TYPE_CHECKING:
    from google.protobuf.message import Message

VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")


class Column(NamedTuple):
    """A printer column, as in a meta/v1 Table."""

    name: str
    type: str
    """One of "string", "integer", "boolean" or "date". A date is shown as an age."""
    priority: int
    """0 if the column is always shown, 1 if only with `-o wide`."""
    getter: Callable[[Any, float], str]
    """Returns the cell's text, given the object and the current time in Unix seconds."""


def _name(message: Any, _now: float) -> str:
    return str(message.metadata.name)


def _age(message: Any, now: float) -> str:
    return cells.age(message.metadata.creationTimestamp, now)


def field_column(name: str, path: str) -> Column:
    """Return a column that shows the field at a dotted `path`, such as "spec.pool.name"."""
    *parents, field_name = path.split(".")

    def cell(message: Any, _now: float) -> str:
        for parent in parents:
            message = getattr(message, parent)
        return str(getattr(message, field_name)) if message.HasField(field_name) else cells.NONE

    return Column(name, "string", 0, cell)


NAME = Column("Name", "string", 0, _name)
AGE = Column("Age", "date", 0, _age)

SELECTABLE: Mapping[str, Callable[[Any], str]] = MappingProxyType(
    {
        "metadata.name": lambda message: str(message.metadata.name),
        "metadata.namespace": lambda message: str(message.metadata.namespace),
    }
)
"""The field selector labels that every kind supports."""


@dataclass(frozen=True, slots=True, eq=False)
class Kind:
    """An API resource: its names, verbs and columns, and whether Holdfast supports it."""

    group: str
    """The API group, or "" for the core group."""
    version: str
    kind: str
    plural: str
    module: str
    """The generated module that has the message class, relative to `holdfast.api`."""
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = VERBS
    subresources: tuple[str, ...] = ()
    columns: tuple[Column, ...] = (NAME, AGE)
    selectable: Mapping[str, Callable[[Any], str]] = field(default_factory=dict)
    """For each field selector label, a function that returns an object's value as text.

    The labels in `SELECTABLE` are added automatically.
    """
    built: bool = False
    """Whether Holdfast implements the kind.

    If not, only its name is known, and `require_built` rejects it as unsupported.
    """
    older: Mapping[str, str] = field(default_factory=dict)
    """The API versions that are served in addition to the storage version, which is `version`.

    Each maps to the name of its conversion module, relative to `holdfast.api`. A version of another
    group is written with its group: "events.k8s.io/v1".
    """
    held_data: Callable[[Any], str] | None = field(default=None, kw_only=True)
    """For a kind whose objects can hold data, returns why one must be kept, or "" if it has none.

    No undo, prune or cleanup deletes an object for which there is a reason.
    """
    singular: str = field(init=False)
    resource: str = field(init=False)
    """The plural qualified by the group, such as "deployments.apps" or "pods"."""
    api_version: str = field(init=False)

    def __post_init__(self) -> None:
        """Derive the remaining names, and add the selector labels that every kind has."""
        group = self.group
        object.__setattr__(self, "singular", self.kind.lower())
        object.__setattr__(self, "resource", f"{self.plural}.{group}" if group else self.plural)
        version = f"{group}/{self.version}" if group else self.version
        object.__setattr__(self, "api_version", version)
        labels = MappingProxyType({**SELECTABLE, **self.selectable})
        object.__setattr__(self, "selectable", labels)

    @property
    def message(self) -> type[Message]:
        """The protobuf message class of the kind's objects."""
        return _message(self)

    @property
    def older_versions(self) -> dict[tuple[str, str], str]:
        """The entries of `older`, keyed by group and version."""
        return {split_version(name, self.group): module for name, module in self.older.items()}

    @property
    def list_kind(self) -> str:
        """The kind of a list of these objects, such as "PodList"."""
        return self.kind + "List"


def split_version(name: str, default_group: str) -> tuple[str, str]:
    """Return the group and version of a key of `Kind.older`, such as "v1" or "events.k8s.io/v1"."""
    group, slash, version = name.rpartition("/")
    return group if slash else default_group, version


@cache  # called several times for each write
def _message(kind: Kind) -> type[Message]:
    message_type: type[Message] = getattr(import_module(f"holdfast.api.{kind.module}"), kind.kind)
    return message_type
