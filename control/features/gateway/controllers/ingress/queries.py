"""Answers questions about Ingresses from a view alone, with the code that the controller uses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.control.features.gateway.controllers.ingress.inputs import IngressInputs
from holdfast.control.features.gateway.controllers.ingress.translation import translate
from holdfast.control.features.gateway.ingress_claims import (
    stored_claimants,
    stored_classes,
)

if TYPE_CHECKING:
    from holdfast.api.features.gateway.ingress.problems import IngressProblem
    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def is_served(view: ClusterView, ingress: Ingress) -> bool:
    """Return whether an Ingress belongs to one of the gateway's classes."""
    return stored_classes(view).serves(ingress)


def ingress_problems(view: ClusterView, entry: CacheEntry) -> list[IngressProblem]:
    """Return an Ingress's problems from the most serious one. Another controller's has none."""
    if not is_served(view, entry.message):
        return []
    return translate(IngressInputs(view, stored_claimants(view)), entry).problems


def may_use_host(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a namespace owns a host, or its owner shares it, or no Ingress claims it."""
    return IngressInputs(view, stored_claimants(view)).may_use(namespace, host)
