"""Looks up built-in kinds by resource, by apiVersion and kind, or by the word that a user typed.

The table is built on the first lookup from the modules of `holdfast.api.builtin`. It includes the
kinds that Kubernetes has and Holdfast does not support, so that errors can name them. In names such
as `Kind.built` and `require_built`, "built" means supported, not built-in. `Kind.older` holds the
API versions that are served in addition to the storage version.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.feature_table import register_features
from holdfast.api.kinds.kind import Kind, split_version
from holdfast.api.kinds.subresources import SUBRESOURCES

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.kinds.declaration import BuiltinKind, VersionConversion

_DECLARATIONS = "holdfast.api.builtin"
"""The package that is searched for declarations.

It is imported by name, like a plug-in, because its modules depend on this package and on the
validation code.
"""


@cache
def declarations() -> tuple[BuiltinKind, ...]:
    """Return the declarations of all built-in kinds, in the order of discovery documents."""
    return tuple(register_features("api", "kinds", list(_core_declarations())))


@cache
def _core_declarations() -> tuple[BuiltinKind, ...]:
    """Return the core's kinds. A command that names only these loads no feature."""
    # Not pkgutil, whose import would add 2 ms to every CLI command.
    modules = [
        import_module(f"{_DECLARATIONS}.{file.stem}")
        for folder in import_module(_DECLARATIONS).__path__
        for file in Path(folder).iterdir()
        if file.suffix == ".py" and not file.name.startswith(("_", "."))
    ]
    modules.sort(key=lambda module: (vars(module).get("ORDER", sys.maxsize), module.__name__))
    return tuple(kind for module in modules for kind in module.KINDS)


@cache
def _core_by_resource() -> dict[str, BuiltinKind]:
    return {kind.resource: kind for kind in _core_declarations()}


@cache
def _by_resource() -> dict[str, BuiltinKind]:
    return {kind.resource: kind for kind in declarations()}


@cache
def _by_kind() -> dict[tuple[str, str], Kind]:
    table: dict[tuple[str, str], Kind] = {}
    for kind in declarations():
        table[kind.api_version, kind.kind] = kind
        for older in kind.older:
            table["/".join(split_version(older, kind.group)), kind.kind] = kind
    return table


def declaration_of(resource: str) -> BuiltinKind | None:
    """Return the declaration of a resource, or None if the resource is not built in."""
    return _by_resource().get(resource)


@cache
def _conversions(resource: str) -> dict[tuple[str, str], VersionConversion]:
    kind = _by_resource()[resource]
    return {split_version(older, kind.group): load() for older, load in kind.conversions.items()}


def conversion(kind: Kind, group: str, version: str) -> VersionConversion:
    """Return the conversion for one of `kind.older_versions`. Raises KeyError for any other."""
    return _conversions(kind.resource)[group, version]


def all_kinds() -> tuple[Kind, ...]:
    """Return all built-in kinds, supported or not, starting with the core group."""
    return declarations()


@cache
def served() -> tuple[Kind, ...]:
    """Return the supported kinds, followed by one entry for each of their other served versions."""
    served_kinds = [kind for kind in declarations() if kind.built]
    for kind in [kind for kind in served_kinds if kind.older]:
        for older in kind.older:
            group, version = split_version(older, kind.group)
            package = group.partition(".")[0]
            module = f"{package}.{version}.{package}_pb2"
            served_kinds.append(
                replace(kind, group=group, version=version, module=module, older={}, conversions={})
            )
    return tuple(served_kinds)


def by_resource(resource: str) -> Kind:
    """Return the kind of a resource such as "deployments.apps". Raises ApiError NotFound."""
    kind = _core_by_resource().get(resource) or _by_resource().get(resource)
    if kind is None:
        raise _unknown_type(resource)
    return kind


CUSTOM = "~custom"
"""A wildcard resource for all custom resources.

A cache subscription to it receives the changes of every custom object.
"""


def is_custom(resource: str) -> bool:
    """Return whether a resource can only be a custom resource: it has a group and is not built in.

    Names that start with "~" are the control plane's internal rows, and are never custom.
    """
    if "." not in resource or resource.startswith("~") or resource in _core_by_resource():
        return False
    return resource not in _by_resource()


