"""Decides which Ingresses the built-in gateway serves.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import CONTROLLER_NAME
from holdfast.api.features.gateway.rules import CLASS_ANNOTATION

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.api.networking.v1.networking_pb2 import Ingress, IngressClass


INGRESSES = "ingresses.networking.k8s.io"
INGRESS_CLASSES = "ingressclasses.networking.k8s.io"
NGINX_CLASS = "nginx"
"""The class that most charts name. The gateway stands in for it while it does not exist."""

DEFAULT_CLASS = "ingressclass.kubernetes.io/is-default-class"
"""The annotation that marks an IngressClass as the default."""


class ServedClasses(NamedTuple):
    """The IngressClasses whose controller is the built-in gateway."""

    names: frozenset[str]
    is_default: bool
    """Whether one of them is a default class, and no class of another controller is."""
    stands_in_for_nginx: bool = False
    """Whether the gateway is the default, and no class is named after nginx or belongs to it."""

    def serves(self, ingress: Ingress) -> bool:
        """Return whether the gateway serves the Ingress."""
        name = class_name(ingress)
        if name == NGINX_CLASS and self.stands_in_for_nginx:
            return True
        return name in self.names if name else self.is_default


def class_name(ingress: Ingress) -> str:
    """Return the name of an Ingress's class, or "". The field overrides the annotation."""
    return ingress.spec.ingressClassName or ingress.metadata.annotations.get(CLASS_ANNOTATION, "")


def served_classes(all_classes: Iterable[IngressClass]) -> ServedClasses:
    """Return the gateway's classes among all IngressClasses of the cluster."""
    names, default_controllers = set(), set()
    has_nginx = False
    for ingress_class in all_classes:
        if ingress_class.metadata.name == NGINX_CLASS or "nginx" in ingress_class.spec.controller:
            has_nginx = True
        if ingress_class.spec.controller == CONTROLLER_NAME:
            names.add(ingress_class.metadata.name)
        if is_default(ingress_class):
            default_controllers.add(ingress_class.spec.controller)
    is_ours = default_controllers == {CONTROLLER_NAME}
    return ServedClasses(frozenset(names), is_ours, is_ours and not has_nginx)


def is_default(found: networking.IngressClass) -> bool:
    """Return whether the IngressClass `found` is the default for Ingresses that name no class."""
    return found.metadata.annotations.get(DEFAULT_CLASS) == "true"
