"""The DNS Service controller: keeps the Service "kube-dns" in kube-system.

Programs find the cluster DNS by this Service's name. It has no selector and no endpoints, because
netproxy answers on its address on every node. An existing Service of that name is never changed. A
controller creates it, instead of the leader's bootstrap, so that no webhook can block a leader's
start.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.dns_service import KEY, NAME, NAMESPACE, PORT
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
    from holdfast.control.cache import CacheUpdate

RECREATE_AFTER_S = 10.0
"""How long a deleted Service stays absent, so that you can create your own in its place."""

_LABELS = {
    "k8s-app": "kube-dns",
    "kubernetes.io/cluster-service": "true",
    "kubernetes.io/name": "CoreDNS",
}
_PORTS = (("dns", "UDP", PORT), ("dns-tcp", "TCP", PORT), ("metrics", "TCP", 9153))
"""The ports that kubeadm gives this Service. `_LABELS` are those of kubeadm too."""


class DnsServiceController:
    """Creates the Service "kube-dns" with the cluster IP `address`. Its only key is its name."""

    name = "dns-service-controller"
    interval_s = 0.0

    def __init__(self, address: str) -> None:
        self._address = address
        # When to create the missing Service. It is None while the Service exists.
        self._create_at: float | None = 0.0
        self.event_handlers: Mapping[str, EventHandler] = {
            "namespaces": _namespace_changed,
            "services": _service_changed,
        }

    def reconcile(self, view: ClusterView, _key: ReconcileKey, now: float) -> Decision:
        """Create the Service if it is missing.

        A new leader creates it at once. After a deletion, it waits for `RECREATE_AFTER_S`.
        """
        if view.get("services", *KEY) is not None:
            self._create_at = None
            return NOTHING
        if self._create_at is None:
            self._create_at = now + RECREATE_AFTER_S
        if now < self._create_at:
            return Decision(requeue_at=self._create_at)
        create = Intent(IntentVerb.CREATE, "services", *KEY, _service(self._address))
        return Decision([WriteAction(create)])


def _service(address: str) -> core.Service:
    service = core.Service()
    service.metadata.namespace, service.metadata.name = NAMESPACE, NAME
    service.metadata.labels.update(_LABELS)
    service.spec.clusterIP = address
    for name, protocol, number in _PORTS:
        service.spec.ports.add(name=name, protocol=protocol, port=number)
    return service


def _namespace_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return (ReconcileKey(*KEY),) if update.new and update.new.key.name == NAMESPACE else ()


def _service_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.entry
    return (ReconcileKey(*KEY),) if (entry.key.namespace, entry.key.name) == KEY else ()


REGISTRATION = ControllerRegistration(
    create=lambda context: DnsServiceController(context.dns_ip) if context.dns_ip else None,
    runs_in_plan=False,
)
