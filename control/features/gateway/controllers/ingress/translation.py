"""Translates one Ingress into routing items, and lists its problems.

An Ingress has one route for each host that it may use, and a TLS host for each certificate that it
provides. A canary has no items: the Ingress that has the same path includes its backend. If a
Service answers HTTP-01 challenges, each host has a second route for them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import FAILS_CLOSED, parse_options
from holdfast.api.features.gateway.ingress.claims import ClaimType, IngressClaim, IngressPath
from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.api.features.gateway.ingress.values import AnnotationValueError
from holdfast.api.messages import copy_of
from holdfast.api.networking.v1.networking_pb2 import IngressBackend
from holdfast.api.objects import first_request
from holdfast.api.rpc.v1 import gateways_pb2 as routing
from holdfast.control.features.gateway.controllers import certificates
from holdfast.control.features.gateway.controllers.ingress import (
    authentication,
    client_certificates,
    frontends,
    matches,
)
from holdfast.control.features.gateway.controllers.ingress.inputs import (
    IngressBackendError,
    IngressInputs,
    resolve_backend,
)
from holdfast.control.features.gateway.controllers.ingress.matches import MatchRank
from holdfast.control.features.gateway.ingress_claims import stored_claimants, stored_classes

if TYPE_CHECKING:
    from holdfast.api.features.gateway.ingress.directives import SnippetResponse
    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

_FOUND, _PERMANENT_REDIRECT, _NOT_FOUND, _UNAVAILABLE = 302, 308, 404, 503


class TranslatedIngress(NamedTuple):
    """What the gateway serves for an Ingress, and what it does not."""

    items: list[routing.RoutingItem]
    problems: list[IngressProblem]
    """From the most serious one."""


def translate(inputs: IngressInputs, entry: CacheEntry) -> TranslatedIngress:
    """Translate an Ingress of one of the gateway's classes."""
    return _Translator(inputs, entry).run()


