"""Lets the writes that the cluster needs for recovery bypass webhooks that cannot be reached.

These are writes by system components, such as node status updates and pod bindings (see
`may_bypass`). A reachable webhook sees them like any others, and can deny them. Without the bypass,
a webhook that matches nodes or everything could prevent its own pods from coming back once they are
gone. In Kubernetes, you must then find and delete the webhook configuration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.identity import for_controller
from holdfast.control.admission.request import AdmissionAttributes

TIMEOUT_S = 2.0
"""The timeout of a webhook call for a write that may bypass the webhook."""
SLOW_FAILURE_S = 0.5
"""A call that fails faster than this does not open the circuit breaker."""
PAUSE_S = 10.0
"""How long the circuit breaker stays open, during which system components skip the webhook."""
TRACKED_MAX = 1000
"""The most failed webhooks that the circuit breaker remembers."""
_BOOTSTRAP = for_controller("bootstrap").name
_SUBRESOURCES = frozenset({"binding", "status"})
_RESOURCES = frozenset(
    {
        "clusteralerts.holdfast.dev",
        "csinodes.storage.k8s.io",
        "endpointslices.discovery.k8s.io",
        "events",
        "leases.coordination.k8s.io",
        "namespacealerts.holdfast.dev",
        "nodes",
        "volumeattachments.storage.k8s.io",
    }
)


def may_bypass(request: AdmissionAttributes, client: Any) -> bool:
    """Return whether a write may proceed if the webhook cannot be reached.

    `client` is the webhook's WebhookClientConfig. A write may proceed if a system component
    bootstraps the cluster, reports state, binds or deletes a pod, or writes in the namespace of the
    webhook's Service. That last exception adds no risk, because anyone who can create pods in that
    namespace could impersonate the webhook anyway.
    """
    caller, resource = request.caller, request.kind.resource
    if not caller.is_system_component:
        return False
    if client.HasField("service") and request.namespace == client.service.namespace:
        return True
    return (
        caller.name == _BOOTSTRAP
        or request.subresource in _SUBRESOURCES
        or resource in _RESOURCES
        or (resource == "pods" and request.operation == "DELETE")
    )


class WebhookCircuitBreaker:
    """A circuit breaker for webhooks that have recently failed to respond.

    After each pause, one write tries the webhook again while the others keep skipping it.
    """

    def __init__(self) -> None:
        self._until: dict[str, float] = {}

    def may_call(self, webhook: str, now: float) -> bool:
        """Return whether to call the webhook now.

        The first call after a pause also starts the next pause, so that only one write retries.
        """
        until = self._until.get(webhook)
        if until is None:
            return True
        if now < until:
            return False
        self._until[webhook] = now + PAUSE_S
        return True

    def record_success(self, webhook: str) -> None:
        """Record that the webhook responded."""
        self._until.pop(webhook, None)

    def record_failure(self, webhook: str, now: float) -> None:
        """Record that the webhook did not respond, and start a pause."""
        if len(self._until) >= TRACKED_MAX:  # most of these webhooks no longer exist
            self._until.clear()
        self._until[webhook] = now + PAUSE_S
