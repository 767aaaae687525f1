"""The controllers that publish CA certificates in ConfigMaps.

`kube-root-ca.crt` in every namespace holds the CA of the API server, for pods that mount it
themselves. `extension-apiserver-authentication` in `kube-system` holds what aggregated API servers
need to authenticate their callers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

import holdfast.control.access.trust as trust
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate

RESOURCE = "configmaps"
NAME = "kube-root-ca.crt"
FILE = "ca.crt"
EXTENSIONS = ReconcileKey("kube-system", "extension-apiserver-authentication")
"""The key of the ConfigMap that extension API servers read."""


class RootCaPublisher:
    """Maintains `kube-root-ca.crt`. The name in a key is that of a namespace."""

    name = "root-ca-certificate-publisher"
    interval_s = 0.0

    def __init__(self, pem: bytes) -> None:
        """`pem` is the certificate of the cluster's CA, until a rotation stores others."""
        self._pem = pem
        self.event_handlers: Mapping[str, EventHandler] = {
            "namespaces": _namespace_changed,
            RESOURCE: _on_config_map,
            trust.KEY.resource: _all_namespaces,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Create the ConfigMap, or restore its data if it was changed."""
        pem = trust.pem_in_view(view) or self._pem
        return _publish(view, ReconcileKey(key.name, NAME), {FILE: pem.decode()})


class AuthenticationTrustController:
    """Maintains the ConfigMap `extension-apiserver-authentication`."""

    name = "cluster-authentication-trust-controller"
    interval_s = 0.0

    def __init__(self, data: Callable[[Mapping[str, str]], dict[str, str]]) -> None:
        """`data` computes the ConfigMap's desired data from its current data."""
        self._data = data
        self.event_handlers: Mapping[str, EventHandler] = dict.fromkeys(
            ("namespaces", RESOURCE, trust.KEY.resource), _trust_changed
        )

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Create the ConfigMap, or restore its data if it was changed."""
        entry = view.get(RESOURCE, key.namespace, key.name)
        return _publish(view, key, self._data(entry.message.data if entry else {}))


def _publish(view: ClusterView, key: ReconcileKey, data: dict[str, str]) -> Decision:
    entry = view.get(RESOURCE, key.namespace, key.name)
    existing = None if entry is None else entry.message
    if not accepts_new_objects(view, key.namespace) or (existing and dict(existing.data) == data):
        return NOTHING
    wanted = core.ConfigMap()
    if existing is not None:
        wanted.CopyFrom(existing)
        wanted.ClearField("data")
    wanted.metadata.name, wanted.metadata.namespace = key.name, key.namespace
    wanted.data.update(data)
    verb = IntentVerb.CREATE if existing is None else IntentVerb.UPDATE
    return Decision([WriteAction(Intent(verb, RESOURCE, key.namespace, key.name, wanted))])


def _trust_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    key = update.entry.key
    is_relevant = key == trust.KEY or key.name in (EXTENSIONS.namespace, EXTENSIONS.name)
    return (EXTENSIONS,) if is_relevant else ()


def _namespace_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return (ReconcileKey("", update.new.key.name),) if update.new else ()


def _all_namespaces(view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [ReconcileKey("", entry.key.name) for entry in view.list("namespaces")]


def _on_config_map(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.entry
    return (ReconcileKey("", entry.key.namespace),) if entry.key.name == NAME else ()


ROOT_CA_REGISTRATION = ControllerRegistration(
    create=lambda context: RootCaPublisher(keys.ca_pem) if (keys := context.credentials) else None,
    runs_in_plan=False,
    order=350,
)


AUTHENTICATION_REGISTRATION = ControllerRegistration(
    create=lambda context: (
        AuthenticationTrustController(keys.authentication_data)
        if (keys := context.credentials)
        else None
    ),
    runs_in_plan=False,
    order=390,
)
