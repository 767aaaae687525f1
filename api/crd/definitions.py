"""Derivation of kinds, with their printer columns and selectable fields, from a CRD.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

from holdfast.api import jsonpath
from holdfast.api.codec.encode import to_json
from holdfast.api.crd.kind import CustomKind, ScalePaths
from holdfast.api.errors import ApiError
from holdfast.api.kinds import cells, held_data
from holdfast.api.kinds.kind import AGE, NAME, Column
from holdfast.api.values import times
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.apiextensions.v1 import apiextensions_pb2 as wire

CRD_RESOURCE = "customresourcedefinitions.apiextensions.k8s.io"
"""The resource of CRDs. Each CRD is named after its own resource, such as "widgets.example.com"."""
CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"
"""The finalizer that keeps a CRD until its custom resources are deleted."""
ESTABLISHED = "Established"
KIND_INDEX = "kind"
"""The cache index of CRDs by the kind that they define."""
CACHED_MAX = 4096  # the number of parsed CRDs that `read` caches
_VERSION = re.compile(r"v(\d+)(?:(alpha|beta)(\d+))?")
_STAGES = ("alpha", "beta", None)

_NUMERIC_TYPES = ("integer", "number")


class ParsedCrd(NamedTuple):
    """The kinds and state derived from one CRD."""

    kinds: Mapping[str, CustomKind]
    """The kind for each served version, with the preferred version first."""
    storage: CustomKind
    """The kind in the storage version, which need not be served."""
    established: bool
    """Whether the CRD's Established condition is true, so that its kind can be served."""
    terminating: bool
    """Whether the CRD is being deleted, and so accepts no new objects."""

    @property
    def preferred(self) -> CustomKind:
        """The kind to use when a client does not specify a version."""
        return next(iter(self.kinds.values()), self.storage)


@lru_cache(maxsize=CACHED_MAX)
def read(data: bytes) -> ParsedCrd:
    """Parse a serialized CRD and return its kinds and state. Results are cached."""
    from holdfast.api.apiextensions.v1 import apiextensions_pb2

    return from_message(apiextensions_pb2.CustomResourceDefinition.FromString(data))


def from_message(definition: wire.CustomResourceDefinition) -> ParsedCrd:
    """Return the kinds and state of a CRD, which must be valid."""
    spec, status = definition.spec, definition.status
    versions = sorted(
        spec.versions, key=lambda version: version_priority(version.name), reverse=True
    )
    kinds = {version.name: _kind(definition, version) for version in versions}
    storage_version = next(version.name for version in versions if version.storage)
    return ParsedCrd(
        {version.name: kinds[version.name] for version in versions if version.served},
        kinds[storage_version],
        any(
            condition.type == ESTABLISHED and condition.status == "True"
            for condition in status.conditions
        ),
        definition.metadata.HasField("deletionTimestamp"),
    )


def _kind(
    definition: wire.CustomResourceDefinition, version: wire.CustomResourceDefinitionVersion
) -> CustomKind:
    spec, accepted = definition.spec, definition.status.acceptedNames
    names = accepted if accepted.kind else spec.names
    subresources, conversion = version.subresources, spec.conversion
    scale = None
    if subresources.HasField("scale"):
        paths = subresources.scale
        scale = ScalePaths(
            _split_path(paths.specReplicasPath),
            _split_path(paths.statusReplicasPath),
            _split_path(paths.labelSelectorPath),
        )
    warning = ""
    if version.deprecated:
        default_warning = f"{spec.group}/{version.name} {names.kind} is deprecated"
        warning = version.deprecationWarning or default_warning
    return CustomKind(
        group=spec.group,
        version=version.name,
        kind=names.kind,
        plural=spec.names.plural,
        module="",
        short_names=tuple(names.shortNames),
        namespaced=spec.scope == "Namespaced",
        categories=tuple(names.categories),
        subresources=("scale",) * (scale is not None)
        + ("status",) * subresources.HasField("status"),
        columns=printer_columns(version),
        selectable=selectable_field_getters(version.selectableFields),
        built=True,
        held_data=held_data.declared_by(definition),
        singular_name=names.singular,
        list_name=names.listKind,
        storage_version=next(
            crd_version.name for crd_version in spec.versions if crd_version.storage
        ),
        webhook=conversion.webhook.SerializeToString() if conversion.strategy == "Webhook" else b"",
        served_versions=tuple(
            crd_version.name for crd_version in spec.versions if crd_version.served
        ),
        scale=scale,
        warning=warning,
        schema_data=_shared(version.schema.openAPIV3Schema.SerializeToString(deterministic=True)),
    )


@sized_cache(CACHED_MAX)
def _shared(schema: bytes) -> bytes:
    """Return one copy of equal schemas, as a CRD's versions and revisions usually have."""
    return schema


def _split_path(path: str) -> tuple[str, ...]:
    return tuple(path.strip(".").split(".")) if path else ()


def version_priority(version: str) -> tuple[int, int, int, tuple[int, ...]]:
    """Return a sort key that is greater for a version with a higher priority.

    From highest to lowest: v2, v1, v1beta2, v1alpha1, then all other names alphabetically.
    """
    match = _VERSION.fullmatch(version)
    if match is None:
        # The final 0 ranks a name above the longer names that begin with it.
        return -1, 0, 0, (*(-ord(letter) for letter in version), 0)
    return _STAGES.index(match[2]), int(match[1]), int(match[3] or 0), ()


def printer_columns(version: wire.CustomResourceDefinitionVersion) -> tuple[Column, ...]:
    """Return a version's table columns: the name, then its printer columns or else the age."""
    if not version.additionalPrinterColumns:
        return NAME, AGE
    return NAME, *map(_column, version.additionalPrinterColumns)


def selectable_field_getters(
    fields: Iterable[wire.SelectableField],
) -> dict[str, Callable[[Any], str]]:
    """Return, for each field label, a function that reads the field from an object as text."""
    return {field.jsonPath.removeprefix("."): _text_of(field.jsonPath) for field in fields}


def _column(definition: wire.CustomResourceColumnDefinition) -> Column:
    path, type_ = definition.jsonPath, definition.type

    def cell(message: Any, now: float) -> str:
        value = _first(path, message)
        return "" if value is None else _format_cell(value, type_, now)

    return Column(definition.name, type_, definition.priority, cell)


def _format_cell(value: Any, type_: str, now: float) -> str:
    if type_ == "date":
        try:
            return cells.duration(now - times.parse_time(value)[0])
        except (TypeError, ValueError, AttributeError):
            return "<invalid>"
    if type_ == "boolean":
        return jsonpath.format_value(value) if isinstance(value, bool) else ""
    if type_ in _NUMERIC_TYPES:
        if isinstance(value, bool) or not isinstance(value, int | float):
            return ""
        return str(int(value)) if type_ == "integer" else jsonpath.format_value(value)
    return jsonpath.format_value(value)


def _text_of(path: str) -> Callable[[Any], str]:
    """Return a function that reads the value at a JSONPath from an object, as text."""

    def text(message: Any) -> str:
        value = _first(path, message)
        return "" if value is None else jsonpath.format_value(value)

    return text


def _first(path: str, message: Any) -> Any:
    """Return the first value at a JSONPath in an object, or None."""
    tree = _content(message.json)
    if path.startswith(".metadata"):
        tree = {"metadata": to_json(message.metadata)}
    try:
        return next(iter(jsonpath.find_values(path, tree)), None)
    except ApiError:  # the path indexes something that is not a list, or is out of range
        return None


@lru_cache(maxsize=4)  # several columns read the same object
def _content(data: bytes) -> Any:
    return orjson.loads(data) if data else {}
