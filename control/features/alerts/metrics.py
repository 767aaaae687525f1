"""The state metrics of alerts and receivers."""

from __future__ import annotations

from holdfast.api.features.alerts import alerts
from holdfast.control.monitoring.state.samples import StateFamily, StateKind, one_of

_PHASE = one_of("status_phase", "phase", "status.phase", [*map(str, alerts.AlertPhase)])
_FAILING = StateFamily(
    "failing",
    "1 if the receiver is paused, has no URL, or did not accept the last message.",
    lambda receiver: (("", int(alerts.failure_of(receiver) is not None)),),
)


def register(kinds: list[StateKind]) -> None:
    """Add the kinds to /metrics/state."""
    for resources, family in ((alerts.ALERTS, _PHASE), (alerts.RECEIVERS, _FAILING)):
        for resource in resources:
            name = resource.removesuffix("s.holdfast.dev")
            kinds.append(StateKind(resource, f"holdfast_{name}", name, (family,)))
