"""The status of a BackendTLSPolicy.

Its ancestors are the Gateways of ours that a route to one of its Services names. A policy that no
such route uses gets no status, because it may be meant for another controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway.gateway import GROUP
from holdfast.control.controllers.custom_status import CustomCondition, write_status
from holdfast.control.controllers.reconcile import NOTHING, Decision, ReconcileKey
from holdfast.control.features.gateway.controllers.gateway_api.backend_tls import (
    policy_targets,
    resolve_policy,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    outcome,
    shared_statuses,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
    from holdfast.control.features.gateway.controllers.gateway_api.state import GatewayApiState

ANCESTORS_MAX = 16
"""The most entries of `status.ancestors`, according to the CRD."""


def reconcile_policy(
    view: RecordingView, state: GatewayApiState, entry: CacheEntry, now: float
) -> Decision:
    """Return the status write for a BackendTLSPolicy."""
    content = content_of(entry.message)
    previous = content.get("status", {}).get("ancestors", [])
    conditions = policy_conditions(view, state, entry)
    ancestors = shared_statuses(conditions, previous, entry, now, "ancestorRef", ANCESTORS_MAX)
    if ancestors == previous:
        return NOTHING
    return Decision(write_status(entry, content, {"ancestors": ancestors}))


def policy_conditions(
    view: RecordingView, state: GatewayApiState, entry: CacheEntry
) -> list[tuple[Tree, list[CustomCondition]]]:
    """Return a reference to each ancestor, with the conditions for it."""
    policy = resolve_policy(view, entry)
    target_errors: dict[ReconcileKey, SpecError | None] = {}
    for service, section in policy_targets(entry):
        error = _target_error(view, state, entry, service, section)
        for gateway in _gateways(view, state, entry.key.namespace, service):
            target_errors[gateway] = target_errors.get(gateway) or error
    return [
        (
            {"group": GROUP, "kind": "Gateway", "namespace": key.namespace, "name": key.name},
            [
                outcome(
                    "Accepted", target_errors[key] or policy.rejection, "The policy is accepted"
                ),
                outcome("ResolvedRefs", policy.reference_error, "All references are valid"),
            ],
        )
        for key in sorted(target_errors)
    ]


def _target_error(
    view: RecordingView, state: GatewayApiState, policy: CacheEntry, name: str, section: str
) -> SpecError | None:
    namespace = policy.key.namespace
    service, subject = view.get("services", namespace, name), f"The Service {namespace}/{name}"
    if service is None:
        return SpecError(f"{subject} does not exist", "TargetNotFound")
    ports = [port.name for port in service.message.spec.ports if port.protocol == "TCP"]
    if section and section not in ports:
        return SpecError(f'{subject} has no TCP port named "{section}"', "TargetNotFound")
    oldest = state.backend_tls.oldest(view, namespace, name, section)
    if oldest is not None and oldest.key != policy.key:
        message = f'{subject} already has the BackendTLSPolicy "{oldest.key.name}"'
        return SpecError(message, "Conflicted")
    return None


def _gateways(
    view: RecordingView, state: GatewayApiState, namespace: str, service: str
) -> Iterator[ReconcileKey]:
    for user in state.routes.users(view, namespace, service):
        try:
            state.grants.check(view, user.routes, "Service", namespace, service)
        except SpecError:
            continue
        parent = state.parents.get(view, user.parent)
        if parent is not None and (gateway := state.parents.served_gateway(view, parent)):
            yield gateway.key
