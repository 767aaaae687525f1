"""Compares what a release needs with the room in its namespace's ResourceQuotas.

It reports only what cannot fit in any order of the writes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.objects import intorstring
from holdfast.api.objects.quotas import scopes
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.applications.controller import candidates
from holdfast.applications.model import layouts, names
from holdfast.control.admission import quota_usage
from holdfast.control.registry.quotas.accounts import QuotaAccount
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.messages import ApiObject
    from holdfast.applications.controller.candidates import CandidateObject, ReleaseCandidate
    from holdfast.control.controllers.reconcile import ClusterView

_NAMED_MAX = 5


class _Demand(NamedTuple):
    """What one object needs, by quota resource name."""

    source: CandidateObject
    lasting: Counter[str]
    """It is negative for what the object frees."""
    passing: Counter[str]
    """What it needs besides, for a while."""


def shortages(
    view: ClusterView, candidate: ReleaseCandidate, pods: Mapping[names.ObjectName, Pod]
) -> Iterator[str]:
    """Yield a line for each need that a quota denies. `pods` has a new pod of each workload."""
    # What may not be needed at all is checked in the plan that has the images' digests.
    is_provisional = any(each.is_provisional for each in candidate.objects)
    for entry in view.list(QUOTAS, candidate.namespace):
        account, quota = QuotaAccount(entry), f'the ResourceQuota "{entry.key.name}"'
        for each in candidate.objects:
            pod = pods.get(each.change.key) if each.starts_pods else None
            is_covered = pod and scopes.matches_scopes(account.terms, "pods", pod)
            if (
                pod
                and is_covered
                and (missing := quota_usage.missing_resources(pod, account.limits))
            ):
                yield f"{candidate.subject_of(each, 'deploy.resources')}: {quota} needs {missing}"
        demands = [
            _demand(view, candidate.namespace, account, each, pods.get(each.change.key))
            for each in candidate.objects
            if not (each.is_temporary and is_provisional)
        ]
        for name, limit in sorted(account.limits.items()):
            used = entry.message.status.used.get(name)
            room = max(0, limit - (quota_usage.hard_limit(name, used.string) if used else 0))
            yield from _exceeded(candidate, demands, quota, name, room)


def _exceeded(
    candidate: ReleaseCandidate, demands: list[_Demand], quota: str, name: str, room: int
) -> Iterator[str]:
    def shortage(needed: int) -> str:
        free, wanted = (quota_usage.format_amount(name, amount) for amount in (room, needed))
        return f"this needs {wanted} more of {name}, but {quota} has room for {free}"

    if (total := sum(each.lasting[name] for each in demands)) > room:
        growing = (candidate.subject_of(each.source) for each in demands if each.lasting[name] > 0)
        yield f"{phrases.join_first([*dict.fromkeys(growing)], _NAMED_MAX)}: {shortage(total)}"
        return
    freed = sum(min(0, each.lasting[name]) for each in demands)
    for source, lasting, passing in demands:
        if passing[name] and (peak := freed + max(0, lasting[name]) + passing[name]) > room:
            line = f"{candidate.subject_of(source)}: {shortage(peak)}"
            if not source.is_temporary:
                line += ", since a new pod starts before an old one stops"
                if layouts.of(candidate.spec).has_file:
                    line += " unless deploy.update_config.order is stop-first"
            yield line


def _demand(
    view: ClusterView, namespace: str, account: QuotaAccount, each: CandidateObject, pod: Pod | None
) -> _Demand:
    def charge(resource: str, message: ApiObject | None) -> Counter[str]:
        if message is None or not scopes.matches_scopes(account.terms, resource, message):
            return Counter()
        return Counter(quota_usage.usage_of(resource, message).amounts)

    change, after = each.change, each.after
    live = view.get(change.resource, namespace, change.name)
    needed, passing = charge(change.resource, after), Counter[str]()
    needed.subtract(charge(change.resource, live.message if live else None))
    # The runs of a scheduled task come later, and wait for their room.
    if change.kind in ("Deployment", "Job"):
        old = [charge("pods", one) for one in candidates.active_pods(view, namespace, change.key)]
        count = after.spec.replicas if isinstance(after, Deployment) else int(after is not None)
        if each.starts_pods or count < len(old):
            needed.update({name: count * amount for name, amount in charge("pods", pod).items()})
            for usage in old:
                needed.subtract(usage)
        if (
            old
            and count
            and not each.is_provisional
            and isinstance(after, Deployment)
            and _must_surge(each, after)
        ):
            passing = old[0]
    return _Demand(each, Counter(), needed) if each.is_temporary else _Demand(each, needed, passing)


def _must_surge(each: CandidateObject, deployment: Deployment) -> bool:
    """Return whether the last old pod stops only when all new ones run."""
    strategy, change = deployment.spec.strategy, each.change
    if strategy.type != "RollingUpdate" or not candidates.changes_template(change):
        return False
    unavailable = strategy.rollingUpdate.maxUnavailable
    return not intorstring.resolve(unavailable, deployment.spec.replicas, round_up=False)
