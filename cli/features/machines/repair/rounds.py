"""Decide what `holdfast repair` does next, given what it has found and what it has tried."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from holdfast.cli.features.machines.repair.repairs import Repair

SETTLE_S = 60.0
"""How long a symptom may outlast the latest repair."""


def next_repairs(found: Sequence[Repair], tried: Collection[str], since_s: float) -> list[Repair]:
    """Return the repairs to perform now. `since_s` is the time since the latest one."""
    is_settled = not tried or since_s >= SETTLE_S
    return [
        repair
        for repair in found
        if repair.perform and repair.action not in tried and (is_settled or not repair.is_symptom)
    ]


def is_stuck(found: Sequence[Repair], tried: Collection[str], since_s: float) -> bool:
    """Return whether to give up instead of waiting, when there is nothing to perform."""
    needs_operator = any(not (repair.perform or repair.is_symptom) for repair in found)
    return needs_operator or not tried or since_s >= SETTLE_S
