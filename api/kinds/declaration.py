"""The types with which the modules of `holdfast.api.builtin` declare built-in kinds.

A `BuiltinKind` holds everything that is specific to one kind. Discovery, validation, the default
RBAC roles, the node authorizer, the watch cache and the REST API derive their tables from these
declarations.

Parts that need protobuf schemas or validation code are declared as functions without arguments.
Only the programs that need them call them, so that looking up a kind stays cheap.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from holdfast.api.kinds.kind import Kind
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.errors import Cause
    from holdfast.api.objects.field_errors import FieldErrors

READ_VERBS = ("get", "list", "watch")

UserRole = Literal["view", "edit", "admin"]
"""A user-facing default ClusterRole. `admin` includes `edit`, which includes `view`."""

_EMPTY: Mapping[str, Any] = MappingProxyType({})


def _default_nothing(_message: Any) -> None:
    """Leave the object as it is."""


def _accept(_message: Any, _errors: FieldErrors) -> None:
    """Accept any object whose metadata is valid."""


def _accept_update(_old: Any, _new: Any, _errors: FieldErrors) -> None:
    """Accept any change outside the metadata."""


class KindRules(NamedTuple):
    """The defaulting and validation of one kind, in addition to the rules for all metadata."""

    default: Callable[[Any], None] = _default_nothing
    """Fills in omitted fields, in place. It must be idempotent."""
    validate: Callable[[Any, FieldErrors], None] = _accept
    """Reports the field errors of a defaulted object."""
    validate_update: Callable[[Any, Any, FieldErrors], None] = _accept_update
    """Takes the old and the new object, and reports changes that are not allowed."""
    name_rule: Callable[[str], str] = names.subdomain
    """Returns why a name is invalid, or "" if it is valid."""
    revalidate: Callable[[Any, Any, FieldErrors], None] | None = None
    """Replaces `validate` for updates, so that invalid values that did not change can stay."""


class FieldSupport(NamedTuple):
    """The fields and values of a kind that Holdfast implements.

    Any other field or value is rejected with an error that names it.

    Message types are named like "core.v1.PodSpec", and fields like "core.v1.PodSpec.overhead". An
    entry applies wherever its type occurs, also inside other kinds, so only one kind declares it.
    A type without an entry is fully supported.
    """

    fields: Mapping[str, str] = _EMPTY
    """For each partly supported type, its fully supported fields, separated by whitespace."""
    values: Mapping[str, tuple[object, ...]] = _EMPTY
    """For each partly supported field, the supported values. For a map, the supported keys."""
    rejected_values: Mapping[str, tuple[object, ...]] = _EMPTY
    """For each field that supports all but a few values, the unsupported values."""
    reasons: Mapping[str, str] = _EMPTY
    """The explanation in the error for an unsupported field or value, by field. Without an entry,
    the error says "not supported yet"."""


class CacheIndexes(NamedTuple):
    """The secondary indexes that the watch cache keeps for a kind, by index name."""

    single: Mapping[str, Callable[[Any], str]] = _EMPTY
    """Functions that return the one value under which an object is indexed, or "" to leave it out.
    If there is a `NODE` index, it must be the first."""
    multi: Mapping[str, Callable[[Any], Sequence[str]]] = _EMPTY
    """Functions that return the values, in any number, under which an object is indexed."""


class VersionConversion(NamedTuple):
    """Converts between a kind's storage version and another version in which it is served."""

    to_stored: Callable[[dict[str, Any]], tuple[Any, list[Cause]]]
    """Returns the stored message for a JSON tree of the other version, and the decoding errors."""
    from_stored: Callable[[dict[str, Any]], dict[str, Any]]
    """Returns the other version's JSON tree for the JSON tree of a stored object."""
    renamed_fields: Mapping[str, str] = _EMPTY
    """The stored name of each top-level field that has a different name in the other version."""


class _ConversionModules(Mapping[str, str]):
    """A mapping from API version to the name of the module that converts objects to and from it.

    A kind is stored in one version but can be served in more. For example, a
    HorizontalPodAutoscaler is stored as autoscaling/v2 and also served as autoscaling/v1.
    `Kind.older` holds these additional versions, as an instance of this class. A conversion module
    is imported only when its entry is read.
    """

    def __init__(self, conversions: Mapping[str, Callable[[], VersionConversion]]) -> None:
        self._conversions = conversions

    def __getitem__(self, version: str) -> str:
        return self._conversions[version]().to_stored.__module__.removeprefix("holdfast.api.")

    def __iter__(self) -> Iterator[str]:
        return iter(self._conversions)

    def __len__(self) -> int:
        return len(self._conversions)

    def __repr__(self) -> str:
        return repr(dict(self))


@dataclass(frozen=True, slots=True, eq=False, repr=False, kw_only=True)
class BuiltinKind(Kind):
    """The declaration of a built-in kind: a `Kind`, and how the server treats its objects."""

    rules: Callable[[], KindRules] | None = None
    """Returns the defaulting and validation. Every supported kind that is stored needs it; pass
    `KindRules` itself if the rules for metadata are enough."""
    validated_with_cel: bool = False
    """Set instead of `rules` if validation compiles CEL, which is server-only code. The server then
    finds the rules in its `cel_kinds` module."""
    field_support: FieldSupport = field(default_factory=FieldSupport)
    indexes: Callable[[], CacheIndexes] = CacheIndexes
    """Returns the cache indexes other than the one by owner, which every kind has."""
    conversions: Mapping[str, Callable[[], VersionConversion]] = field(default_factory=dict)
    """For each API version that is served in addition to the storage version, a function that loads
    its conversion. Write a version of another group with its group: "events.k8s.io/v1".
    """
    read_role: UserRole | None = None
    """The least privileged user-facing role that may read the objects. None means none of them."""
    write_role: UserRole | None = None
    """The least privileged user-facing role that may write the objects. None means none of them."""
    node_verbs: tuple[str, ...] = ()
    """The verbs that every node may use on every object of the kind. Access that depends on the
    node or on the object is decided by the node authorizer."""
    pod_template: Callable[[Any], Any] | None = None
    """For a kind that creates pods, returns an object's PodTemplateSpec. Pod Security admission
    then warns about a template that violates the namespace's level."""
    status_ignores_metadata: bool = False
    """Whether a status update ignores the labels and annotations that are sent with it."""
    returns_deleted_object: bool = False
    """Whether a REST delete returns the removed object instead of a Status. Clients generated from
    Kubernetes' OpenAPI document expect that of some kinds, and can decode nothing else."""

    def __post_init__(self) -> None:
        """Fill in `Kind.older`, the additional API versions, from `conversions`.

        Raises ValueError if Holdfast implements the kind (`Kind.built` is true) and stores its
        objects, but the declaration has no validation rules.
        """
        Kind.__post_init__(self)
        if self.conversions:
            object.__setattr__(self, "older", _ConversionModules(self.conversions))
        if self.built and "get" in self.verbs and not (self.rules or self.validated_with_cel):
            raise ValueError(f"{self.kind} is supported and stored: declare its `rules`")
