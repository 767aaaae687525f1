"""Admits Ingresses: assigns the default class, protects hosts, and warns about annotations.

A new Ingress without a class gets the default one, as with the DefaultIngressClass plugin. The rest
applies only to the classes of the built-in gateway.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1.core_pb2 import ConfigMap
from holdfast.api.crd import objects
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import error_pages, gateway
from holdfast.api.features.gateway.ingress import claims, protections
from holdfast.api.features.gateway.ingress.annotations import parse_options, parse_route_options
from holdfast.api.features.gateway.ingress.classes import (
    INGRESS_CLASSES,
    INGRESSES,
    NGINX_CLASS,
    is_default,
    served_classes,
)
from holdfast.api.features.gateway.rules import CLASS_ANNOTATION
from holdfast.api.messages import ApiObject, ObjectView
from holdfast.api.networking.v1.networking_pb2 import Ingress
from holdfast.api.objects import template_namespaces
from holdfast.control.features.gateway.gateway_warnings import GatewayWarner
from holdfast.control.features.gateway.ingress_claims import (
    covered_hosts,
    stored_claimants,
    stored_classes,
)
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite

WARNINGS_MAX = 50


class IngressStrategy(Strategy):
    """Assigns the default IngressClass. If several are marked as default, the newest wins."""

    def allocate(self, new: Ingress, old: object, context: RequestContext) -> list[StoreWrite]:
        """Set the default class on a new Ingress. No address is allocated, so return no writes."""
        has_legacy_annotation = CLASS_ANNOTATION in new.metadata.annotations
        if old is not None or has_legacy_annotation or new.spec.HasField("ingressClassName"):
            return []
        defaults = [e.message for e in context.view.list(INGRESS_CLASSES) if is_default(e.message)]
        defaults.sort(
            key=lambda ingress_class: (
                -ingress_class.metadata.creationTimestamp.seconds,
                ingress_class.metadata.name,
            )
        )
        if defaults:
            new.spec.ingressClassName = defaults[0].metadata.name
        return []

    def admit(self, new: Ingress, old: Ingress | None, context: RequestContext) -> None:
        """Reject an update that would take a host from another namespace.

        The oldest Ingress owns a host, so an old one must not add a host that a newer one has.
        """
        view, namespace = context.view, new.metadata.namespace
        if template_namespaces.target_namespace(view, namespace):  # A template claims no host.
            return
        stored = None if old is None else view.get(INGRESSES, namespace, new.metadata.name)
        if stored is None or not (served := stored_classes(view)).serves(new):
            return
        added = set(claims.claimed_hosts(new, parse_options(new)))
        if old is not None and served.serves(old):
            added.difference_update(claims.claimed_hosts(old, parse_options(old)))
        for wildcard in [host for host in added if host.startswith("*")]:
            added |= covered_hosts(view, wildcard)
        lookup = stored_claimants(view)
        for host in sorted(added):
            owner = claims.host_owner(lookup, host)
            if owner and owner.namespace != namespace and owner.created > stored.created:
                message = (
                    f"spec: {claims.describe_host(host)} belongs to the namespace "
                    f'"{owner.namespace}", and this older Ingress would take it over; '
                    "create a new Ingress instead"
                )
                raise ApiError(Reason.FORBIDDEN, message, INGRESSES)

    def content_warnings(self, new: Ingress, context: RequestContext) -> tuple[str, ...]:
        """Warn about unsupported and invalid annotations, and about other namespaces' hosts."""
        if context.caller.is_controller:
            return ()
        if not stored_classes(context.view).serves(new):
            return _unknown_class_warnings(new, context)
        options = parse_options(new)
        lookup = stored_claimants(context.view)
        is_template = template_namespaces.target_namespace(context.view, new.metadata.namespace)
        hosts = [] if is_template else claims.claimed_hosts(new, options)
        problems = (
            claims.ownership_problems(lookup, new.metadata.namespace, hosts) + options.problems
        )
        return tuple(problem.message for problem in problems[:WARNINGS_MAX])


def _unknown_class_warnings(new: Ingress, context: RequestContext) -> tuple[str, ...]:
    """Warn if the annotation names a class that neither exists nor has given it an address."""
    name = "" if new.spec.ingressClassName else new.metadata.annotations.get(CLASS_ANNOTATION, "")
    if not name or new.status.loadBalancer.ingress or context.view.get(INGRESS_CLASSES, "", name):
        return ()
    return (
        f"The annotation {CLASS_ANNOTATION} names {name[:100]!a}, which is not an IngressClass, "
        "so the built-in gateway does not serve this Ingress",
    )


def _has_stand_in(view: ObjectView, class_name: str) -> bool:
    stored = (entry.message for entry in view.list(INGRESS_CLASSES))
    return class_name == NGINX_CLASS and served_classes(stored).stands_in_for_nginx


def _reject_new_protections(new: ApiObject, old: ApiObject | None, context: RequestContext) -> None:
    """Reject an annotation that would not protect a route, unless others may read it."""
    before = protections.unenforceable_on_route(old.metadata.annotations) if old else []
    names = protections.unenforceable_on_route(new.metadata.annotations)
    if not (added := [name for name in names if name not in before]):
        return
    classes = (objects.content_of(e.message) for e in context.view.list(gateway.GATEWAY_CLASSES))
    controllers = {objects.value_at(tree, ("spec", "controllerName")) for tree in classes}
    if controllers == {gateway.CONTROLLER_NAME}:
        message = (
            f"metadata.annotations[{added[0]}]: the gateway would serve this route without that "
            f"protection: use an Ingress, or name the annotation in {protections.IGNORE_ANNOTATION}"
        )
        raise ApiError(Reason.FORBIDDEN, message)


def _route_warnings(new: ApiObject) -> tuple[str, ...]:
    return tuple(item.message for item in parse_route_options(new.metadata.annotations).problems)


def _error_page_warnings(new: ConfigMap) -> tuple[str, ...]:
    return tuple(error_pages.parse(new)[1]) if new.metadata.name == error_pages.CONFIG_MAP else ()


STRATEGIES = {INGRESSES: IngressStrategy()}


def register(admission: AdmissionRegistry) -> None:
    """Admit Ingresses, and warn about routes, error pages and policies that deny the gateway."""
    admission.add_strategies(STRATEGIES)
    admission.add_plugin([INGRESS_CLASSES], AdmissionPlugin(has_stand_in=_has_stand_in))
    admission.add_plugin([gateway.HTTP_ROUTES], AdmissionPlugin(warnings=_route_warnings))
    routes = [gateway.HTTP_ROUTES, gateway.GRPC_ROUTES]
    admission.add_plugin(routes, AdmissionPlugin(validate=_reject_new_protections))
    admission.add_plugin(["configmaps"], AdmissionPlugin(warnings=_error_page_warnings))
    admission.request_warners.append(GatewayWarner)
