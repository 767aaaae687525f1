"""The controllers, which drive the cluster's actual state towards the desired state.

Each controller is a pure `reconcile(view, key, now) -> Decision` in a module or package of its own,
and `runner` performs the effects for all of them. Controllers run in the leader, read its cache and
write through the registry, which validates their writes like any client's. Pod placement (the
scheduler) and communication with nodes (sessions) do not belong here.

A controller declares itself with a `ControllerRegistration`. `registrations` collects those below
this package and those of the features. Call it at start-up, so that a new leader imports nothing.
Their order depends only on the source code, which makes seeded simulation tests reproducible.
"""

import importlib
import pkgutil
from collections.abc import Iterable
from functools import cache

from holdfast.control.controllers.pod_tally import PodTally
from holdfast.control.controllers.reconcile import Controller
from holdfast.control.controllers.registration import (
    ControllerContext,
    ControllerCredentials,
    ControllerRegistration,
    registered,
)
from holdfast.control.controllers.tainteviction import DEFAULTS, DefaultTolerations
from holdfast.control.sessions.pod_metrics import PodMetricsLookup, no_metrics
from holdfast.control.sessions.request_metrics import RequestMetrics

__all__ = ["Controller", "create_controllers", "create_plan_controllers", "discover"]


def discover(package: str) -> tuple[ControllerRegistration, ...]:
    """Import every module below `package`, and return their registrations in running order."""
    path = importlib.import_module(package).__path__
    modules = sorted(module_info.name for module_info in pkgutil.walk_packages(path, f"{package}."))
    registrations = dict.fromkeys(
        value
        for module in modules
        for value in vars(importlib.import_module(module)).values()
        if isinstance(value, ControllerRegistration)
    )
    return _sort_by_order(registrations)


def _sort_by_order(
    registrations: Iterable[ControllerRegistration],
) -> tuple[ControllerRegistration, ...]:
    return tuple(sorted(registrations, key=lambda registration: registration.order))


@cache
def registrations() -> tuple[ControllerRegistration, ...]:
    """Import the controllers of the core and of all features, and return them in running order."""
    return _sort_by_order((*discover(__name__), *registered().registrations))


def create_controllers(
    pod_metrics: PodMetricsLookup = no_metrics,
    tolerations: DefaultTolerations = DEFAULTS,
    credentials: ControllerCredentials | None = None,
    extra: Iterable[ControllerRegistration] = (),
    dns_ip: str = "",
    requests: RequestMetrics | None = None,
) -> list[Controller]:
    """Return a new instance of every registered controller, for one leader term.

    Without `credentials`, the controllers that need the cluster's keys are left out. `extra` holds
    the registrations of controllers that live outside this package. `dns_ip` is the address of the
    cluster DNS, if there is one. `requests` has the gateway's measurements.
    """
    context = ControllerContext(
        tally=PodTally(),
        pod_metrics=pod_metrics,
        tolerations=tolerations,
        credentials=credentials,
        dns_ip=dns_ip,
        requests=requests,
    )
    return _create(_sort_by_order((*registrations(), *extra)), context)


def create_plan_controllers() -> list[Controller]:
    """Return a new instance of every controller that runs in `holdfast plan`."""
    context = ControllerContext(
        tally=PodTally(), pod_metrics=no_metrics, tolerations=DEFAULTS, credentials=None
    )
    return _create(
        (registration for registration in registrations() if registration.runs_in_plan), context
    )


def _create(
    registrations: Iterable[ControllerRegistration], context: ControllerContext
) -> list[Controller]:
    created = (registration.create(context) for registration in registrations)
    return [controller for controller in created if controller is not None]
