"""Installs the CustomResourceDefinitions of the standard APIs that are shipped with Holdfast.

The CRDs of an API group are installed once in a cluster's life, so an administrator can delete them
or replace them with another version. A cluster that already has any CRD of the group gets none of
them, because definitions of two versions should not be mixed. For the same reason, the kinds that a
later release adds are installed only beside definitions of the same version.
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

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry.registry import Registry

_APPROVAL = "api-approved.kubernetes.io"
_TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME)

log = structlog.get_logger()


class CrdBundle(NamedTuple):
    """The shipped CustomResourceDefinitions of one API group."""

    group: str
    directory: str | Path
    """Where the definitions' files are: one of `bundles.DIRECTORIES`, or an absolute path."""


class CrdAddition(NamedTuple):
    """The definitions of a bundle that a cluster lacks if an earlier release has created it."""

    bundle: CrdBundle
    names: tuple[str, ...]
    """The first one records the addition in the store, so it must stay the first."""


def shipped_definitions(bundle: CrdBundle) -> list[Any]:
    """Return the definitions, read from the package's files."""
    return bundles.read(bundle.directory)


async def install_crds(registry: Registry, cache: Cache, bundle: CrdBundle | CrdAddition) -> None:
    """Install the definitions if that is still to be done.

    Raises StoreError or a transient ApiError. If admission rejects them, the cluster must still get
    a leader, so that is only logged, and the next leader tries again.
    """
    shipped, added = bundle if isinstance(bundle, CrdAddition) else (bundle, ())

    def intents() -> list[Intent]:
        return [
            Intent(IntentVerb.CREATE, CRD_RESOURCE, "", crd.metadata.name, crd)
            for crd in _missing(cache, shipped, added)
        ]

    try:
        await registry.create_all_once(added[0] if added else shipped.group, intents, IDENTITY)
    except ApiError as error:
        if error.reason in _TRANSIENT:
            raise
        log.warning("the shipped CRDs were not installed", group=shipped.group, why=error.message)


def _missing(cache: Cache, bundle: CrdBundle, added: tuple[str, ...]) -> list[Any]:
    """Return the definitions to install: those of the whole bundle, or only the `added` ones."""
    existing = [e for e in cache.list(CRD_RESOURCE) if e.key.name.endswith(f".{bundle.group}")]
    if not added:
        return [] if existing else shipped_definitions(bundle)
    names = set(added) - {entry.key.name for entry in existing}
    if not existing or not names:
        return []
    wanted = (crd for crd in shipped_definitions(bundle) if crd.metadata.name in names)
    return [crd for crd in wanted if fits_installed(cache, crd)]


def fits_installed(cache: Cache, crd: Any) -> bool:
    """Return whether the installed definitions of a shipped one's group are all of its version."""
    # The annotations name the API's version and channel. Each kind can have its own approval.
    version = {item for item in crd.metadata.annotations.items() if item[0] != _APPROVAL}
    return all(
        version.issubset(entry.message.metadata.annotations.items())
        for entry in cache.list(CRD_RESOURCE)
        if entry.key.name.endswith(f".{crd.spec.group}")
    )
