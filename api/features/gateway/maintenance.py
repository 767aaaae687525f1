"""What `deploy`, `describe` and `why` say about a site in maintenance.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import MAINTENANCE_ANNOTATION
from holdfast.api.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import Maintenance

_RANGES_SHOWN_MAX = 5


def effect(maintenance: Maintenance) -> str:
    """Return a clause that says who gets the maintenance page."""
    if not maintenance.exempt_sources:
        return "all visitors get 503"
    return f"visitors outside {join_first(maintenance.exempt_sources, _RANGES_SHOWN_MAX)} get 503"


def end_command(reference: str, namespace: str) -> str:
    """Return the command that ends the maintenance of an object such as "ingress/web"."""
    return f"holdfast annotate {reference} -n {namespace} {MAINTENANCE_ANNOTATION}-"
