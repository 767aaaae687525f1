"""Keeps an upgrade from closing the Ingresses that were served without one of their protections.

The controller marks the Ingresses' Service once it fails such Ingresses closed. A leader that finds
the Service without that mark annotates the Ingresses concerned, before any controller runs.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.ingress import protections
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.control.cache import Cache
from holdfast.control.cluster.leader import TRANSIENT
from holdfast.control.controllers.reconcile import WRITES_MAX
from holdfast.control.features.gateway.controllers.ingress import frontends
from holdfast.control.features.gateway.ingress_claims import stored_classes
from holdfast.control.registry import Intent, Registry
from holdfast.control.registry.bootstrap import IDENTITY

log = structlog.get_logger()


async def keep_serving(registry: Registry, cache: Cache) -> None:
    """Annotate those Ingresses. Raises ApiError if it should be repeated."""
    service = cache.get(*frontends.SERVICE_KEY)
    if service is None or frontends.FAILS_CLOSED_MARK in service.message.metadata.annotations:
        return
    updates = _updates(cache)
    while intents := list(islice(updates, WRITES_MAX)):
        for intent, result in zip(intents, await registry.commit(intents, IDENTITY), strict=True):
            if isinstance(result, ApiError):
                if result.reason in TRANSIENT:
                    raise result
                # A rejection must not keep the cluster from having a leader.
                name = f"{intent.namespace}/{intent.name}"
                log.warning("an Ingress now fails closed", ingress=name, why=result.message)


def _updates(cache: Cache) -> Iterator[Intent]:
    classes = stored_classes(cache)
    for entry in list(cache.list(INGRESSES)):
        names = protections.unenforceable(entry.message.metadata.annotations)
        if names and classes.serves(entry.message):
            ingress = entry.copy_message()
            ingress.metadata.annotations[protections.UNPROTECTED_ANNOTATION] = ",".join(names)
            yield Intent.update_of(entry, ingress)
