"""Looks up the claims of the stored Ingresses, for admission, `why` and certificates.

A lookup takes time in proportion to the Ingresses of one host. The Ingress controller cannot afford
that, and keeps an index of its own.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress import claims, classes
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.kinds.indexes import INGRESS_HOST
from holdfast.api.objects import template_namespaces

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView


def stored_classes(view: ClusterView) -> classes.ServedClasses:
    """Return the IngressClasses that the built-in gateway serves."""
    return classes.served_classes(entry.message for entry in view.list(classes.INGRESS_CLASSES))


def stored_claimants(view: ClusterView) -> claims.ClaimantLookup:
    """Return a lookup in the view's Ingresses."""
    served = stored_classes(view)

    def lookup(claim: claims.IngressClaim) -> Iterator[claims.Claimant]:
        entries = view.by_index(classes.INGRESSES, INGRESS_HOST, claim.host or "*")
        for entry in sorted(entries, key=lambda entry: entry.created):
            if served.serves(entry.message) and not template_namespaces.is_template(
                view, *entry.key
            ):
                options = parse_options(entry.message)
                if claim in claims.claims_of(entry.message, options):
                    yield claims.Claimant(entry.created, *entry.key[1:], options.shared_with)

    return lookup


def covered_hosts(view: ClusterView, wildcard: str) -> set[str]:
    """Return the exact hosts of Ingresses that a wildcard matches."""
    return {
        host
        for entry in view.by_index(classes.INGRESSES, INGRESS_HOST, wildcard.removeprefix("*"))
        for host in claims.claimed_hosts(entry.message, parse_options(entry.message))
        if claims.covering_wildcard(host) == wildcard
    }
