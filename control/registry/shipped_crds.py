"""Installs the CustomResourceDefinitions of the standard APIs that are shipped with Holdfast.

The CRDs of an API group are installed once in a cluster's life, so an administrator can delete them
or replace them with another version. A cluster that already has any CRD of the group gets none of
them, because definitions of two versions should not be mixed.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import structlog

from holdfast.api.crd import bundles
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.control.registry.bootstrap import IDENTITY
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry.registry import Registry

_TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME)

log = structlog.get_logger()


class CrdBundle(NamedTuple):
    """The shipped CustomResourceDefinitions of one API group."""

    group: str
    directory: str | Path
    """Where the definitions' files are: one of `bundles.DIRECTORIES`, or an absolute path."""
    format_min: int
    """The data format from which all control nodes can serve the API."""


def shipped_definitions(bundle: CrdBundle) -> list[Any]:
    """Return the definitions, read from the package's files."""
    return bundles.read(bundle.directory)


async def install_crds(registry: Registry, cache: Cache, bundle: CrdBundle) -> None:
    """Install the definitions if that is still to be done.

    Raises StoreError or a transient ApiError. If admission rejects them, the cluster must still get
    a leader, so that is only logged, and the next leader tries again.
    """
    if formats.in_view(cache) < bundle.format_min:
        return

    def intents() -> list[Intent]:
        if any(entry.key.name.endswith(f".{bundle.group}") for entry in cache.list(CRD_RESOURCE)):
            return []
        return [
            Intent(IntentVerb.CREATE, CRD_RESOURCE, "", crd.metadata.name, crd)
            for crd in shipped_definitions(bundle)
        ]

    try:
        await registry.create_all_once(bundle.group, intents, IDENTITY)
    except ApiError as error:
        if error.reason in _TRANSIENT:
            raise
        log.warning("the shipped CRDs were not installed", group=bundle.group, why=error.message)
