"""The health rules of Ingresses, Gateways and routes, and the answer to `holdfast why URL`.

`urls` follows one request through the leader's routing table. Nothing here decides how a request is
routed: the controllers' translation and `api.features.gateway.routing.matching` do that.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.control.planning.diagnosis.rules import HealthRules


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    # Other parts of the gateway import single modules of this package.
    from holdfast.control.features.gateway.health import failing_requests, gateway_api, ingresses

    ingresses.register(rules)
    gateway_api.register(rules)
    failing_requests.register(rules)
