"""Resolve resource names to kinds, including the custom resources of the current cluster.

A command fetches the cluster's CRDs once, when it first meets a name that is not built in.
Manifests may also define a CRD and use its kind in the same run. A user who may not list CRDs gets
the kinds of those that are shipped with Holdfast.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.cli.input.extension_source import ExtensionSource

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind


@dataclass(slots=True)
class ApiExtensions:
    """A cluster's CustomResourceDefinitions and APIServices."""

    definitions: list[Any] = field(default_factory=list)
    services: list[Any] = field(default_factory=list)
    are_definitions_hidden: bool = False
    """Whether the user may not list CRDs, as with the roles `view`, `edit` and `admin`."""


def _fetch_extensions() -> ApiExtensions:
    context = click.get_current_context(silent=True)
    source = None if context is None else context.find_object(ExtensionSource)
    return ApiExtensions() if source is None else source.fetch()


@dataclass(slots=True)
class _Discovered:
    """What one command has discovered so far."""

    found: dict[str, tuple[Kind, ...]] = field(default_factory=dict)
    """The kinds of each custom resource, one per version, with the preferred version first."""
    asked: bool = False
    """Whether the cluster has been queried."""
    aggregated: tuple[str, ...] = ()
    """The apiVersions of aggregated APIs, which are served over REST only."""
    are_definitions_hidden: bool = False


def _discovery_cache() -> _Discovered:
    context = click.get_current_context(silent=True)
    if context is None:
        return _Discovered()
    cache: _Discovered = context.meta.setdefault(__name__, _Discovered())
    return cache


def by_word(word: str) -> Kind:
    """Return the built-in or custom kind for a name that the user typed. Raises ApiError."""
    try:
        return kinds.by_word(word)
    except ApiError as error:
        kind = kinds.words(fetch_custom_kinds()).get(word.lower())
        if kind is not None:
            return kind
        if _discovery_cache().are_definitions_hidden:
            raise _with_hidden_hint(error) from None
        if aggregated := ", ".join(_discovery_cache().aggregated):
            message = (
                f"{error.message}; if it belongs to an aggregated API ({aggregated}), use kubectl"
            )
            raise ApiError(error.reason, message) from None
        raise


def by_kind(api_version: str, kind: str) -> Kind:
    """Return the built-in or custom kind for an object's apiVersion and kind. Raises ApiError."""
    if not kinds.knows(api_version, kind):
        for candidate in (*known_custom_kinds(), *fetch_custom_kinds()):
            if (candidate.api_version, candidate.kind) == (api_version, kind):
                return candidate
        if api_version in _discovery_cache().aggregated:
            message = f"{api_version} is an aggregated API, served over REST only: use kubectl"
            raise ApiError(Reason.BAD_REQUEST, message, kind=kind)
    try:
        return kinds.by_kind(api_version, kind)
    except ApiError as error:
        if _discovery_cache().are_definitions_hidden:
            raise _with_hidden_hint(error) from None
        raise


def _with_hidden_hint(error: ApiError) -> ApiError:
    hint = "if it is a custom resource, use kubectl, because you may not list CRDs"
    return ApiError(error.reason, f"{error.message}; {hint}")


def by_category(category: str) -> tuple[Kind, ...]:
    """Return the built-in and custom kinds in a category."""
    # Keep only the first kind of each resource, which is its preferred version.
    custom = {
        kind.resource: kind
        for kind in reversed(fetch_custom_kinds())
        if category in kind.categories
    }
    return (*kinds.by_category(category), *reversed(custom.values()))


def fetch_custom_kinds() -> tuple[Kind, ...]:
    """Return all versions of the cluster's custom kinds.

    Raises ApiError if the cluster cannot be queried.
    """
    cache = _discovery_cache()
    if not cache.asked:
        cache.asked = True
        extensions = _fetch_extensions()
        register_crds(extensions.definitions)
        if extensions.are_definitions_hidden:
            _register_shipped_crds()
        specs = [
            service.spec for service in extensions.services if service.spec.HasField("service")
        ]
        cache.aggregated = tuple(f"{spec.group}/{spec.version}" for spec in specs)
    return known_custom_kinds()


async def load_custom_kinds(client: Client) -> None:
    """Register the cluster's custom kinds, or the shipped ones if the user may not list CRDs."""
    from holdfast.api.bulk.batching import CRD_RESOURCE

    try:
        register_crds((await client.list(CRD_RESOURCE)).objects)
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN:
            raise
        _register_shipped_crds()


def _register_shipped_crds() -> None:
    from holdfast.api.crd import bundles

    _discovery_cache().are_definitions_hidden = True
    for directory in bundles.DIRECTORIES:
        register_crds(bundles.read(directory))


def register_crds(crds: Iterable[Any]) -> None:
    """Register the kinds of the CRD objects in `crds` for the rest of the command."""
    from holdfast.api.crd import defaulting, definitions

    cache = _discovery_cache()
    for crd in crds:
        definition = copy_of(crd)
        defaulting.default_definition(definition)
        if any(version.storage for version in definition.spec.versions):
            parsed = definitions.from_message(definition)
            cache.found[parsed.storage.resource] = tuple(parsed.kinds.values())


def patch_type(resource: str) -> str:
    """Return the patch type for a resource. Custom resources do not support strategic merge."""
    return "merge" if kinds.is_custom(resource) else "strategic"


def known_custom_kinds() -> tuple[Kind, ...]:
    """Return the custom kinds that are known so far, without querying the cluster."""
    return tuple(kind for versions in _discovery_cache().found.values() for kind in versions)
