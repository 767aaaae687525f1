"""Relates failing requests to routes, Services and workloads, and finds their likely cause.

Whoever may read one of those objects learns how many of its requests fail. The other objects and
the cause are named only as far as the caller may read them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects import owners, readiness
from holdfast.api.objects.references import selects
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.gateway.health import failures, gateway_api, ingresses, policies
from holdfast.control.features.gateway.health.failures import RequestFailure, RequestSymptom
from holdfast.control.features.gateway.traffic.series import SeriesTable
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import services
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_count
from holdfast.control.planning.diagnosis.result import Diagnosis, LogSource
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

SHOWN_MAX = 3
"""The most failures that are explained for one object."""
_SYMPTOMS = {
    RequestSymptom.UNREACHED: "could not be reached from the gateway",
    RequestSymptom.REFUSED: "refused the connection, so they may not listen on its targetPort",
    RequestSymptom.NO_ANSWER: "did not answer in time",
    RequestSymptom.SERVER_ERROR: "caused server errors (5xx)",
}
_SERVERS = (workloads.DEPLOYMENTS, workloads.STATEFUL_SETS, workloads.DAEMON_SETS)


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
            found = failures.find_failures(self._table, key.namespace, self._context.now)
            for failure in sorted(found, key=lambda failure: -failure.failed):
                for affected in set(self._affected(failure)):
                    index.setdefault(affected, []).append(failure)
        return self._by_namespace[key.namespace].get(key, ())

    def explain(self, failure: RequestFailure, diagnosis: Diagnosis) -> None:
        """Add one sentence with the failure and its likely cause, and what to do about it."""
        context, cause = self._context, self._cause(failure)
        route = context.get(*failure.route)
        way = context.object_name(route) if route else "the gateway"
        when = f"in the last {failures.WINDOW_S:g} s"
        if failure.last_failed_at <= context.now - failures.WINDOW_S:
            when = f"{context.ago(failure.last_failed_at)}, and none has arrived since"
        count = f"{failure.failed} of {format_count(failure.total, 'request')}"
        diagnosis.report(
            "RequestsFail",
            ": ".join([f"{count} through {way} failed {when}", *cause.problems[:1]]),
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
        for resource in _SERVERS if selector and "" in failure.controllers else ():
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
            cause.note("NoEndpoints", f"service/{name} had no ready endpoint for the gateway")
            return cause
        cause.note(failure.symptom, f"the pods of service/{name} {_SYMPTOMS[failure.symptom]}")
        if pod := self._sample_pod(namespace, failure.controllers[0]):
            containers = pod.message.spec.containers
            server = next((item for item in containers if item.ports), containers[0])
            cause.logs.append(LogSource(namespace, pod.key.name, server.name, previous=False))
        return cause

    def _sample_pod(self, namespace: str, controller: str) -> CacheEntry | None:
        owner = self._workload(namespace, controller)
        pods = self._context.by_index("pods", OWNER, owner.message.metadata.uid) if owner else ()
        return next((pod for pod in pods if readiness.pod_ready(pod.message)), None)


def _add_failures(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    requests = context.once(_measured)
    for failure in requests.of(entry.key)[:SHOWN_MAX]:
        requests.explain(failure, diagnosis.shared.setdefault(failure, Diagnosis()))


def _measured(context: DiagnosisContext) -> FailingRequests:
    return FailingRequests(context, context.find(SeriesTable))
