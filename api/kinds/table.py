"""Every kind, and how one is found: by resource, by apiVersion and kind, by a word a person typed.

The rpc layer, the registry, the cache and the CLI look kinds up here. What is known but not
built is in the table too, so that it is refused by its name. Pure module.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import core, network, security, sharing, storage, workloads
from holdfast.api.kinds.kind import Kind
from holdfast.api.kinds.subresources import SUBRESOURCES

if TYPE_CHECKING:
    from google.protobuf.message import Message

_ALL: tuple[Kind, ...] = (
    core.KINDS + workloads.KINDS + network.KINDS + security.KINDS + storage.KINDS + sharing.KINDS
)
_BY_RESOURCE = {kind.resource: kind for kind in _ALL}
_BY_KIND = {(kind.api_version, kind.kind): kind for kind in _ALL}
_BY_KIND |= {
    (f"{group}/{version}", kind.kind): kind
    for kind in _ALL
    for group, version in kind.older_versions
}


def all_kinds() -> tuple[Kind, ...]:
    """The whole table, built or not; core first."""
    return _ALL


@cache
def served() -> tuple[Kind, ...]:
    """What clients can ask for: what is built, and behind it its older versions."""
    found = [kind for kind in _ALL if kind.built]
    for kind in [kind for kind in found if kind.older]:
        for group, version in kind.older_versions:
            package = group.partition(".")[0]
            module = f"{package}.{version}.{package}_pb2"
            found.append(replace(kind, group=group, version=version, module=module, older={}))
    return tuple(found)


def by_resource(resource: str) -> Kind:
    """The kind of "pods" or "deployments.apps". Raises ApiError NotFound."""
    kind = _BY_RESOURCE.get(resource)
    if kind is None:
        raise _unknown_type(resource)
    return kind


CUSTOM = "~custom"
"""In place of a resource: all those of kinds that people defined. Who subscribes to it at the cache
hears of every object of such a kind."""


def is_custom(resource: str) -> bool:
    """Whether a resource can only be of a kind that people defined: it has a group, and is not in
    the table. "~…" are rows of the control nodes themselves."""
    return "." in resource and resource not in _BY_RESOURCE and not resource.startswith("~")


def message_of(resource: str) -> type[Message]:
    """The class of a resource's objects. Raises ApiError NotFound."""
    if is_custom(resource):
        from holdfast.api.meta.v1.custom_pb2 import CustomObject

        return CustomObject
    return by_resource(resource).message


def knows(api_version: str, kind: str) -> bool:
    """Whether the table has this kind."""
    return (api_version, kind) in _BY_KIND


def by_kind(api_version: str, kind: str) -> Kind:
    """The kind an object says it is, in whichever version. Raises ApiError BadRequest that names
    both words."""
    found = _BY_KIND.get((api_version, kind))
    if found is not None:
        return found
    message = f'no kind "{kind}" is registered for version "{api_version}"'
    others = [other.api_version for other in _ALL if other.kind == kind]
    if others:
        message += f": {kind} is served as {' and '.join(others)}"
    raise ApiError(Reason.BAD_REQUEST, message, kind=kind)


def by_word(word: str) -> Kind:
    """The kind a person means: plural, singular, short name or kind, in any case, with the group
    or version and group after a dot if they like ("deploy", "Deployment", "deployments.v1.apps").

    Raises ApiError NotFound.
    """
    kind = _words().get(word.lower())
    if kind is None:
        raise _unknown_type(word)
    return kind


def by_category(category: str) -> tuple[Kind, ...]:
    """The built kinds of a category, as `get all` wants them."""
    return tuple(kind for kind in _ALL if kind.built and category in kind.categories)


def require_built(kind: Kind) -> Kind:
    """The kind itself. Raises ApiError NotImplemented that names it when it is not built."""
    if not kind.built:
        message = f"{kind.kind} ({kind.api_version}) is not supported yet"
        raise ApiError(Reason.NOT_BUILT, message, kind=kind.kind)
    return kind


def require_stored(kind: Kind) -> Kind:
    """The kind itself. Raises ApiError as `require_built`, and MethodNotAllowed for questions,
    which are answered when they are created."""
    if "get" not in require_built(kind).verbs:
        message = f"{kind.plural} are answered, not stored: they can only be created"
        raise ApiError(Reason.METHOD_NOT_ALLOWED, message, kind=kind.kind)
    return kind


def subresource_message(kind: Kind, subresource: str) -> type[Message]:
    """The class of what is written to or read from a subresource: a Scale for "scale", a Binding
    for "binding", the kind's own for "", "status" and where something is only connected to.

    Raises ApiError NotFound when the kind has no such subresource.
    """
    if not subresource:
        return kind.message
    if subresource not in kind.subresources:
        message = f'the server could not find the subresource "{subresource}" of {kind.resource}'
        raise ApiError(Reason.NOT_FOUND, message, kind=kind.kind)
    part = SUBRESOURCES[subresource]
    return kind.message if not part.kind or part.connects else part_message(subresource)


def part_message(subresource: str) -> type[Message]:
    """The class of what is sent to a subresource that has a kind of its own: a Scale for
    "scale"."""
    part = SUBRESOURCES[subresource]
    found: type[Message] = getattr(import_module(f"holdfast.api.{part.module}"), part.kind)
    return found


def _unknown_type(word: str) -> ApiError:
    return ApiError(Reason.NOT_FOUND, f'the server doesn\'t have a resource type "{word}"')


@cache
def _words() -> dict[str, Kind]:
    return words(_ALL)


def words(found_kinds: Iterable[Kind]) -> dict[str, Kind]:
    """Every word for every one of these kinds. A word that two of them share means the first."""
    found: dict[str, Kind] = {}
    for kind in found_kinds:
        for word in (kind.plural, kind.singular, *kind.short_names):
            found.setdefault(word, kind)
            found.setdefault(f"{word}.{kind.group}", kind)
            found.setdefault(f"{word}.{kind.version}.{kind.group}", kind)
    return found
