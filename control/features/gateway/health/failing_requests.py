"""Relates failing requests to routes, Services and workloads, and finds their likely cause.

Whoever may read one of those objects learns how many of its requests fail. The other objects and
the cause are named only as far as the caller may read them.

`find_failures` is the only rule that decides from the gateways' reports whether requests fail. It
runs when somebody asks, because a status condition would turn errors into writes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects import owners, readiness, run_states
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.references import selects
from holdfast.api.objects.stalled_requests import STALLED_MS
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.gateway.health import gateway_api, ingresses, policies
from holdfast.control.features.gateway.health.wording import owner_key
from holdfast.control.features.gateway.traffic.series import SeriesTable
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import services
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, LogSource
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.store.commands import Key
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.traffic.series import RequestSample, RequestSeries
    from holdfast.control.sessions.request_metrics import SeriesLabels

WINDOW_S = 7.0
"""The period whose requests are evaluated."""
IDLE_S = 30.0
"""If no request follows, how long the last ones count, so that a user has time to ask why."""
FAILED_MIN, FAILED_SHARE_MIN = 2, 0.01
"""Fewer failures than either of these are ignored, unless no request succeeded."""
_SEEN_STALLED_MS = STALLED_MS + 2000
"""A request that ends sooner may appear in no report as stalled, because gateways only sample."""
_UPGRADE, _SUCCESS, _SERVER_ERROR = 1, 2, 5
SHOWN_MAX = 3
"""The most failures that are explained for one object."""
_SERVERS = (workloads.DEPLOYMENTS, workloads.STATEFUL_SETS, workloads.DAEMON_SETS)


class RequestSymptom(StrEnum):
    """How a request failed."""

    UNREACHED = "Unreached"
    REFUSED = "Refused"
    NO_ANSWER = "NoAnswer"
    SERVER_ERROR = "ServerError"
    CUT_OFF = "CutOff"


_SYMPTOMS = {
    RequestSymptom.UNREACHED: "could not be reached from the gateway",
    RequestSymptom.REFUSED: "refused the connection, so they may not listen on its targetPort",
    RequestSymptom.NO_ANSWER: "did not answer in time",
    RequestSymptom.SERVER_ERROR: "caused server errors (5xx)",
    RequestSymptom.CUT_OFF: "cut their responses off after the headers",
}


class RequestFailure(NamedTuple):
    """The recent requests of one route to one Service, of which too many failed."""

    route: Key
    service: Key | None
    """None if the gateway responded without choosing a backend."""
    total: int
    failed: int
    symptom: RequestSymptom
    """How most of them failed."""
    controllers: tuple[str, ...]
    """The controllers of the pods that were chosen for the failed requests, the worst first.

    Each is like "ReplicaSet/web-5d9c", or is "" for no pod or a pod without a controller.
    """
    last_failed_at: float
    """In Unix seconds."""


def find_failures(table: SeriesTable, namespace: str, now: float) -> Iterator[RequestFailure]:
    """Yield the failures whose route or Service is in a namespace. `now` is in Unix seconds."""
    groups: dict[SeriesLabels, list[RequestSeries]] = {}
    for labels in sorted(table.in_namespace(namespace)):
        if labels.route:
            groups.setdefault(labels._replace(controller=""), []).append(table.series[labels])
    for group in groups.values():
        samples = [s for series in group for s in series.recent(now) if s.end > now - WINDOW_S]
        if failure := _evaluate(samples or _last_samples(group, now)):
            yield failure


def _last_samples(group: Sequence[RequestSeries], now: float) -> list[RequestSample]:
    """Return the last report of idle series, unless it is too old or has a success."""
    samples = [series.last_sample for series in group if series.last_sample]
    end = max([now - IDLE_S, *(sample.end for sample in samples)])
    last = [sample for sample in samples if sample.end == end]
    return [] if any(_succeeded(sample.report) for sample in last) else last


def _evaluate(samples: Sequence[RequestSample]) -> RequestFailure | None:
    failing = [sample for sample in samples if sample.report.failed or sample.report.hanging]
    if not failing:
        return None
    succeeded = sum(_succeeded(sample.report) for sample in samples)
    # Requests that stall without hanging look like long polls, and only their timeouts show more.
    stalls_unnoticed = any(sample.report.stalled > sample.report.hanging for sample in samples)
    by_controller: Counter[str] = Counter()
    by_symptom: Counter[RequestSymptom] = Counter()
    for sample in failing:
        symptoms = _symptoms(sample.report, counts_timeouts=stalls_unnoticed or not succeeded)
        by_controller[sample.report.controller] += symptoms.total()
        by_symptom += symptoms
    last = max(failing, key=lambda sample: sample.end)
    report = last.report
    if not (by_symptom or succeeded):  # Nothing new has happened, but requests still hang.
        by_controller[report.controller] = by_symptom[RequestSymptom.NO_ANSWER] = report.hanging
    failed = by_symptom.total()
    if succeeded and failed < max(FAILED_MIN, FAILED_SHARE_MIN * (failed + succeeded)):
        return None
    service = Key("services", report.service_namespace, report.service)
    return RequestFailure(
        route=owner_key(report.route),
        service=service if report.service else None,
        total=failed + succeeded,
        failed=failed,
        symptom=by_symptom.most_common(1)[0][0],
        controllers=tuple(name for name, count in by_controller.most_common() if count),
        last_failed_at=last.end,
    )


def _symptoms(report: SeriesReport, *, counts_timeouts: bool) -> Counter[RequestSymptom]:
    """Count a report's failures. A request that hangs counts as soon as it stalls.

    Its timeout can come a minute after the application has recovered, so that counts only with
    `counts_timeouts`. A response that is cut off has never stalled, so it counts however late.
    """
    delivered = report.failed - report.unreached - report.refused
    classes = report.by_status_class
    unexplained = report.failed - classes.get(_SERVER_ERROR, 0) - report.abandoned
    cut_off = max(0, min(unexplained, delivered - report.abandoned, classes.get(_SUCCESS, 0)))
    delivered -= cut_off
    slow = _stalled(report.by_duration_ms) - _stalled(report.succeeded_by_latency_ms)
    timeouts = max(0, min(delivered, slow - cut_off - classes.get(_UPGRADE, 0)))
    unanswered = max(timeouts, report.abandoned)
    hangs = min(report.stalled, report.hanging)
    return Counter(
        {
            RequestSymptom.UNREACHED: report.unreached,
            RequestSymptom.REFUSED: report.refused,
            RequestSymptom.NO_ANSWER: hangs + unanswered - (0 if counts_timeouts else timeouts),
            RequestSymptom.SERVER_ERROR: delivered - unanswered,
            RequestSymptom.CUT_OFF: cut_off,
        }
    )


def _stalled(by_duration_ms: Mapping[int, int]) -> int:
    return sum(count for ms, count in by_duration_ms.items() if ms >= _SEEN_STALLED_MS)


def _succeeded(report: SeriesReport) -> int:
    return sum(report.by_status_class.values()) - report.failed - report.cancelled


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.extend([*workloads.OWNERS, "services", *rules.routes], _add_failures)


class FailingRequests:
    """The failing requests for one answer. Each namespace is evaluated once, when it is needed."""

    def __init__(self, context: DiagnosisContext, table: SeriesTable | None) -> None:
        """`table` is None if no requests are measured."""
        self._context = context
        self._table = table
        self._by_namespace: dict[str, dict[Key, list[RequestFailure]]] = {}

    def of(self, key: Key) -> Sequence[RequestFailure]:
        """Return the failures of a route, a Service or a workload, the largest first."""
        if self._table is None or not key.namespace:
            return ()
        if key.namespace not in self._by_namespace:
            index = self._by_namespace[key.namespace] = {}
            found = find_failures(self._table, key.namespace, self._context.now)
            for failure in sorted(found, key=lambda failure: -failure.failed):
                for affected in set(self._affected(failure)):
                    index.setdefault(affected, []).append(failure)
        return self._by_namespace[key.namespace].get(key, ())

    def explain(self, failure: RequestFailure, diagnosis: Diagnosis) -> None:
        """Add one sentence with the failure and its likely cause, and what to do about it."""
        context, cause = self._context, self._cause(failure)
        route = context.get(*failure.route)
        way = context.object_name(route) if route else "the gateway"
        when = f"in the last {WINDOW_S:g} s"
        if failure.last_failed_at <= context.now - WINDOW_S:
            when = f"{context.ago(failure.last_failed_at)}, and none has arrived since"
        count = f"{failure.failed} of {format_count(failure.total, 'request')}"
        diagnosis.report(
            "RequestsFail",
            ": ".join([f"{count} through {way} failed {when}", *cause.causes[:1]]),
            label="Requests fail",
            origins=cause.problems[0].origins if cause.problems else (),
            blocks=False,
        )
        diagnosis.logs += [log for log in cause.logs if log not in diagnosis.logs]
        for hint in cause.hints:
            diagnosis.suggest(*hint)
        if route is not None:
            command = f"holdfast logs {way} -n {route.key.namespace} --tail 20"
            diagnosis.suggest("see which requests fail", command)

    def _affected(self, failure: RequestFailure) -> Iterator[Key]:
        """Yield the objects that have a failure. It ends with the deletion of its route."""
        cluster = self._context.cluster
        if cluster.get(*failure.route) is None:
            return
        yield failure.route
        if failure.service is None or (service := cluster.get(*failure.service)) is None:
            return
        yield service.key
        namespace, selector = service.key.namespace, dict(service.message.spec.selector)
        for name in failure.controllers:
            if controller := self._workload(namespace, name):
                yield controller.key
                owner = owners.controller_of(controller.message.metadata)
                if owner and (parent := self._workload(namespace, f"{owner.kind}/{owner.name}")):
                    yield parent.key
        # Requests that found no pod concern the workloads that should have provided one.
        if selector and "" in failure.controllers:
            for resource in _SERVERS:
                for entry in cluster.list(resource, namespace)[: services.COMPARED_MAX]:
                    if selects(selector, workloads.template_of(entry).metadata.labels):
                        yield entry.key

    def _workload(self, namespace: str, controller: str) -> CacheEntry | None:
        kind, _, name = controller.partition("/")
        resource = workloads.OWNERS_BY_KIND.get(kind)
        return self._context.cluster.get(resource, namespace, name) if resource else None

    def _cause(self, failure: RequestFailure) -> Diagnosis:
        """Return a diagnosis whose first problem, if it has any, is the likely cause."""
        context, cause = self._context, Diagnosis()
        if failure.service is None:
            cause.note("NoBackend", "the gateway could not pass them to a backend")
            return cause
        if (service := context.get(*failure.service)) is None:
            return cause
        _, namespace, name = service.key
        if route := context.cluster.get(*failure.route):
            is_ingress = route.key.resource == INGRESSES
            backends = (ingresses.backends_of if is_ingress else gateway_api.backends_of)(route)
            ports = (backend for backend in backends if backend[:2] == (namespace, name))
            policies.check_backends(context, ports, cause)
        if cause.problems:
            return cause
        if failure.symptom is RequestSymptom.UNREACHED and not failure.controllers[0]:
            _explain_no_endpoints(context, service, cause)
            return cause
        symptom, hint = _SYMPTOMS[failure.symptom], ""
        # The gateways count a failed handshake as one of the other symptoms.
        if (
            failure.route.resource != INGRESSES
            and failure.symptom is not RequestSymptom.NO_ANSWER
            and (tls_policies := gateway_api.tls_policies_of(context, service.key))
        ):
            symptom += f", or they failed the verification of {format_names(tls_policies)}"
            hint = "check that the pods serve TLS, with a certificate for the policy's names and CA"
        pod = self._sample_pod(namespace, failure.controllers[0])
        is_served = failure.symptom not in (RequestSymptom.UNREACHED, RequestSymptom.REFUSED)
        denied = (
            network_policies.denied_services(context, pod) if pod and is_served else Diagnosis()
        )
        text = "; ".join((f"the pods of service/{name} {symptom}", *denied.causes))
        cause.note(failure.symptom, text, hint)
        cause.hints += denied.hints
        if pod:
            containers = pod.message.spec.containers
            server = next((item for item in containers if item.ports), containers[0])
            cause.logs.append(LogSource(namespace, pod.key.name, server.name, previous=False))
        return cause

    def _sample_pod(self, namespace: str, controller: str) -> CacheEntry | None:
        owner = self._workload(namespace, controller)
        pods = self._context.by_index("pods", OWNER, owner.message.metadata.uid) if owner else ()
        return next((pod for pod in pods if readiness.pod_ready(pod.message)), None)


def _explain_no_endpoints(context: DiagnosisContext, service: CacheEntry, cause: Diagnosis) -> None:
    _, namespace, name = service.key
    selected: list[CacheEntry] = []
    if selector := dict(service.message.spec.selector):
        selected += context.selected_workloads(namespace, selector)
    for entry in selected:
        is_stopped = entry.key.resource == workloads.DEPLOYMENTS and run_states.is_stopped(
            entry.message
        )
        if is_stopped and (owner := application_in(entry.labels)):
            command = f"holdfast app start {entry.key.name} -a {owner[1]} -n {namespace}"
            cause.note("Stopped", f"deployment/{entry.key.name} is stopped", "start it", command)
            return
    cause.note("NoEndpoints", f"service/{name} had no ready endpoint for the gateway")


def _add_failures(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    requests = context.once(_measured)
    for failure in requests.of(entry.key)[:SHOWN_MAX]:
        requests.explain(failure, diagnosis.shared.setdefault(failure, Diagnosis()))


def _measured(context: DiagnosisContext) -> FailingRequests:
    return FailingRequests(context, context.find(SeriesTable))
