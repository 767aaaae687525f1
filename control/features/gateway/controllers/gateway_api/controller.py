"""The Gateway API controller. A key names a GatewayClass, Gateway, ListenerSet, route or policy.

Each reconcile records what it reads, and runs again when any of that changes. No result is computed
from another object's status, so the order of reconciles does not matter, and a new leader computes
the same items and statuses as the previous one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import identity, kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway.gateway import BACKEND_TLS_POLICIES, GATEWAY_CLASSES, GATEWAYS
from holdfast.control.controllers.custom_status import condition_trees, write_status
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.reconcile import ClusterView, Decision, EventHandler, ReconcileKey
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.gateway.controllers.exposure import Exposure, expose
from holdfast.control.features.gateway.controllers.gateway_api import gateways
from holdfast.control.features.gateway.controllers.gateway_api.classes import reconcile_class
from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    ROUTES,
    SpecError,
    Tree,
    outcome,
)
from holdfast.control.features.gateway.controllers.gateway_api.policy_status import reconcile_policy
from holdfast.control.features.gateway.controllers.gateway_api.routes import (
    TranslatedRoute,
    parent_statuses,
    translate_route,
)
from holdfast.control.features.gateway.controllers.gateway_api.state import GatewayApiState
from holdfast.control.features.gateway.controllers.gateway_api.udp import udp_slice_writes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.controllers.gateway_api.merging import MergedGateway
    from holdfast.control.features.gateway.controllers.gateway_api.parents import RouteParent

COUNT_INTERVAL_S = 0.25
"""The least time between two status writes of a parent that only update attachedRoutes."""
COUNTED_ROUTES_MAX = 32
"""The most outdated routes that one reconcile of a parent counts."""
_NO_ITEMS = Decision(routing=())


class GatewayApiController:
    """Serves the Gateway API objects of the classes that name the built-in gateway."""

    name = "gateway-api-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self._state = state = GatewayApiState()
        self._reconciled_at: dict[ReconcileKey, float] = {}
        """When each parent's status was last computed."""
        self._service_errors: dict[ReconcileKey, str] = {}
        """Why the last write of each Gateway's Service was rejected."""
        self.event_handlers: Mapping[str, EventHandler] = {
            kinds.CUSTOM: state.on_custom_object,
            CRD_RESOURCE: state.on_object,
            "configmaps": state.on_object,
            "secrets": state.on_object,
            "services": state.on_service,
            "namespaces": state.on_namespace,
            SLICES: state.on_endpoint_slice,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Return the object's routing items and status write, and a Gateway's Service."""
        state = self._state
        entry = view.get(key.resource, key.namespace, key.name)
        if entry is None:
            state.attached.remove(key)
            state.dependencies.forget(key)
            self._reconciled_at.pop(key, None)
            self._service_errors.pop(key, None)
            return _NO_ITEMS
        if key.resource in ROUTES:
            return self._reconcile_route(view, key, entry, now)
        due = self._reconciled_at.get(key, 0.0) + COUNT_INTERVAL_S
        if state.dependencies.is_current(key) and now < due <= now + COUNT_INTERVAL_S:
            return Decision(requeue_at=due)
        recording = RecordingView(view)
        if key.resource == GATEWAY_CLASSES:
            decision = reconcile_class(recording, entry, now)
        elif key.resource == BACKEND_TLS_POLICIES:
            decision = reconcile_policy(recording, state, entry, now)
        else:
            decision = self._reconcile_parent(recording, key, entry, now)
        state.dependencies.record(key, recording.sources)
        return decision

    def _reconcile_route(
        self, view: ClusterView, key: ReconcileKey, entry: CacheEntry, now: float
    ) -> Decision:
        content = content_of(entry.message)
        route = self._translate(view, key, entry, content)
        previous = content.get("status", {}).get("parents", [])
        parents = parent_statuses(route, previous, entry, now)
        actions = write_status(entry, content, {"parents": parents}) if parents != previous else []
        return Decision(actions, routing=route.items)

    def _translate(
        self, view: ClusterView, key: ReconcileKey, entry: CacheEntry, content: Tree
    ) -> TranslatedRoute:
        """Translate a route, and count it for its listeners."""
        state, recording = self._state, RecordingView(view)
        route = TranslatedRoute()
        try:
            route = translate_route(recording, state, entry, content.get("spec", {}))
        finally:
            # A route that raises must not stay outdated, or its parents would raise forever.
            state.attached.count(key, route.listeners)
        state.dependencies.record(key, recording.sources)
        return route

    def _count_routes(self, view: ClusterView, parent: ReconcileKey) -> bool:
        """Count some of the parent's outdated routes. Return whether none is left."""
        attached = self._state.attached
        for key in attached.outdated(parent, COUNTED_ROUTES_MAX):
            if (entry := view.get(key.resource, key.namespace, key.name)) is None:
                attached.remove(key)
            else:
                self._translate(view, key, entry, content_of(entry.message))
        return not attached.outdated(parent, 1)

    def _reconcile_parent(
        self, view: RecordingView, key: ReconcileKey, entry: CacheEntry, now: float
    ) -> Decision:
        self._reconciled_at.pop(key, None)
        parent = self._state.parents.get(view, key)
        if parent is None:
            return _NO_ITEMS
        merged = self._state.merged(view, parent)
        if merged is None and key == parent.gateway:
            return self._release(view, parent, entry, now)
        if merged is None:
            return _release_listener_set(parent, entry, now)
        exposure = self._expose(view, merged)
        items, actions = [], []
        if key.resource == GATEWAYS:
            items = list(gateways.gateway_items(merged, exposure))
            if not entry.message.metadata.HasField("deletionTimestamp"):
                actions = [*exposure.actions, *udp_slice_writes(view, self._state, merged)]
        if not self._count_routes(view.unrecorded, key):
            return Decision(actions, requeue_at=now, routing=items)
        content = content_of(entry.message)
        builder = gateways.ParentStatusBuilder(
            entry=entry,
            previous=content.get("status", {}),
            merged=merged,
            exposure=exposure,
            attached_routes=self._state.attached.counts(key),
            now=now,
        )
        if key.resource == GATEWAYS:
            status = builder.gateway_status()
        else:
            status = builder.listener_set_status(view, parent)
        self._reconciled_at[key] = now
        on_failure = partial(self._write_rejected, key, key.resource)
        for action in write_status(entry, content, status):
            actions.append(replace(action, on_failure=on_failure))
        return Decision(actions, routing=items)

    def _write_rejected(self, key: ReconcileKey, resource: str, error: str) -> None:
        # The retry is not postponed like a change of counts, because that would reset its backoff.
        self._reconciled_at.pop(key, None)
        if resource == "services":
            self._service_errors[key] = error

    def _expose(self, view: ClusterView, merged: MergedGateway) -> Exposure:
        """Return the state of a Gateway's Service, including why its last write was rejected."""
        key = merged.gateway.key
        if merged.rejection is not None:
            # An existing Service is kept, so that a mistake in the spec does not cost the address.
            return Exposure()
        request = gateways.exposure_request(merged.gateway, [*merged.ports], [*merged.udp_ports])
        exposure = expose(view, request)
        if not exposure.actions:
            self._service_errors.pop(key, None)
            return exposure
        on_failure = partial(self._write_rejected, key, "services")
        error = self._service_errors.get(key)
        return replace(
            exposure,
            actions=[replace(action, on_failure=on_failure) for action in exposure.actions],
            problem=f"The Service was rejected: {error}" if error else exposure.problem,
        )

    def _release(
        self, view: RecordingView, gateway: RouteParent, entry: CacheEntry, now: float
    ) -> Decision:
        """Stop serving a Gateway whose class is missing or belongs to another controller."""
        request = gateways.exposure_request(gateway, ())
        service = view.get("services", request.namespace, request.name)
        if service is None or service.owner != gateway.uid:
            return _NO_ITEMS
        if self._state.parents.class_of(view, gateway) is None:
            # No other controller will correct the status. The Service is deleted only afterwards,
            # because it is the evidence that the status is ours.
            content = content_of(entry.message)
            error = SpecError("The GatewayClass does not exist", "Pending")
            conditions = [outcome(name, error, "") for name in ("Accepted", "Programmed")]
            trees = condition_trees(conditions, content.get("status", {}), entry, now)
            status = {"conditions": trees, "listeners": [], "addresses": []}
            if actions := write_status(entry, content, status):
                return Decision(actions, routing=())
        return Decision(expose(view, request).actions, routing=())


def _release_listener_set(listener_set: RouteParent, entry: CacheEntry, now: float) -> Decision:
    """Correct the status of a ListenerSet without a Gateway of ours, if only we have written it."""
    fields = entry.message.metadata.managedFields
    managers = {item.manager for item in fields if item.subresource == "status"}
    if managers != {identity.for_controller(GatewayApiController.name).name}:
        return _NO_ITEMS
    content, gateway = content_of(entry.message), listener_set.gateway
    error = SpecError(
        f"The Gateway {gateway.namespace}/{gateway.name} does not exist, or the built-in gateway"
        " does not serve its class",
        "ParentNotAccepted",
    )
    conditions = [outcome(name, error, "") for name in ("Accepted", "Programmed")]
    trees = condition_trees(conditions, content.get("status", {}), entry, now)
    return Decision(
        write_status(entry, content, {"conditions": trees, "listeners": []}), routing=()
    )


REGISTRATION = ControllerRegistration(create=lambda _: GatewayApiController(), runs_in_plan=False)