class _Translator:
    def __init__(self, inputs: IngressInputs, entry: CacheEntry[Ingress]) -> None:
        self._inputs = inputs
        self._ingress = entry.message
        self._created = entry.created
        _, self._namespace, self._name = entry.key
        self._owner = routing.RouteOwner(kind="Ingress", namespace=self._namespace, name=self._name)
        self._options = parse_options(self._ingress)
        self._items: list[routing.RoutingItem] = []
        self._problems = list(self._options.problems)

    def run(self) -> TranslatedIngress:
        hosts = claims.claimed_hosts(self._ingress, self._options)
        refused = [host for host in hosts if not self._inputs.may_use(self._namespace, host)]
        self._problems += claims.ownership_problems(self._inputs.lookup, self._namespace, refused)
        paths_by_host: dict[str, list[IngressPath]] = {
            host: [] for host in claims.rule_hosts(self._ingress) if host not in refused
        }
        for path in claims.paths_of(self._ingress):
            if path.host not in refused:
                paths_by_host[path.host].append(path)
        if self._options.canary:
            for paths in paths_by_host.values():
                self._check_canary(paths)
        else:
            for host, paths in paths_by_host.items():
                self._add_route(host, self._rules(host, paths))
                self._add_challenge_route(host)
            for alias, host in claims.www_aliases(self._ingress, self._options).items():
                if alias not in refused:
                    self._add_www_redirect(alias, host)
            self._add_tls(paths_by_host, refused)
        problems = list(dict.fromkeys(self._problems))
        if len(problems) > 1:
            problems.sort(key=lambda problem: list(IngressReason).index(problem.reason))
        return TranslatedIngress(self._items, problems)

    def _report(
        self, reason: IngressReason, message: str, host: str, rival: tuple[str, str] | None = None
    ) -> None:
        self._problems.append(IngressProblem(reason, message, host, rival))

    def _new_item(self, kind: str, host: str) -> routing.RoutingItem:
        key = f"ingress/{kind}/{self._namespace}/{self._name}/{host}"
        self._items.append(routing.RoutingItem(key=key))
        return self._items[-1]

    def _add_route(
        self,
        host: str,
        rules: list[routing.RouteRule],
        kind: str = "route",
        ports: Sequence[int] = frontends.PORTS,
    ) -> None:
        if not rules:
            return
        route = self._new_item(kind, host).route
        route.owner.CopyFrom(self._owner)
        for port in ports:
            route.attachments.add(listener=frontends.listener_key(port), hostnames=[host])
        route.rules.extend(rules)
        route.header_bytes = self._options.header_bytes
        route.fallback = not self._ingress.spec.rules

    def _add_challenge_route(self, host: str) -> None:
        """Send the challenges that arrive without TLS to the annotated Service, without TLS.

        Those that arrive with TLS are ordinary requests, because that Service may redirect them.
        """
        if not (self._options.challenge_service and host):
            return
        rule, backend = self._template(host), IngressBackend()
        if rule.status:
            return
        for field in ("redirect_to_https", "redirect", "rewrite", "maintenance", "affinity"):
            rule.ClearField(field)
        backend.service.name = self._options.challenge_service
        backend.service.port.number = frontends.HTTP_PORT
        path = IngressPath(host, "Prefix", matches.ACME_PREFIX, backend)
        has_regex = self._inputs.winner(IngressClaim(ClaimType.REGEX, host)) is not None
        rule.matches.add(
            path=matches.literal_match(path, host_has_regex=has_regex),
            precedence=matches.path_precedence(path, self._created, 0),
        )
        try:
            plain = routing.BackendReference.HTTP1
            reference = resolve_backend(self._inputs, self._namespace, backend, plain)
        except IngressBackendError as error:
            self._report(error.reason, f"{error}, so it gets no challenges", host)
        else:
            rule.backends.add(reference=reference, weight=1)
            self._add_route(host, [rule], "challenges", [frontends.HTTP_PORT])

    def _rules(self, host: str, paths: list[IngressPath]) -> list[routing.RouteRule]:
        template = self._template(host)
        has_regex = self._inputs.winner(IngressClaim(ClaimType.REGEX, host)) is not None
        rules = []
        for position, path in enumerate(paths):
            if path.type == claims.DEFAULT_BACKEND:
                rule = self._rule(template, path)
                rule.rewrite.ClearField("path")
                rule.matches.append(matches.match_all(MatchRank.DEFAULT_BACKEND, self._created))
            elif (path_rule := self._path_rule(template, path, has_regex=has_regex)) is not None:
                rule = path_rule
                rule.matches[0].precedence = matches.path_precedence(path, self._created, position)
            else:
                continue
            if not rule.rewrite.ListFields():
                rule.ClearField("rewrite")
            rules.append(rule)
            self._check_conflict(path)
        if responses := self._responses(self._options.host_responses, host):
            rules += self._server_rules(template, rules, responses, has_regex=has_regex)
        if self._options.app_root and not template.status:
            rules.append(self._app_root_rule(template))
        # Keep the host's remaining requests from other namespaces' wildcards and catch-alls.
        if host and (not rules or self._has_foreign_catch_all(host)):
            last = matches.match_all(MatchRank.NOT_FOUND, self._created)
            rules.append(routing.RouteRule(matches=[last], status=_NOT_FOUND))
        return rules

    def _template(self, host: str) -> routing.RouteRule:
        """Return what all rules for a host have in common."""
        if self._options.fails_closed:
            return routing.RouteRule(status=_UNAVAILABLE)
        rule = copy_of(self._options.rule)
        try:
            authentication.add_authentication(
                rule, self._inputs, self._namespace, self._options, host
            )
            clients = client_certificates.rule_policy(
                self._inputs, self._namespace, self._options, host
            )
        except authentication.IngressAuthError as error:
            self._report(IngressReason.FAILED_CLOSED, f"{error}, {FAILS_CLOSED}", host)
            return routing.RouteRule(status=_UNAVAILABLE)
        if clients is not None:
            rule.client_authentication.CopyFrom(clients)
        if self._options.ssl_redirect and self._has_tls(host):
            rule.redirect_to_https = True
        rule.path_responses.extend(self._responses(self._options.path_responses, host))
        return rule

    def _responses(self, items: list[SnippetResponse], host: str) -> list[routing.PathResponse]:
        """Return a snippet's responses for the rules of a host."""
        responses = []
        for item in items:
            if item.host in ("", host):
                responses.append(item.response)
            elif host in ("", claims.covering_wildcard(item.host)) and (
                item.host not in claims.rule_hosts(self._ingress)
            ):
                message = f'A snippet\'s condition on "{item.host}" needs a rule for that host'
                if item.response.status:
                    self._report(IngressReason.FAILED_CLOSED, f"{message}, {FAILS_CLOSED}", host)
                    responses.append(
                        routing.PathResponse(path=item.response.path, status=_UNAVAILABLE)
                    )
                else:
                    self._report(
                        IngressReason.UNSUPPORTED_ANNOTATION, f"{message}, so it is ignored", host
                    )
        return responses

    def _server_rules(
        self,
        template: routing.RouteRule,
        path_rules: list[routing.RouteRule],
        responses: list[routing.PathResponse],
        *,
        has_regex: bool,
    ) -> list[routing.RouteRule]:
        """Return a rule for each of a server snippet's responses.

        The table tries exact paths before these rules, so their rules get the responses too.
        """
        regex = routing.ValueMatch.REGULAR_EXPRESSION
        for rule in path_rules:
            path = rule.matches[0].path
            if path.type == path.EXACT and not path.value.startswith(matches.ACME_PREFIX):
                rule.path_responses.extend(item for item in responses if item.path.type == regex)
        rules = []
        for position, response in enumerate(responses):
            rule = routing.RouteRule(status=response.status)
            path = matches.snippet_match(response.path, host_has_regex=has_regex)
            if not response.status:
                # Ignoring case could redirect "/docs" to itself, where "/Docs" is meant.
                path.ignore_case = response.path.ignore_case
                rule.redirect.CopyFrom(response.redirect)
                rule.redirect_to_https = template.redirect_to_https
            rank = matches.precedence(MatchRank.APP_ROOT, self._created, position=position)
            rule.matches.add(path=path, precedence=rank)
            rules.append(rule)
        return rules

    def _has_tls(self, host: str) -> bool:
        """Return whether any Ingress that may use the host asks for TLS on it."""
        for name in (host, claims.covering_wildcard(host)):
            provider = name is not None and self._inputs.winner(IngressClaim(ClaimType.TLS, name))
            if provider and self._inputs.may_use(provider.namespace, host):
                return True
        return False

    def _has_foreign_catch_all(self, host: str) -> bool:
        """Return whether unmatched requests would go to a namespace that may not use the host."""
        catch_all = self._inputs.winner(IngressClaim(ClaimType.CATCH_ALL, ""))
        return catch_all is not None and not self._inputs.may_use(catch_all.namespace, host)

    def _path_rule(
        self, template: routing.RouteRule, path: IngressPath, *, has_regex: bool
    ) -> routing.RouteRule | None:
        """Return the rule for a path with one match, or None if the path is left out."""
        if matches.is_acme_challenge(path):  # the issuer must reach it, whatever is annotated
            match = routing.ValueMatch(type=routing.ValueMatch.EXACT, value=path.path)
            rule = routing.RouteRule(matches=[routing.RouteMatch(path=match)])
            self._add_backends(rule, path)
            return rule
        is_regex = self._options.is_regex(path.path)
        try:
            if is_regex:
                match = matches.regex_match(path)
            else:
                match = matches.literal_match(path, host_has_regex=has_regex)
        except AnnotationValueError as error:
            effect = FAILS_CLOSED if self._options.is_protected else "so it is ignored"
            message = f"The path {path.path[:200]!r} {error}, {effect}"
            self._report(IngressReason.INVALID_PATH, message, path.host)
            if not self._options.is_protected:
                return None
            # A shorter path without the protection would otherwise serve these requests.
            covering = routing.RouteMatch(path=matches.covering_match(path))
            return routing.RouteRule(matches=[covering], status=_UNAVAILABLE)
        rule = self._rule(template, path)
        rule.matches.add(path=match)
        if not is_regex:
            rule.rewrite.ClearField("path")
        if path.path.startswith(matches.ACME_PREFIX):
            rule.redirect_to_https = False
            rule.ClearField("maintenance")
        return rule

    def _rule(self, template: routing.RouteRule, path: IngressPath) -> routing.RouteRule:
        rule = copy_of(template)
        if not rule.status and not rule.HasField("redirect"):
            self._add_backends(rule, path)
        if rule.HasField("affinity") and not rule.affinity.path:
            is_plain = not self._options.use_regex and matches.is_cookie_path(path.path)
            rule.affinity.path = (is_plain and path.path.rstrip("/")) or "/"
        return rule

    def _resolve(
        self, namespace: str, backend: IngressBackend, host: str
    ) -> routing.BackendReference:
        reference = resolve_backend(self._inputs, namespace, backend, self._options.protocol)
        is_tls = reference.protocol in (reference.HTTPS, reference.H2_TLS)
        if self._options.sends_server_name and is_tls:
            reference.server_name = first_request.example_host(host)
        return reference

    def _backend(self, path: IngressPath) -> routing.BackendReference | None:
        try:
            return self._resolve(self._namespace, path.backend, path.host)
        except IngressBackendError as error:
            effect = "so the canary is not used" if self._options.canary else FAILS_CLOSED
            self._report(error.reason, f"{error}, {effect}", path.host)
            return None

    def _add_backends(self, rule: routing.RouteRule, path: IngressPath) -> None:
        """Add the path's backend to its rule, and that of the path's canary."""
        if (reference := self._backend(path)) is None:
            rule.status = _UNAVAILABLE
            return
        if reference.protocol in (reference.H2C, reference.H2_TLS):
            rule.streams_requests = True
        primary = rule.backends.add(reference=reference, weight=1)
        claim = path.claim(ClaimType.CANARY)
        if (canary := self._inputs.winner(claim)) is None:
            return
        ingress = self._inputs.ingress_of(canary)
        options = parse_options(ingress)
        if options.canary is None or options.fails_closed:
            return
        backend = claims.claimed_path(ingress, claim).backend
        try:
            reference = self._resolve(canary.namespace, backend, path.host)
        except IngressBackendError:
            return  # the canary's own translation reports it
        primary.weight = options.canary.weight_total - options.canary.weight
        rule.backends.add(reference=reference, weight=options.canary.weight)
        rule.overrides.extend(options.canary.overrides)

    def _check_conflict(self, path: IngressPath) -> None:
        winner = self._inputs.winner(path.claim(ClaimType.PATH))
        if winner is not None and winner.created != self._created:
            rival = winner.namespace, winner.name
            message = f'{_describe(path)} is served by the older Ingress "{"/".join(rival)}"'
            self._report(IngressReason.PATH_CONFLICT, message, path.host, rival)

    def _check_canary(self, paths: list[IngressPath]) -> None:
        for path in paths:
            self._backend(path)
            winner = self._inputs.winner(path.claim(ClaimType.CANARY))
            if self._inputs.winner(path.claim(ClaimType.PATH)) is None:
                cause = "is in no other Ingress with the same pathType"
            elif winner is not None and winner.created != self._created:
                cause = f'already has the canary "{winner.namespace}/{winner.name}"'
            else:
                continue
            message = f"{_describe(path)} {cause}, so this canary is not used"
            rival = (winner.namespace, winner.name) if winner else None
            self._report(IngressReason.UNUSED_CANARY, message, path.host, rival)

    def _app_root_rule(self, template: routing.RouteRule) -> routing.RouteRule:
        rule = routing.RouteRule(
            allowed_sources=template.allowed_sources,
            denied_sources=template.denied_sources,
            redirect_to_https=template.redirect_to_https,
        )
        rule.matches.add(
            path=routing.ValueMatch(type=routing.ValueMatch.EXACT, value="/"),
            precedence=matches.precedence(MatchRank.APP_ROOT, self._created),
        )
        rule.redirect.status, rule.redirect.path.full_path = _FOUND, self._options.app_root
        return rule

    def _add_www_redirect(self, alias: str, host: str) -> None:
        rule = routing.RouteRule(matches=[matches.match_all(MatchRank.WWW_REDIRECT, self._created)])
        rule.redirect.status, rule.redirect.hostname = _PERMANENT_REDIRECT, host
        self._add_route(alias, [rule])

    def _add_tls(self, paths_by_host: dict[str, list[IngressPath]], refused: list[str]) -> None:
        passed_through = set()
        if self._options.passthrough:
            passed_through = {
                host for host, paths in paths_by_host.items() if self._pass_through(host, paths)
            }
        for host, name in claims.tls_secrets(self._ingress, self._options).items():
            if not name or host in refused or host in passed_through:
                continue
            try:
                if (secret := self._inputs.get("secrets", self._namespace, name)) is None:
                    raise certificates.UnusableSecretError("does not exist")
                certificate = certificates.serving_certificate(secret)
            except certificates.UnusableSecretError as error:
                message = f'The Secret "{name}" {error}, so HTTPS uses a fallback certificate'
                self._report(IngressReason.INVALID_CERTIFICATE, message, host)
            else:
                tls_host = self._new_tls_host(host)
                tls_host.certificates.append(certificate)
                with contextlib.suppress(authentication.IngressAuthError):  # The rules fail closed.
                    if required := client_certificates.of_host(self._inputs, host):
                        tls_host.client_validation.CopyFrom(required.validation)

    def _pass_through(self, host: str, paths: list[IngressPath]) -> bool:
        """Send a host's TLS connections to the backend of its shortest path, if that is allowed."""
        if not host or host.startswith("*"):  # it would get other namespaces' connections
            message = "The annotation ssl-passthrough needs an exact host, so it is ignored"
            self._report(IngressReason.INVALID_ANNOTATION, message, host)
            return False
        if (
            self._options.fails_closed
            or not paths
            or self._inputs.winner(IngressClaim(ClaimType.CLIENT_CA, host))
        ):
            return False
        tls_host = self._new_tls_host(host)
        path = min(paths, key=lambda path: len(path.path) or 1)
        if (reference := self._backend(path)) is not None:
            reference.protocol, reference.server_name = routing.BackendReference.TCP, ""
            tls_host.backends.add(reference=reference, weight=1)
        return True

    def _new_tls_host(self, host: str) -> routing.TlsHost:
        tls_host = self._new_item("tls", host).tls_host
        tls_host.frontend, tls_host.hostname = frontends.frontend_key(frontends.HTTPS_PORT), host
        tls_host.precedence = matches.precedence(MatchRank.PATH, self._created)
        tls_host.owner.CopyFrom(self._owner)
        return tls_host


def _describe(path: IngressPath) -> str:
    subject = f"The path {path.path[:200]!r}" if path.path else "The default backend"
    return f'{subject} of "{path.host}"' if path.host else subject


def is_served(view: ClusterView, ingress: Ingress) -> bool:
    """Return whether an Ingress belongs to one of the gateway's classes."""
    return stored_classes(view).serves(ingress)


def ingress_problems(view: ClusterView, entry: CacheEntry) -> list[IngressProblem]:
    """Return an Ingress's problems from the most serious one. Another controller's has none."""
    if not is_served(view, entry.message):
        return []
    return translate(IngressInputs(view, stored_claimants(view)), entry).problems


def may_use_host(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a namespace owns a host, or its owner shares it, or no Ingress claims it."""
    return IngressInputs(view, stored_claimants(view)).may_use(namespace, host)
