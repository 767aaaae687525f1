"""The ServiceAccount controller: keeps a ServiceAccount named "default" in every namespace.

It creates the account again if it is deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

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

RESOURCE = "serviceaccounts"
DEFAULT = "default"


class ServiceAccountController:
    """Creates default ServiceAccounts. The name in a key is that of a namespace."""

    name = "service-account-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            "namespaces": _namespace_changed,
            RESOURCE: _account_gone,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Create the namespace's default ServiceAccount if it is missing."""
        if (
            not accepts_new_objects(view, key.name)
            or view.get(RESOURCE, key.name, DEFAULT) is not None
        ):
            return NOTHING
        account = core.ServiceAccount()
        account.metadata.name = DEFAULT
        account.metadata.namespace = key.name
        return Decision(
            [WriteAction(Intent(IntentVerb.CREATE, RESOURCE, key.name, DEFAULT, account))]
        )


def _namespace_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return (ReconcileKey("", update.new.key.name),) if update.new else ()


def _account_gone(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.new is None and update.old is not None and update.old.key.name == DEFAULT:
        return (ReconcileKey("", update.old.key.namespace),)
    return ()


REGISTRATION = ControllerRegistration(
    create=lambda _: ServiceAccountController(), runs_in_plan=True, order=170
)
