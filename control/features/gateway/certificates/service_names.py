"""Recognizes the names under which pods reach the Services of other namespaces.

A TLS client verifies the name that it was given, before its resolver appends a search domain. So
`db`, `db.shop` and `db.shop.svc` all stand for one Service, and one more label in front stands for
one of its endpoints. Only nodes know the cluster's domain, so any domain may follow `svc`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING

from holdfast.api.objects.rules.services import HEADLESS

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView


def names_foreign_service(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a host leads every pod to a Service or a pod outside `namespace`."""
    labels = host.split(".")
    for owner, zone in pairwise(labels):
        is_in_zone = zone == "svc" or (zone == "pod" and view.get("namespaces", "", owner))
        if is_in_zone and owner != namespace:
            return True
    if len(labels) not in (2, 3) or labels[-1] == namespace:
        return False
    service, owner = labels[-2:]
    if service == "*":
        return view.get("namespaces", "", owner) is not None
    return view.get("services", owner, service) is not None


def may_name_foreign_service(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a host is a Service's name inside another namespace, or one that it may add.

    Such a host can also be an ordinary name that was in use first, like `wiki` or `shop.test`.
    """
    *prefix, last = host.split(".")
    if len(prefix) > 1:
        return False
    if prefix and last != namespace and view.get("namespaces", "", last):
        return True
    others = (entry.key.name for entry in view.list("namespaces") if entry.key.name != namespace)
    services = filter(None, (view.get("services", other, last) for other in others))
    return any(not prefix or entry.message.spec.clusterIP == HEADLESS for entry in services)
