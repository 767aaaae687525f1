"""Computes the answer to `holdfast why URL` from the leader's routing table.

No name is resolved, so every frontend with the URL's scheme and port is a candidate, and
`find_owners` chooses the one to follow. The summary has the first problem on the request's way.
Each step is shown only if the caller may read the object behind it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.features.gateway.maintenance import effect as maintenance_effect
from holdfast.api.features.gateway.routing import matching
from holdfast.api.features.gateway.routing.keys import backend_key
from holdfast.api.objects import network_policy
from holdfast.api.rpc.v1 import gateways_pb2 as routing
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.features.gateway.health import (
    entrances,
    gateway_api,
    ingresses,
    maintenance,
    misses,
    policies,
    probed_gateways,
    proxies,
    requests,
    wording,
)
from holdfast.control.features.gateway.health.failing_requests import SHOWN_MAX, FailingRequests
from holdfast.control.features.gateway.health.requests import FrontendResult, ParsedUrl, item_owner
from holdfast.control.features.network import broken_paths, pool
from holdfast.control.features.networkpolicy.connections.targets import TargetResolver
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import Slices, collect
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from holdfast.control.features.gateway.controllers.endpoints import GatewayState
    from holdfast.control.features.gateway.traffic.series import SeriesTable

_BROKEN_RULE = (
    IngressReason.FAILED_CLOSED,
    IngressReason.INVALID_PATH,
    IngressReason.BACKEND_NOT_FOUND,
    IngressReason.UNSUPPORTED_BACKEND,
)


async def explain_url(
    context: DiagnosisContext,
    table: Mapping[str, routing.RoutingItem],
    gateways: Mapping[str, GatewayState],
    request: wire.UrlRequest,
    series: SeriesTable | None = None,
) -> wire.ConnectionReply:
    """Explain a request. Raises ApiError (BadRequest).

    `table` must not change meanwhile. `series` has the gateways' measurements.
    """
    url = requests.parse(request)
    results = await collect(requests.route_everywhere(table, url), Slices())
    reached = _reached(context, url, results)
    if any(result.selection.challenge for result in reached) and context.may("list", INGRESSES):
        return wire.ConnectionReply(summary="served by the gateway itself, as an ACME challenge")
    owners = await misses.find_owners(context, url, results, request.namespace)
    answers = [
        (result, item)
        for result in reached
        if (item := result.answering) and context.may_read(*item_owner(item))
    ]
    answers.sort(key=lambda answer: owners.precedence(*answer))
    if not answers or not owners.accepts(answers[0][0]):
        others = [result for result in results if all(result is not other for other in reached)]
        reached, others = [*filter(owners.accepts, reached)], [*filter(owners.accepts, others)]
        summary, diagnosis = await misses.explain_miss(
            context, table, url, reached, others, request.namespace
        )
        return _reply(summary, [*diagnosis.causes, *_alternatives(answers)], diagnosis)
    result, item = answers[0]
    trace = _RequestTrace(context, table, url, result, item)
    await trace.run(gateways)
    trace.check_loops(gateways, results)
    trace.check_requests(FailingRequests(context, series))
    trace.sentences += _alternatives(answers[1:])
    unserved = await misses.unserved_objects(context, url, is_routed=True)
    trace.sentences += (f"note: {problem}" for problem in unserved.causes)
    reply = _reply(trace.summary, trace.sentences, trace.advice)
    if owners.is_guess(result, item):
        entrance = _entrance_name(entrances.entrance_of(result.frontend.key))
        reply.summary = (
            f"unknown: no Ingress or route names the host {url.host}; if it points at "
            f"{entrance}: {trace.summary}"
        )
    reply.manifests.extend(dict.fromkeys(trace.manifests))
    return reply


def _alternatives(answers: Sequence[tuple[FrontendResult, routing.RoutingItem]]) -> Iterator[str]:
    for result, item in answers[: policies.BACKENDS_MAX]:
        owner = wording.object_name(item_owner(item))
        entrance = _entrance_name(entrances.entrance_of(result.frontend.key))
        yield f"note: {owner} would serve it at the address of {entrance}"


def _reached(
    context: DiagnosisContext, url: ParsedUrl, results: Sequence[FrontendResult]
) -> list[FrontendResult]:
    """Return the frontends that a client may reach. An address of the URL narrows them down."""
    reached = [
        result
        for result in results
        if (frontend := result.frontend.frontend).tls == url.tls
        and url.port in (frontend.public_port, frontend.port)
    ]
    if not url.has_address:
        return reached
    at_address = [
        result
        for result in reached
        if ip_families.canonical(url.server)
        in entrances.entrance_of(result.frontend.key).exposure(context).addresses
    ]
    return at_address or reached


def _entrance_name(entrance: entrances.GatewayEntrance) -> str:
    return (
        wording.object_name(entrance.gateway) if entrance.gateway else "the gateway for Ingresses"
    )


def _reply(summary: str, sentences: Sequence[str], advice: Diagnosis) -> wire.ConnectionReply:
    reply = wire.ConnectionReply(summary=summary, sentences=sentences)
    for text, command in advice.hints:
        reply.hints.add(text=text, lines=command.splitlines())
    return reply


class _RequestTrace:
    """Follows a request from the gateway's address to the pods, along a readable route."""

    def __init__(
        self,
        context: DiagnosisContext,
        table: Mapping[str, routing.RoutingItem],
        url: ParsedUrl,
        result: FrontendResult,
        item: routing.RoutingItem,
    ) -> None:
        """`item` is the route or TLS host that answers."""
        self.sentences: list[str] = []
        self.advice = Diagnosis()
        """Holds the hints."""
        self.manifests: list[str] = []
        self._context = context
        self._table = table
        self._url = url
        self._result = result
        self._item = item
        self._owner = item_owner(item)
        self._entrance = entrances.entrance_of(result.frontend.key)
        self._failures: list[str] = []
        self._partial_failures: list[str] = []
        self._doubts: list[str] = []
        self._backends: set[Key | None] = set()  # None stands for the gateway's own responses.
        self._gateway_nodes: set[str] = set()
        self._outcome = self._maintenance = ""
        self._is_split = self._is_incomplete = False

    @property
    def summary(self) -> str:
        """The first failure, or else what answers the request."""
        if self._maintenance:
            return f"in maintenance: {self._maintenance}; without that: {self._usual_summary()}"
        return self._usual_summary()

    def _usual_summary(self) -> str:
        if self._failures:
            return f"fails: {self._failures[0]}"
        if self._partial_failures:
            return f"partly fails: {self._partial_failures[0]}"
        if self._doubts:
            return f"{self._outcome}, but {self._doubts[0]}"
        return self._outcome + (", as far as you may read" if self._is_incomplete else "")

    async def run(self, gateways: Mapping[str, GatewayState]) -> None:
        """Take all steps. `gateways` has the gateways' reports by node."""
        self._gateway_nodes = set(gateways)
        self._check_entrance(gateways)
        selection = self._result.selection
        if self._url.tls:
            self._check_certificate(selection.tls_host)
        name = wording.object_name(self._owner)
        if selection.rule is None or selection.match is None:
            self.sentences.append(f"route: {name} forwards the connection, whatever its requests")
            await self._check_backends(self._item.tls_host.backends)
        else:
            self.sentences.append(f"route: {name}, {wording.describe_match(selection.match)}")
            await self._follow_rule(selection.rule)

    def check_loops(
        self, gateways: Mapping[str, GatewayState], results: Sequence[FrontendResult]
    ) -> None:
        """Report a redirect loop. Behind a proxy, an https URL may take a route for plain HTTP."""
        context = self._context
        routes = filter(None, (result.answering for result in results))
        keys = [item.key for item in routes if context.may_read(*item_owner(item))]
        shows_address = context.may("list", "nodes")
        self._report(
            "proxy", proxies.find_loop(gateways, keys, shows_address=shows_address), self._doubts
        )

    def check_requests(self, requests: FailingRequests) -> None:
        """Report the recent failures of requests that took the same way. Call it after `run`."""
        failures = [item for item in requests.of(self._owner) if item.service in self._backends]
        for failure in failures[:SHOWN_MAX]:
            diagnosis = Diagnosis()
            requests.explain(failure, diagnosis)
            if self.manifests:  # The hints would repeat them.
                diagnosis.hints.clear()
            is_total = failure.failed == failure.total and not self._is_split
            self._report("requests", diagnosis, None if is_total else self._partial_failures)

    def _report(self, step: str, diagnosis: Diagnosis, results: list[str] | None = None) -> None:
        """Show a step's problems, and add the first to `results`, or else to the failures."""
        for hint in diagnosis.hints:
            self.advice.suggest(*hint)
        self.sentences += (f"{step}: {problem}" for problem in diagnosis.causes)
        (self._failures if results is None else results).extend(diagnosis.causes[:1])

    def _skip(self, step: str, what: str) -> None:
        self._is_incomplete = True
        self.sentences.append(f"{step}: not checked, because you may not read {what}")

    def _check_entrance(self, gateways: Mapping[str, GatewayState]) -> None:
        context, entrance, frontend = self._context, self._entrance, self._result.frontend.frontend
        if entrance.gateway is not None and not context.may_read(*entrance.gateway):
            self._skip("gateway", "the Gateway")
            self._check_probes()
            return
        is_public = self._url.port == frontend.public_port
        addresses = entrance.exposure(context).addresses if is_public else ["its nodes"]
        place = f"{format_names(addresses)}, port" if addresses else "port"
        self.sentences.append(f"gateway: {_entrance_name(entrance)}, on {place} {self._url.port}")
        diagnosis = Diagnosis()
        ports = [frontend.public_port]
        entrances.check_entrance(context, entrance, ports, diagnosis, needs_address=is_public)
        service = context.get("services", *entrance.service) if is_public else None
        if service and (problem := pool.address_problem(context.cluster, service.message)):
            diagnosis.report(pool.REASON, problem)
        self._report("gateway", diagnosis)
        self._check_probes()
        if not diagnosis.problems and context.may("list", "nodes"):
            reports = [
                HealthProblem(
                    "GatewayError", f'the gateway on node "{node}" reports: {state.problem}'
                )
                for node, state in sorted(gateways.items())
                if state.problem
            ]
            self._report("gateway", Diagnosis(reports[:1]), self._doubts)

    def _check_probes(self) -> None:
        ports = [self._result.frontend.frontend.public_port]
        address = ip_families.canonical(self._url.server) if self._url.has_address else ""
        probed = probed_gateways.diagnose(self._context, self._entrance, ports, address)
        self._report(
            "gateway", probed.failures, None if probed.is_total else self._partial_failures
        )
        self._report("gateway", probed.doubts, self._doubts)

    def _check_certificate(self, item: routing.RoutingItem | None) -> None:
        context, diagnosis, server = self._context, Diagnosis(), self._url.server
        results = self._failures
        if item is None:
            diagnosis.note(
                "NoCertificate", f"{server} has no certificate, so clients get a self-signed one"
            )
            if entry := context.get(*self._owner):
                reasons = [IngressReason.INVALID_CERTIFICATE]
                ingresses.add_problems(context, entry, diagnosis, server, reasons)
            if not diagnosis.hints:
                diagnosis.suggest("list the host in the Ingress's spec.tls, with a Secret")
            if entry:
                entrances.check_issuance(context, entry, diagnosis, server)
                generic.add_warnings(context, entry, diagnosis, explained=list(IngressReason))
        elif not item.tls_host.certificates:
            self.sentences.append("certificate: the backend's own, because TLS is passed through")
        elif not context.may_read(*(provider := self._entrance.gateway or item_owner(item))):
            self._skip("certificate", "the object that provides it")
        else:
            certificates = item.tls_host.certificates
            if text := entrances.check_certificates(certificates, server, context.now, diagnosis):
                self.sentences.append(f"certificate: {text}")
                results = []  # A failed renewal does not affect this request.
            if item.tls_host.HasField("client_validation") and self._entrance.gateway:
                validation = item.tls_host.client_validation
                verb = "requires" if validation.mode == validation.REQUIRED else "asks for"
                self.sentences.append(f"certificate: the handshake {verb} a client certificate")
            if entry := context.get(*provider):
                entrances.check_issuance(context, entry, diagnosis, server)
        self._report("certificate", diagnosis, results)

    async def _follow_rule(self, rule: routing.RouteRule) -> None:
        request = self._url.request
        if rule.redirect_to_https and not self._url.tls:
            self._outcome = f"redirected with 308 to https://{self._url.host}{request.target}"
            self.sentences.append(proxies.REDIRECT_NOTE)
            return
        self._check_maintenance(rule)
        if response := matching.select_path_response(rule, request):
            self.sentences.append(f"rule: a snippet answers the paths {response.path.value}")
            rule = routing.RouteRule(status=response.status, redirect=response.redirect)
        self.sentences += (f"rule: {step}" for step in wording.admission_steps(rule))
        if rule.external_authentication.HasField("backend"):
            reference = rule.external_authentication.backend
            self._backends.add(None)
            await self._check_backend("authentication", reference, is_only=True)
        if rule.status:
            self._report_invalid(f"the rule responds with {rule.status}", self._failures)
        elif rule.HasField("redirect"):
            location = wording.describe_redirect(rule.redirect)
            self._outcome = f"redirected with {rule.redirect.status} to {location}"
        else:
            self.sentences += (f"rule: {step}" for step in wording.forwarding_steps(rule))
            backends: Sequence[routing.WeightedBackend] = rule.backends
            for override in rule.overrides:
                if matching.conditions_hold(override.match, request):
                    self.sentences.append("rule: a header or cookie selects the backend")
                    reference = rule.backends[override.backend].reference
                    backends = [routing.WeightedBackend(reference=reference, weight=1)]
                    break
            await self._check_backends(backends)

    def _check_maintenance(self, rule: routing.RouteRule) -> None:
        if rule.HasField("maintenance") and (entry := self._context.get(*self._owner)):
            diagnosis = Diagnosis()
            maintenance.check(self._context, entry, diagnosis)
            self._report("route", diagnosis, [])
            if not self._failures:  # Otherwise, visitors do not get as far as the page.
                self._maintenance = maintenance_effect(rule.maintenance)

    def _report_invalid(self, effect: str, results: list[str]) -> None:
        """Report what the route's owner says about a rule or backend that cannot be served."""
        diagnosis = Diagnosis()
        if entry := self._context.get(*self._owner):
            if self._owner.resource == INGRESSES:
                ingresses.add_problems(
                    self._context, entry, diagnosis, self._url.host, _BROKEN_RULE
                )
            else:
                types = ("ResolvedRefs", "PartiallyInvalid", "Accepted")
                gateway_api.add_route_conditions(entry, diagnosis, types)
        results.append(effect)
        self._report("route", diagnosis, [])

    async def _check_backends(self, backends: Sequence[routing.WeightedBackend]) -> None:
        names = wording.describe_backends(self._context, self._owner, backends)
        self._outcome = f"served by {names}"
        used = [backend for backend in backends if backend.weight]
        valid = [backend.reference for backend in used if backend.HasField("reference")]
        if not valid:
            self._report_invalid("the rule has no valid backend", self._failures)
        elif len(valid) < len(used):
            self._report_invalid("the rule has an invalid backend", self._partial_failures)
        self._backends.update(Key("services", item.namespace, item.service) for item in valid)
        self._is_split = len(used) > 1
        if self._is_split:
            self.sentences.append(f"backends: {names}")
        working = [
            await self._check_backend("backend", reference, is_only=len(used) == 1)
            for reference in valid
        ]
        if valid and not any(working):
            self._failures += self._partial_failures

    async def _check_backend(
        self, step: str, reference: routing.BackendReference, *, is_only: bool
    ) -> bool:
        """Show the pods of a backend or its problems. Return false if it answers no request."""
        context, namespace = self._context, reference.namespace
        name = wording.backend_name(context, self._owner, reference)
        step = f"{step} {name}"
        service = context.get("services", namespace, reference.service)
        if service is None or not context.may("list", "pods", namespace):
            self._skip(step, "the Service or its pods")
            return True
        backend = self._table[backend_key(reference)].backend
        if not backend.endpoints and backend.holds_requests:
            self.sentences.append(f"{step}: no pod is ready, so the request waits for one to start")
            return True
        party = wire.ConnectionParty(
            resource="services", namespace=namespace, name=reference.service
        )
        request = wire.ConnectionRequest(
            destination=party, port=str(reference.port), protocol="TCP"
        )
        diagnosis = (await TargetResolver(context, request, "").destination()).diagnosis
        failures = self._failures if is_only else self._partial_failures
        if not (ready := [*backend.endpoints, *backend.denied_endpoints]):
            generic.add_warnings(context, service, diagnosis)
            failures.append(f"{name} has no ready endpoints")
            self._report(step, diagnosis, [])
            return False
        endpoints = (
            f"{endpoint.pod} at {ip_families.host_port(endpoint.address, endpoint.port)}"
            if endpoint.pod
            else ip_families.host_port(endpoint.address, endpoint.port)
            for endpoint in ready
        )
        self.sentences.append(f"{step}: {format_names(endpoints)}")
        if reference.HasField("tls"):
            tls = reference.tls
            wanted = format_names([*tls.dns_names, *tls.uris] or [tls.hostname])
            self.sentences.append(f"{step}: must present a trusted certificate for {wanted}")
        if backend.groups:
            self.sentences.append(f"{step}: {wording.describe_split(backend)}")
        self._doubts += [f"{name} has a problem"] if diagnosis.problems else []
        self._report(step, diagnosis, [])
        nodes = pool.serving_nodes(context.cluster, service.message)
        paths, is_cut_off = broken_paths.diagnose_traffic(context, self._gateway_nodes, nodes)
        self._report("network", paths, failures if is_cut_off else self._partial_failures)
        if not context.may("list", network_policy.RESOURCE, namespace):
            self._skip("NetworkPolicy", f"the policies of {namespace}")
        denial = policies.find_denial(context, namespace, ready)
        if denial.problem:
            results = failures if denial.is_total else self._partial_failures
            results.append(f"NetworkPolicy keeps the gateway from {name}")
            self._report(step, Diagnosis(denial.problems()), [])
            self.manifests += denial.manifests
        return not (denial.is_total or is_cut_off)
