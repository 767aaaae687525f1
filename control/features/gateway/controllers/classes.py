"""Keeps the IngressClass and the GatewayClass "holdfast", unless the gateway is switched off.

An existing class is never changed, so an administrator's choice of the default class stays. A class
of that name that belongs to another controller is left alone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.crd import definitions, objects
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import DEFAULT_CLASS, INGRESSES, class_name
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from holdfast.control.cache import CacheEntry, CacheUpdate

INGRESS_CLASSES = "ingressclasses.networking.k8s.io"
_INGRESS_CLASS = ReconcileKey("", gateway.CLASS_NAME, resource=INGRESS_CLASSES)
_GATEWAY_CLASS = ReconcileKey("", gateway.CLASS_NAME, resource=gateway.GATEWAY_CLASSES)
_KEYS_BY_OBJECT = {
    ("namespaces", gateway.SETTINGS_NAMESPACE): (_INGRESS_CLASS, _GATEWAY_CLASS),
    (INGRESS_CLASSES, gateway.CLASS_NAME): (_INGRESS_CLASS,),
    (definitions.CRD_RESOURCE, gateway.GATEWAY_CLASSES): (_GATEWAY_CLASS,),
    (gateway.GATEWAY_CLASSES, gateway.CLASS_NAME): (_GATEWAY_CLASS,),
}


class BuiltInClassesController:
    """Creates and deletes the two classes. A key names one of them."""

    name = "gateway-classes-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = dict.fromkeys(
            ("namespaces", INGRESS_CLASSES, definitions.CRD_RESOURCE, kinds.CUSTOM), _affected_keys
        )

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Create the class if it is missing, or delete it if the gateway is switched off."""
        settings = view.get("namespaces", "", gateway.SETTINGS_NAMESPACE)
        if settings is None:
            return NOTHING
        is_off = gateway.is_switched_off(settings.message)
        entry = view.get(key.resource, "", key.name)
        if entry is None and not is_off:
            message = _ingress_class(view) if key == _INGRESS_CLASS else _gateway_class(view)
            if message is not None:
                create = Intent(IntentVerb.CREATE, key.resource, "", key.name, message)
                return Decision([WriteAction(create)])
        if entry is not None and is_off and _may_delete(entry):
            delete = Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)
            return Decision([WriteAction(delete)])
        return NOTHING


def _affected_keys(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.entry
    return _KEYS_BY_OBJECT.get((entry.key.resource, entry.key.name), ())


def _ingress_class(view: ClusterView) -> networking.IngressClass:
    message = networking.IngressClass()
    message.metadata.name, message.spec.controller = gateway.CLASS_NAME, gateway.CONTROLLER_NAME
    has_foreign_ingress = any(_is_foreign(entry.message) for entry in view.list(INGRESSES))
    if not view.list(INGRESS_CLASSES) and not has_foreign_ingress:
        message.metadata.annotations[DEFAULT_CLASS] = "true"
    return message


def _is_foreign(ingress: networking.Ingress) -> bool:
    """Return whether an Ingress shows that another controller runs, perhaps without a class.

    A default class would be given to new Ingresses, which that controller would then ignore.
    """
    name = class_name(ingress)
    return name != gateway.CLASS_NAME if name else bool(ingress.status.loadBalancer.ingress)


def _gateway_class(view: ClusterView) -> Any:
    """Return the GatewayClass, or None while its CRD accepts no objects."""
    entry = view.get(definitions.CRD_RESOURCE, "", gateway.GATEWAY_CLASSES)
    definition = None if entry is None else definitions.read(entry.data)
    if definition is None or not definition.established or definition.terminating:
        return None
    tree = {
        "metadata": {"name": gateway.CLASS_NAME},
        "spec": {"controllerName": gateway.CONTROLLER_NAME},
    }
    return objects.decode_tree(definition.storage, tree)[0]


def _may_delete(entry: CacheEntry) -> bool:
    if entry.key.resource == INGRESS_CLASSES:
        controller = entry.message.spec.controller
    else:
        controller = objects.value_at(objects.content_of(entry.message), ("spec", "controllerName"))
    is_deleted = entry.message.metadata.HasField("deletionTimestamp")
    return controller == gateway.CONTROLLER_NAME and not is_deleted


REGISTRATION = ControllerRegistration(
    create=lambda _: BuiltInClassesController(), runs_in_plan=False
)
