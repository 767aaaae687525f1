"""What `deploy`, `describe` and `why` say about a site in maintenance.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import MAINTENANCE_ANNOTATION
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.release_marks import DESCRIBED
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
    from holdfast.api.rpc.v1.gateways_pb2 import Maintenance

_RANGES_SHOWN_MAX = 5


def effect(maintenance: Maintenance) -> str:
    """Return a clause that says who gets the maintenance page."""
    if not maintenance.exempt_sources:
        return "all visitors get 503"
    return f"visitors outside {join_first(maintenance.exempt_sources, _RANGES_SHOWN_MAX)} get 503"


def end_command(reference: str, metadata: ObjectMeta) -> str:
    """Return the command that ends the maintenance of an object such as "ingress/web"."""
    namespace, owner = metadata.namespace, application_in(metadata.labels)
    if owner is not None and DESCRIBED in metadata.annotations:
        return f"holdfast app maintenance off -a {owner[1]} -n {namespace}"
    return f"holdfast annotate {reference} -n {namespace} {MAINTENANCE_ANNOTATION}-"
