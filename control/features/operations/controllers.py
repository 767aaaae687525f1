"""Makes disruption budgets count the pods that Operations are disrupting."""

from __future__ import annotations

from holdfast.api.features.operations import operations
from holdfast.control.controllers.registration import ControllerRegistry, DisruptionSource


def register(controllers: ControllerRegistry) -> None:
    """Count a pod as unhealthy from the commit that marks it as Running until it has a result."""
    controllers.disruptions[operations.RESOURCE] = DisruptionSource(
        operations.disrupted_pods, lambda entry: operations.disrupts(entry.message.spec)
    )
