"""Which members of a StatefulSet are made and ended next. Pure module.

Source: updateStatefulSet of Kubernetes' controller, but for one thing: an old member that is not
available is replaced at once if its template may be the cause, where that controller waits for it,
if need be for ever.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import intorstring, readiness
from holdfast.control.controllers.history import LABEL
from holdfast.control.controllers.tallies import ready_since

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core


@dataclass(slots=True)
class Steps:
    """create: ordinals."""

    create: list[int] = field(default_factory=list)
    delete: list[core.Pod] = field(default_factory=list)


class Look(NamedTuple):
    """revision: the name of the newest; pods: by ordinal."""

    wanted: apps.StatefulSet
    revision: str
    pods: Mapping[int, core.Pod]
    now: float

    @property
    def ordinals(self) -> range:
        """Those that the set is to have."""
        start = self.wanted.spec.ordinals.start
        return range(start, start + self.wanted.spec.replicas)

    @property
    def leaving(self) -> list[core.Pod]:
        """The members beyond them, highest first."""
        return [self.pods[n] for n in sorted(self.pods, reverse=True) if n not in self.ordinals]

    @property
    def first_new(self) -> int:
        """The lowest ordinal that gets the newest template."""
        return self.ordinals.start + self.wanted.spec.updateStrategy.rollingUpdate.partition

    def is_old(self, number: int) -> bool:
        """Whether the member has to be replaced for its template."""
        if self.wanted.spec.updateStrategy.type != "RollingUpdate" or number < self.first_new:
            return False
        return self.pods[number].metadata.labels.get(LABEL) != self.revision

    def is_available(self, number: int) -> bool:
        """Whether the member runs and has been ready for long enough."""
        pod = self.pods.get(number)
        if pod is None or is_leaving(pod) or pod.status.phase in readiness.FINISHED:
            return False
        since = ready_since(pod)
        return since >= 0 and since + self.wanted.spec.minReadySeconds <= self.now

    def is_proven(self, number: int) -> bool:
        """Whether the member has the template from before the rollout, and that works for some."""
        current = self.wanted.status.currentRevision
        same = [n for n, pod in self.pods.items() if pod.metadata.labels.get(LABEL) == current]
        return number in same and any(map(self.is_available, same))


def is_leaving(pod: core.Pod) -> bool:
    """Whether it is being deleted."""
    return bool(pod.metadata.HasField("deletionTimestamp"))


def steps(look: Look) -> Steps:
    """The next ones: missing members, then superfluous, then old ones. In order, unless the set has
    its pods managed in parallel: each waits until those before it are available."""
    ordered = look.wanted.spec.podManagementPolicy != "Parallel"
    found = Steps()
    for number in look.ordinals:
        pod = look.pods.get(number)
        if pod is None:
            found.create.append(number)
        elif not is_leaving(pod) and (
            pod.status.phase in readiness.FINISHED or _is_stuck(look, number, ordered=ordered)
        ):
            found.delete.append(pod)
        if ordered and not look.is_available(number):
            return found
    leaving = look.leaving
    if ordered and leaving and _must_stay(look):
        return found
    found.delete += [pod for pod in (leaving[:1] if ordered else leaving) if not is_leaving(pod)]
    if found.create or found.delete or (ordered and leaving):
        return found
    return Steps(delete=_outdated(look, look.ordinals))


def _is_stuck(look: Look, number: int, *, ordered: bool) -> bool:
    """Whether an old member is replaced out of turn."""
    if not look.is_old(number) or look.is_available(number):
        return False
    return not (ordered and look.is_proven(number))


def _must_stay(look: Look) -> bool:
    """Whether the next member to leave is not available, and another one is not either. One that
    has ended is not waited for: nobody would start it again."""
    last, *others = (n for n in sorted(look.pods, reverse=True) if n not in look.ordinals)
    alive = [n for n in others if not readiness.pod_finished(look.pods[n])]
    return not look.is_available(last) and not all(map(look.is_available, alive))


def _outdated(look: Look, ordinals: Sequence[int]) -> list[core.Pod]:
    """Old members that may end now, highest first."""
    rolling = look.wanted.spec.updateStrategy.rollingUpdate
    most = 1
    if rolling.HasField("maxUnavailable"):
        most = max(1, intorstring.resolve(rolling.maxUnavailable, len(ordinals), round_up=True))
    missing = sum(not look.is_available(number) for number in ordinals)
    old = [look.pods[n] for n in reversed(ordinals) if n in look.pods and look.is_old(n)]
    return [pod for pod in old if not is_leaving(pod)][: max(0, most - missing)]
