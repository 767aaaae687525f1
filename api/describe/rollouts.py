"""The lines of `describe` about a workload's automatic rollbacks and canary steps.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe.layout import Fields
from holdfast.api.objects import rollouts

_KINDS = ("DaemonSet", "Deployment", "StatefulSet")


def rollout_fields(message: Any) -> Fields:
    """Return the policy and the state of a supervised workload, and nothing for other objects."""
    policy = rollouts.policy_of(message) if message.DESCRIPTOR.name in _KINDS else None
    if policy is None:
        return []
    deadline, window = map(rollouts.format_duration, (policy.deadline_s, policy.window_s))
    fields: Fields = [("Auto Rollback", f"{deadline} progress deadline, {window} rollback window")]
    if policy.steps:
        fields.append(("Canary Steps", ", ".join(map(str, policy.steps))))
    fields += [
        ("Rollout", condition.message)
        for condition in message.status.conditions
        if condition.type in (rollouts.ROLLED_BACK, rollouts.ANALYSIS)
    ]
    return fields
