"""Computes how a simulated change alters the cost of pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from holdfast.api.objects import cost

if TYPE_CHECKING:
    from collections.abc import Callable

    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.planning.simulation.outcome import PlanComparison

_NEGLIGIBLE_PER_HOUR = 1e-6


def describe(view: ClusterView, change: PlanComparison, readable: Callable[[str], bool]) -> str:
    """Return the change in each currency, at the prices in `view`, or "" if there is none."""
    before, after = change.before.pods, change.now.pods
    totals: defaultdict[str, float] = defaultdict(float)
    for sign, pods, others in ((-1, before, after), (1, after, before)):
        for uid, entry in pods.items():
            if others.get(uid) is entry or not readable(entry.key.namespace):
                continue
            node = view.get("nodes", "", entry.message.spec.nodeName)
            if node and (rate := cost.pod_rate(entry.message.spec, node.message)):
                totals[rate.currency] += sign * rate.amount_per_hour
    return ", ".join(
        cost.format_hourly_and_monthly(cost.Rate(abs(total), currency), "+" if total > 0 else "-")
        for currency, total in sorted(totals.items())
        if abs(total) >= _NEGLIGIBLE_PER_HOUR
    )
