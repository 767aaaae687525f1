"""Installs the CustomResourceDefinitions of Gateway API that are shipped with Holdfast.

They are installed once in a cluster's life, so an administrator can delete them or replace them
with another version. A cluster that already has any Gateway API CRD gets none of them, because
definitions of two versions should not be mixed.
"""

from __future__ import annotations

from importlib import resources
from typing import TYPE_CHECKING, Any

import orjson
import structlog

from holdfast.api import codec, kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.gateway import GROUP
from holdfast.control.registry.bootstrap import IDENTITY
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry.registry import Registry

FORMAT_MIN = 3
"""The data format from which all control nodes know CustomResourceDefinitions."""
_TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME)

log = structlog.get_logger()


def shipped_definitions() -> list[Any]:
    """Return the definitions, read from the package's files."""
    files = (resources.files("holdfast.api.crd") / "gateway_api").iterdir()
    message = kinds.by_resource(CRD_RESOURCE).message
    return [
        codec.from_json(message, orjson.loads(file.read_bytes()))[0]
        for file in sorted(files, key=lambda file: file.name)
        if file.name.endswith(".json")
    ]


async def install_gateway_crds(registry: Registry, cache: Cache) -> None:
    """Install the definitions if that is still to be done.

    Raises StoreError or a transient ApiError. If admission rejects them, the cluster must still get
    a leader, so that is only logged, and the next leader tries again.
    """
    if formats.in_view(cache) < FORMAT_MIN:
        return

    def intents() -> list[Intent]:
        if any(entry.key.name.endswith(f".{GROUP}") for entry in cache.list(CRD_RESOURCE)):
            return []
        return [
            Intent(IntentVerb.CREATE, CRD_RESOURCE, "", crd.metadata.name, crd)
            for crd in shipped_definitions()
        ]

    try:
        await registry.create_all_once(GROUP, intents, IDENTITY)
    except ApiError as error:
        if error.reason in _TRANSIENT:
            raise
        log.warning("the CRDs of Gateway API were not installed", why=error.message)
