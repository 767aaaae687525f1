"""What the API server checks in Ingresses and Gateway API objects, and its warnings."""

from __future__ import annotations

from holdfast.control.registry.strategies.generic import Strategy


def register(strategies: dict[str, Strategy]) -> None:
    """Add the strategy of Ingresses."""
    from holdfast.control.features.gateway.admission import ingresses

    strategies.update(ingresses.STRATEGIES)
