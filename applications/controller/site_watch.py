"""Decides whether a release has broken its site, or something else explains the errors (I22).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects import conditions, first_request, rollouts
from holdfast.applications.controller import answers, released_workloads
from holdfast.applications.controller.answers import AnswerHistory
from holdfast.applications.controller.released_workloads import ReleasedWorkload
from holdfast.applications.model.descriptions import is_served
from holdfast.control.features.rollouts import pod_checks
from holdfast.control.planning.diagnosis.context import GRACE_S
from holdfast.control.planning.diagnosis.pod_states import RECOVERY_S

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.control.controllers.reconcile import ClusterView

WARM_UP_S = 30.0
"""How long after its start a service that `may_warm_up` may cause errors in others."""
NODE_LOSS_S = 30.0
"""How long after the loss or return of a node errors are put down to that."""
DOUBT_S_MAX = 300.0
"""How long after the start of its watch a release may stay open because of bad answers."""
FIRST_ANSWER_S = 10.0
"""How long visitors have to show that a site works, although its first request got 404."""


class UnchangedDeployment(NamedTuple):
    """One of the application's Deployments that the release has not written."""

    message: Deployment
    services: list[ApplicationService]


class SiteResult(NamedTuple):
    """What the visitors of a site get."""

    ingress: str = ""
    """The name of an Ingress whose answers are bad, or may be."""
    failure: str = ""


class SiteWatch:
    """The memory of one release."""

    def __init__(self, namespace: str, spec: ApplicationSpec, started_at: float) -> None:
        self.answers: dict[str, AnswerHistory] = {}
        """Those since the release began, by the uid of their Ingress."""
        self.calm_at = 0.0
        """From when the site's errors have no other known cause than the release."""
        self._namespace, self._started_at = namespace, started_at
        self._spec, self._served = spec, [*filter(is_served, spec.services)]
        self._needed: dict[tuple[str, ...], bool] = {}  # by the services of a workload
        self._steady: frozenset[str] | None = None  # working at the start

    def note_disturbances(
        self,
        released: Collection[ReleasedWorkload],
        unchanged: Collection[UnchangedDeployment],
        now: float,
    ) -> None:
        """Postpone `calm_at` while a service that the site may need is down or starting."""
        if not self._served:
            return
        if self._steady is None:
            # A release command's step awaits the database, although it may not have changed.
            awaited = (each.entry.message for each in released if not each.is_job)
            deployments = (*awaited, *(each.message for each in unchanged))
            self._steady = frozenset(d.metadata.name for d in deployments if _is_steady(d, now))
        times = [self.calm_at]
        for message, services in unchanged:
            # A proxy's own health check may fail because of the service behind it.
            if any(map(is_served, services)):
                times += [] if message.spec.replicas else [now]
            elif message.metadata.name in self._steady and not message.status.availableReplicas:
                times += [now + GRACE_S] if self._is_needed(services) else []
        for workload in (each for each in released if not each.is_job):
            message, ready_at = workload.entry.message, workload.ready_at()
            if not message.spec.replicas:
                times += [now] if any(map(is_served, workload.services)) else []
            elif not message.status.availableReplicas:
                times += [now] if self._is_needed(workload.services) else []
            elif ready_at and workload.may_warm_up and self._is_needed(workload.services):
                times.append(ready_at + WARM_UP_S)
        self.calm_at = max(times)

    def _is_needed(self, services: list[ApplicationService]) -> bool:
        if (key := tuple(each.name for each in services)) not in self._needed:
            self._needed[key] = bool(released_workloads.need_of(self._spec, self._served, services))
        return self._needed[key]

    def compare(
        self, view: ClusterView, earlier: Mapping[str, AnswerHistory], since: float, now: float
    ) -> SiteResult:
        """Compare the answers of a watch that began at the time `since` with the earlier ones."""
        result = SiteResult()
        for ingress in view.list(INGRESSES, self._namespace):
            uid = ingress.message.metadata.uid
            if uid not in earlier or uid not in self.answers:
                continue
            after = [count for count in self.answers[uid].counts if count.at > since]
            found = answers.compare(earlier[uid].counts, after, self.calm_at, now)
            if found.failure and self._has_lost_node(view, now):
                self.calm_at = now
            elif found.failure:
                return SiteResult(ingress.key.name, found.failure)
            if (found.failure or found.is_doubtful) and now < since + DOUBT_S_MAX:
                result = SiteResult(ingress.key.name)
        return result

    def has_good_answer(self, since: float) -> bool:
        """Return whether a visitor has got a good answer after a time."""
        counts = (count for history in self.answers.values() for count in history.counts)
        return any(count.good and count.at > since for count in counts)

    def _has_lost_node(self, view: ClusterView, now: float) -> bool:
        """Return whether a node of the namespace's pods has just been lost, or has returned."""
        nodes = {entry.message.spec.nodeName for entry in view.list("pods", self._namespace)}
        since = max(self._started_at + 1, now - NODE_LOSS_S)
        return pod_checks.has_node_changed(view, nodes - {""}, since)


def _is_steady(deployment: Deployment, now: float) -> bool:
    """Return whether a Deployment is available, and not just between two crashes."""
    available = conditions.condition(deployment.status.conditions, "Available")
    is_available = available is not None and available.status == "True"
    return is_available and now >= available.lastTransitionTime.seconds + RECOVERY_S


def lost_first_page(workload: ReleasedWorkload) -> str:
    """Return a sentence if the new pods lack the page that the last good ones had, or ""."""
    stable, new = workload.stable, workload.revision
    if stable is None or new is None or stable is new:
        return ""
    old_text, text = (
        each.spec.template.metadata.annotations.get(first_request.FIRST_REQUEST, "")
        for each in (stable, new)
    )
    record, request = rollouts.record_of(stable), first_request.parse(text)
    code = first_request.newest_status(pod.message for pod in workload.pods)
    if not (record and request and text == old_text and code == 404):
        return ""
    if not 200 <= record.first_status < 400:
        return ""
    return (
        f"it answers GET {request.path.partition('?')[0]} with 404, and did with"
        f" {record.first_status} before. If that is intended, name a health path (`--health-path`,"
        " or `health_path` in a Compose file)"
    )
