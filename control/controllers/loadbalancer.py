"""The load balancer controller: assigns addresses from the cluster's pool to Services.

A Service keeps its address for as long as it has type LoadBalancer, even if the pool changes. All
Services are reconciled under one key, so only one decision at a time hands out free addresses and
no two Services get the same one. A Service that sets `loadBalancerClass` or has an address from
another provider is left alone. A Service that cannot get an address has a condition and an Event
that say how to get one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import events, load_balancer_pool, template_namespaces
from holdfast.api.objects.conditions import condition, set_condition
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

SERVICES = "services"
LOAD_BALANCER = "LoadBalancer"
POOL = ReconcileKey("", "pool")
SOURCE = events.EventSource("load-balancer-controller")

_POOL_LOCATION = (
    f"the annotation {load_balancer_pool.ANNOTATION}"
    f" of the namespace {load_balancer_pool.NAMESPACE}"
)
_NO_POOL = (
    "The cluster has no pool of addresses; an administrator can give it unused addresses of the"
    f" nodes' network with: {load_balancer_pool.SET_POOL_COMMAND}"
)
_IPV4_ONLY = (
    "UnsupportedIPFamily",
    "The cluster's pool has only IPv4 addresses; add IPv4 to the Service's ipFamilies, or install a"
    " load balancer that supports IPv6",
)
_USED_UP = (
    "Every address of the cluster's pool is in use; delete another LoadBalancer Service, or have"
    f" an administrator add a range to {_POOL_LOCATION}"
)


class LoadBalancerController:
    """Assigns load balancer addresses. Its only key is `POOL`."""

    name = "load-balancer-controller"
    interval_s = 0.05
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            SERVICES: _service_changed,
            "namespaces": _pool_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Assign an address to each Service that needs one, oldest Service first."""
        pool = _pool(view)
        services = [
            e
            for e in view.list(SERVICES)
            if e.message.spec.type == LOAD_BALANCER
            and not template_namespaces.is_template(view, *e.key)
        ]
        waiting = [entry for entry in services if _needs_address(entry.message)]
        served_by_others = [entry for entry in services if _has_outdated_condition(entry.message)]
        actions = [_remove_condition(entry) for entry in served_by_others[:WRITES_MAX]]
        if len(actions) == WRITES_MAX:
            return Decision(actions, now)  # Requeue at once, because more writes may be needed.
        if not waiting:
            return Decision(actions)
        in_use = {item.ip for e in services for item in e.message.status.loadBalancer.ingress}
        nodes = view.list("nodes") if pool else ()
        in_use |= {
            node_address.address for e in nodes for node_address in e.message.status.addresses
        }
        waiting.sort(key=lambda entry: entry.created)
        for entry in waiting:
            action = _assign(entry, pool, in_use, now)
            if action is not None:
                actions.append(action)
            if len(actions) == WRITES_MAX:
                return Decision(actions, now)
        return Decision(actions)


def _service_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Reconcile when a LoadBalancer Service is added, changed or deleted (freeing its address)."""
    entries = [entry for entry in (update.old, update.new) if entry is not None]
    return (POOL,) if any(e.message.spec.type == LOAD_BALANCER for e in entries) else ()


def _pool_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.new
    return (POOL,) if entry is not None and entry.key.name == load_balancer_pool.NAMESPACE else ()


def _pool(view: ClusterView) -> list[range]:
    """Return the cluster's address ranges. The list is empty if there is no pool."""
    entry = view.get("namespaces", "", load_balancer_pool.NAMESPACE)
    text = (
        entry.message.metadata.annotations.get(load_balancer_pool.ANNOTATION, "") if entry else ""
    )
    try:
        return load_balancer_pool.parse(text)
    except load_balancer_pool.PoolError:
        return []  # an invalid value, stored before writes of the annotation were validated


def _needs_address(service: core.Service) -> bool:
    """Return whether the Service has no address, or requests one other than its assigned one."""
    if service.spec.loadBalancerClass or service.metadata.HasField("deletionTimestamp"):
        return False
    wanted, assigned = service.spec.loadBalancerIP, load_balancer_pool.assigned_address(service)
    if assigned:
        return bool(wanted) and wanted != assigned
    return not service.status.loadBalancer.ingress


def _has_outdated_condition(service: core.Service) -> bool:
    """Return whether a Service is marked as waiting, but got an address from another provider."""
    from_pool = condition(service.status.conditions, load_balancer_pool.FROM_POOL)
    is_waiting = from_pool is not None and from_pool.status == "False"
    return is_waiting and len(service.status.loadBalancer.ingress) > 0


def _remove_condition(entry: CacheEntry) -> WriteAction:
    updated = core.Service(status=entry.message.status)
    conditions = updated.status.conditions
    conditions.remove(condition(conditions, load_balancer_pool.FROM_POOL))
    return WriteAction(Intent.update_of(entry, updated, "status"))


def _assign(
    entry: CacheEntry, pool: list[range], in_use: set[str], now: float
) -> WriteAction | None:
    """Return the status write that assigns an address or explains why none is available.

    Return None if the status is already correct.
    """
    service: core.Service = entry.message
    address, reason = "", _IPV4_ONLY
    if service.spec.ipFamilies != ["IPv6"]:
        address, reason = _choose_address(service.spec.loadBalancerIP, pool, in_use)
    assigned = load_balancer_pool.assigned_address(service)
    if not address and assigned:
        return None  # keep the current address
    updated = core.Service(status=service.status)
    status = updated.status
    if address:
        in_use.add(address)
        in_use.discard(assigned)
        del status.loadBalancer.ingress[:]
        status.loadBalancer.ingress.add(ip=address, ipMode="VIP")
        set_condition(status.conditions, load_balancer_pool.FROM_POOL, "True", now, "Given")
    else:
        set_condition(status.conditions, load_balancer_pool.FROM_POOL, "False", now, *reason)
    if status == service.status:
        return None
    if address:
        return WriteAction(Intent.update_of(entry, updated, "status"))
    event = event_about(SOURCE, entry, *reason, warning=True)
    return WriteAction(Intent.update_of(entry, updated, "status"), event)


def _choose_address(
    requested: str, pool: list[range], in_use: set[str]
) -> tuple[str, tuple[str, str]]:
    """Return an address or "", and the reason and message to report if there is no address."""
    if not pool:
        return "", (load_balancer_pool.NO_POOL, _NO_POOL)
    if not requested:
        free = next(
            (address for address in load_balancer_pool.addresses(pool) if address not in in_use), ""
        )
        return free, ("PoolUsedUp", _USED_UP)
    if not load_balancer_pool.contains(pool, requested):
        advice = f"remove spec.loadBalancerIP, or choose an address from {_POOL_LOCATION}"
        return "", ("NotInPool", f"{requested} is not in the cluster's address pool; {advice}")
    if requested in in_use:
        advice = "remove spec.loadBalancerIP, or choose another address"
        return "", ("AddressTaken", f"{requested} is already used by another Service; {advice}")
    return requested, ("", "")


REGISTRATION = ControllerRegistration(
    create=lambda _: LoadBalancerController(), runs_in_plan=False, order=200
)
