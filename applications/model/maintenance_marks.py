"""How an Application remembers its maintenance, for the Ingresses that later releases create.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import (
    MAINTENANCE_ALLOW_ANNOTATION,
    MAINTENANCE_ANNOTATION,
)
from holdfast.applications.model import names
from holdfast.applications.model.descriptions import WEB

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application
    from holdfast.api.networking.v1.networking_pb2 import Ingress

SERVICES = "holdfast.dev/maintenance-services"
"""On an Application: the label values of the services in maintenance, with commas, or `ALL`."""
ALL = "*"


def marked(application: Application) -> set[str]:
    """Return the words in the annotation `SERVICES`."""
    return {*application.metadata.annotations.get(SERVICES, "").split(",")} - {""}


def label_of(ingress: Ingress) -> str:
    """Return the service of an Ingress. In a site, only one process type has hosts."""
    return ingress.metadata.labels.get(names.SERVICE_LABEL, WEB)


def inherited(application: Application, ingress: Ingress) -> dict[str, str]:
    """Return the annotations that a new Ingress of an application gets."""
    if marked(application).isdisjoint((ALL, label_of(ingress))):
        return {}
    annotations = {MAINTENANCE_ANNOTATION: "true"}
    if allowed := application.metadata.annotations.get(MAINTENANCE_ALLOW_ANNOTATION):
        annotations[MAINTENANCE_ALLOW_ANNOTATION] = allowed
    return annotations