def message_of(resource: str) -> type[Message]:
    """Return the message class of a resource's objects. Raises ApiError NotFound."""
    if is_custom(resource):
        from holdfast.api.meta.v1.custom_pb2 import CustomObject

        return CustomObject
    return by_resource(resource).message


def knows(api_version: str, kind: str) -> bool:
    """Return whether this is a built-in kind, supported or not."""
    return (api_version, kind) in _by_kind()


def by_kind(api_version: str, kind: str) -> Kind:
    """Return the kind for an object's apiVersion and kind, in any of its served versions.

    Raises ApiError BadRequest, naming both, if there is none.
    """
    match = _by_kind().get((api_version, kind))
    if match is not None:
        return match
    message = f'no kind "{kind}" is registered for version "{api_version}"'
    others = [other.api_version for other in declarations() if other.kind == kind]
    if others:
        message += f": {kind} is served as {' and '.join(others)}"
    raise ApiError(Reason.BAD_REQUEST, message, kind=kind)


def by_word(word: str) -> Kind:
    """Return the kind for a name that a user typed. Raises ApiError NotFound.

    The name is the plural, singular, short name or kind, in any case. It may be followed by the
    group, or by the version and group: "deploy", "Deployment", "deployments.v1.apps".
    """
    kind = _core_words().get(word.lower()) or _words().get(word.lower())
    if kind is None:
        raise _unknown_type(word)
    return kind


def by_category(category: str) -> tuple[Kind, ...]:
    """Return the supported kinds in a category, such as "all" for `get all`."""
    return tuple(kind for kind in declarations() if kind.built and category in kind.categories)


def require_built(kind: Kind) -> Kind:
    """Return `kind` if Holdfast supports it. Otherwise raise ApiError NotImplemented."""
    if not kind.built:
        message = f"{kind.kind} ({kind.api_version}) is not supported yet"
        raise ApiError(Reason.NOT_BUILT, message, kind=kind.kind)
    return kind


def require_stored(kind: Kind) -> Kind:
    """Return `kind` if it is supported and its objects are stored.

    Raises ApiError NotImplemented for an unsupported kind, and MethodNotAllowed for a review kind,
    which is answered on create and never stored.
    """
    if "get" not in require_built(kind).verbs:
        message = f"{kind.plural} are not stored: they can only be created"
        raise ApiError(Reason.METHOD_NOT_ALLOWED, message, kind=kind.kind)
    return kind


def subresource_message(kind: Kind, subresource: str) -> type[Message]:
    """Return the message class that is written to or read from a subresource.

    That is Scale for "scale" and Binding for "binding". It is the kind's own class for "", for
    "status" and for streaming subresources. Raises ApiError NotFound if the kind has no such
    subresource.
    """
    if not subresource:
        return kind.message
    if subresource not in kind.subresources:
        message = f'the server could not find the subresource "{subresource}" of {kind.resource}'
        raise ApiError(Reason.NOT_FOUND, message, kind=kind.kind)
    declaration = SUBRESOURCES[subresource]
    return (
        kind.message if not declaration.kind or declaration.connects else part_message(subresource)
    )


def part_message(subresource: str) -> type[Message]:
    """Return the message class of a subresource with its own kind, such as Scale for "scale"."""
    part = SUBRESOURCES[subresource]
    message_type: type[Message] = getattr(import_module(f"holdfast.api.{part.module}"), part.kind)
    return message_type


def _unknown_type(word: str) -> ApiError:
    return ApiError(Reason.NOT_FOUND, f'the server doesn\'t have a resource type "{word}"')


@cache
def _core_words() -> dict[str, Kind]:
    return words(_core_declarations())


@cache
def _words() -> dict[str, Kind]:
    return words(declarations())


def words(found_kinds: Iterable[Kind]) -> dict[str, Kind]:
    """Map every name that a user can type for one of `found_kinds` to that kind.

    If kinds share a name, the first one wins.
    """
    kind_by_word: dict[str, Kind] = {}
    for kind in found_kinds:
        for word in (kind.plural, kind.singular, *kind.short_names):
            kind_by_word.setdefault(word, kind)
            kind_by_word.setdefault(f"{word}.{kind.group}", kind)
            kind_by_word.setdefault(f"{word}.{kind.version}.{kind.group}", kind)
    return kind_by_word
