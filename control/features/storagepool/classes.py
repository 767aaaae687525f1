"""The objects through which claims use the pool. They are deleted with it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, cast

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.storagepool.pools import set_owner
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, csi
from holdfast.api.objects.storage.replicated import CLASS, DRIVER
from holdfast.control.cache import served_kinds
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.control.cache import Cache

_OBJECTS: dict[str, dict[str, Any]] = {
    csi.DRIVERS: {
        "metadata": {"name": DRIVER},
        "spec": {"attachRequired": True, "podInfoOnMount": True, "fsGroupPolicy": "File"},
    },
    claims.CLASSES: {
        "metadata": {"name": CLASS},
        "provisioner": DRIVER,
        "allowVolumeExpansion": True,
    },
    snapshots.CLASSES: {
        "metadata": {"name": CLASS, "annotations": {snapshots.DEFAULT_CLASS: "true"}},
        "driver": DRIVER,
        "deletionPolicy": "Delete",
    },
}


def creations(cache: Cache, pool: StoragePool) -> Iterator[Intent]:
    """Yield the creation of each object that is missing. Users may change the existing ones."""
    for resource, tree in _OBJECTS.items():
        name = tree["metadata"]["name"]
        if cache.get(resource, "", name) is None:
            try:
                kind = served_kinds.by_resource(cache, resource)
            except ApiError:
                continue  # The snapshot API has been removed.
            message = cast("ApiObject", codec.from_json(kind.message, tree)[0])
            set_owner(message.metadata, pool)
            yield Intent(IntentVerb.CREATE, resource, "", name, message)
