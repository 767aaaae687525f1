"""Decides whether a drain starts a Deployment's new pods before it stops the old ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import eviction, intorstring

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.policy.v1.policy_pb2 import PodDisruptionBudget


def should_replace_first(
    deployment: Deployment, pods: Sequence[Pod], budgets: Iterable[PodDisruptionBudget]
) -> bool:
    """Return whether these ready pods are a Deployment's last, and others may run beside them."""
    strategy, pod = deployment.spec.strategy, pods[0]
    sources = [volume.volumeSource for volume in pod.spec.volumes]
    return (
        len(pods) >= deployment.status.readyReplicas
        and strategy.type != "Recreate"
        and intorstring.resolve(strategy.rollingUpdate.maxSurge, 1, round_up=True) > 0
        and not any(item.HasField("persistentVolumeClaim") for item in sources)
        and not any(
            _is_veto(item) and eviction.covers(item, pod.metadata.labels) for item in budgets
        )
    )


def _is_veto(budget: PodDisruptionBudget) -> bool:
    """Return whether a budget allows no eviction however many pods there are."""
    if budget.spec.HasField("maxUnavailable"):
        return not intorstring.resolve(budget.spec.maxUnavailable, 1, round_up=True)
    return intorstring.to_text(budget.spec.minAvailable) == "100%"
