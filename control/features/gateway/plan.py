"""Lists the hosts and paths that a change would make the gateway serve differently.

`holdfast plan` calls it with the simulated cluster before and after the change. The gateway's
controllers do not run there: their translation is applied to the objects directly, so the result
does not depend on Services, addresses or statuses that the controllers would write.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.api.features.gateway.routing.keys import backend_references
from holdfast.api.objects import network_policy, template_namespaces
from holdfast.api.rpc.v1.gateways_pb2 import ClientValidation, RouteRule, RoutingItem
from holdfast.control.cache import CacheEventType, CacheUpdate
from holdfast.control.controllers.custom_status import CustomCondition
from holdfast.control.features.gateway.certificates import issuers, requesters
from holdfast.control.features.gateway.certificates.status import certificate_statuses
from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    KIND_NAMES,
    PORT_ROUTES,
    ROUTES,
    Tree,
    object_key,
    seniority,
    spec_of,
)
from holdfast.control.features.gateway.controllers.gateway_api.policy_status import (
    policy_conditions,
)
from holdfast.control.features.gateway.controllers.gateway_api.routes import translate_route
from holdfast.control.features.gateway.controllers.gateway_api.state import GatewayApiState
from holdfast.control.features.gateway.controllers.ingress import frontends
from holdfast.control.features.gateway.controllers.ingress.index import IngressIndex
from holdfast.control.features.gateway.controllers.ingress.inputs import IngressInputs
from holdfast.control.features.gateway.controllers.ingress.translation import translate
from holdfast.control.features.gateway.health import entrances, ingresses, wording
from holdfast.control.features.gateway.health.requests import item_owner
from holdfast.control.features.gateway.ingress_claims import stored_classes
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.simulation.hooks import PlanHooks, SimulatedChange
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import Slices, collect
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.gateway.controllers.gateway_api.merging import MergedGateway

SENTENCES_MAX = 40
"""The most changes that a plan lists, and also the most problems."""
_INPUTS = frozenset(
    (
        *KIND_NAMES,
        CRD_RESOURCE,
        INGRESSES,
        INGRESS_CLASSES,
        network_policy.RESOURCE,
        "configmaps",
        "namespaces",
        "secrets",
        "services",
    )
)
"""The resources whose writes can change the routes, or the gateway's access to their backends."""


class _Place(NamedTuple):
    """Where requests arrive, and which of them are meant."""

    requests: str
    """A host and a match, as they are shown."""
    entrance: str
    """The Gateway and its port as they are shown, or "" for Ingresses."""


class _ServingRule(NamedTuple):
    precedence: tuple[bool, str]
    """Of the rules for one place, the one with the lowest value serves it."""
    owner: Key
    rule: RouteRule


@dataclass(slots=True)
class ServedRoutes:
    """What the gateway serves and refuses in one state of the cluster."""

    rules: dict[_Place, _ServingRule] = field(default_factory=dict)
    problems: dict[tuple[Key, IngressProblem | str], None] = field(default_factory=dict)
    backends: set[tuple[str, str, int]] = field(default_factory=set)
    """The namespace, Service and port of each backend."""
    requires_certificates: dict[tuple[Key, int], bool] = field(default_factory=dict)
    """Whether clients need one, for each Gateway and HTTPS port."""


async def served_routes(view: ClusterView, written_resources: Collection[str]) -> ServedRoutes:
    """Translate all objects, or none if writes of these resources cannot affect the gateway."""
    routes, slices = ServedRoutes(), Slices()
    if not _INPUTS.isdisjoint(written_resources):
        await collect(_add_ingresses(view, routes), slices)
        await collect(_add_gateway_api(view, routes), slices)
    return routes


def describe_changes(
    context: DiagnosisContext,
    before: ServedRoutes,
    after: ServedRoutes,
    written: Iterable[tuple[str, str, str]],
) -> list[str]:
    """Return sentences about the differences, and about the problems of the written objects."""
    differences = []
    for place in sorted(before.rules.keys() | after.rules.keys()):
        old, new = before.rules.get(place), after.rules.get(place)
        if old == new:
            continue
        old_target, new_target = _target(context, old), _target(context, new)
        subject = place.requests + (f" on {place.entrance}" if place.entrance else "")
        if old_target == new_target:
            continue
        if not new_target:
            differences.append(f"{subject} would no longer go to {old_target}")
        else:
            instead = f" instead of {old_target}" if old_target else ""
            differences.append(f"{subject} would go to {new_target}{instead}")
    for (key, port), is_required in after.requires_certificates.items():
        was_required = before.requires_certificates.get((key, port), False)
        if is_required != was_required and context.may_read(*key):
            verb = "require" if is_required else "no longer require"
            differences.append(f"{_entrance(key, port)} would {verb} client certificates")
    written_keys = {Key(*key) for key in written}
    problems = [
        (key, problem)
        for key, problem in after.problems
        if (key in written_keys or (key, problem) not in before.problems) and context.may_read(*key)
    ]
    sentences = differences[:SENTENCES_MAX]
    for key, problem in problems[:SENTENCES_MAX]:
        text = problem if isinstance(problem, str) else ingresses.visible_message(context, problem)
        sentences.append(f"{wording.object_name(key)} would have a problem: {text}")
    if omitted := len(differences) + len(problems) - len(sentences):
        sentences.append(f"and {format_count(omitted, 'other change')}")
    return [*dict.fromkeys(sentences)]


def _target(context: DiagnosisContext, serving: _ServingRule | None) -> str:
    """Return what answers for a rule, or "" if there is none that the caller may read."""
    if serving is None or not context.may_read(*serving.owner):
        return ""
    target = wording.describe_target(context, serving.owner, serving.rule)
    name, rule = partial(wording.backend_name, context, serving.owner), serving.rule
    details = [
        f"TLS to {name(backend.reference)} as {backend.reference.tls.hostname}"
        for backend in rule.backends
        if backend.reference.HasField("tls")
    ]
    details += [
        f"{100 * item.fraction:.3g}% mirrored to {name(item.backend)}" for item in rule.mirrors
    ]
    suffix = f" with {' and '.join(details)}" if details else ""
    return f"{target} of {wording.object_name(serving.owner)}{suffix}"


def _add_ingresses(view: ClusterView, routes: ServedRoutes) -> Iterator[None]:
    classes, index = stored_classes(view), IngressIndex()
    entries = [
        entry
        for entry in view.list(INGRESSES)
        if classes.serves(entry.message) and not template_namespaces.is_template(view, *entry.key)
    ]
    for entry in entries:
        options = parse_options(entry.message)
        claimant = claims.Claimant(entry.created, *entry.key[1:], options.shared_with)
        index.put(claimant, claims.claims_of(entry.message, options))
        yield
    # Both ports have the same routes, so one of them stands for both.
    listeners = {frontends.listener_key(frontends.HTTP_PORT): ""}
    for entry in entries:
        items, problems = translate(IngressInputs(view, index.claimants), entry)
        _add_items(items, listeners, routes)
        for problem in problems:
            if problem.reason is not IngressReason.UNSUPPORTED_ANNOTATION:  # a warning names it
                routes.problems[entry.key, problem] = None
        yield


def _add_gateway_api(view: ClusterView, routes: ServedRoutes) -> Iterator[None]:
    state = GatewayApiState()
    for resource in KIND_NAMES:
        for entry in view.list(resource):
            if template_namespaces.is_template(view, *entry.key):
                continue
            update = CacheUpdate(CacheEventType.ADDED, None, entry, entry.revision)
            state.on_custom_object(view, update)
            yield
    listeners: dict[str, str] = {}
    for entry in view.list(gateway.GATEWAYS):
        yield
        recording = RecordingView(view)
        parent = state.parents.get(recording, object_key(entry))
        if parent is not None and (merged := state.merged(recording, parent)) is not None:
            listeners |= _add_gateway(entry.key, merged, routes)
    for entry in view.list(gateway.BACKEND_TLS_POLICIES):
        _add_conditions(entry.key, policy_conditions(RecordingView(view), state, entry), routes)
        yield
    yield from _add_routes(view, state, listeners, routes)


def _add_routes(
    view: ClusterView, state: GatewayApiState, listeners: dict[str, str], routes: ServedRoutes
) -> Iterator[None]:
    for resource in ROUTES:
        for entry in view.list(resource):
            if template_namespaces.is_template(view, *entry.key):
                continue
            route = translate_route(RecordingView(view), state, entry, spec_of(entry))
            _add_items(route.items, listeners, routes)
            for key in route.udp_backends.keys() & listeners.keys():
                rule = RouteRule(backends=route.udp_backends[key])
                serving = _ServingRule((False, seniority(entry)), entry.key, rule)
                _add_rule(_Place("UDP", listeners[key]), serving, routes)
            _add_conditions(entry.key, route.conditions, routes)
            yield


def _add_conditions(
    key: Key, by_parent: Iterable[tuple[Tree, list[CustomCondition]]], routes: ServedRoutes
) -> None:
    for _, conditions in by_parent:
        for condition in conditions:
            if condition.holds == (condition.type == "PartiallyInvalid"):
                routes.problems[key, condition.message] = None


def _add_gateway(gateway_key: Key, merged: MergedGateway, routes: ServedRoutes) -> dict[str, str]:
    """Add a Gateway's problems, and return the entrance of each listener that serves, by key."""
    if error := merged.rejection or merged.client_certificate_error:
        routes.problems[gateway_key, error.message] = None
    entrances_by_key = {}
    for key, members in merged.listeners.items():
        for listener in members:
            if error := listener.rejection or listener.certificate_error:
                text = f'its listener "{listener.spec.name}": {error.message}'
                routes.problems[Key(key.resource, key.namespace, key.name), text] = None
            if merged.rejection is not None or not listener.is_valid:
                continue
            port, validation = listener.spec.port, listener.client_validation
            entrances_by_key[listener.key] = _entrance(gateway_key, port)
            if listener.spec.protocol == "HTTPS":
                is_required = (
                    validation is not None and validation.mode == ClientValidation.REQUIRED
                )
                routes.requires_certificates[gateway_key, port] = is_required
    return entrances_by_key


def _entrance(key: Key, port: int | str) -> str:
    return f"port {port} of {wording.object_name(key)}"


def _add_items(
    items: Iterable[RoutingItem], listeners: dict[str, str], routes: ServedRoutes
) -> None:
    """Add the rules of routes and TLS hosts. `listeners` has the entrance of each that serves."""
    for item in items:
        routes.backends.update((b.namespace, b.service, b.port) for b in backend_references(item))
        for place, precedence, rule in _places(item, listeners):
            serving = _ServingRule((item.route.fallback, precedence), item_owner(item), rule)
            _add_rule(place, serving, routes)


def _add_rule(place: _Place, serving: _ServingRule, routes: ServedRoutes) -> None:
    rival = routes.rules.get(place, serving)
    winner, loser = sorted((rival, serving), key=lambda item: item.precedence)
    routes.rules[place] = winner
    if loser.owner != winner.owner and loser.owner.resource in PORT_ROUTES:
        routes.problems[loser.owner, f"An older route gets the traffic of {place.entrance}"] = None


def _places(
    item: RoutingItem, listeners: dict[str, str]
) -> Iterator[tuple[_Place, str, RouteRule]]:
    if (tls_host := item.tls_host).backends:
        key = entrances.entrance_of(tls_host.frontend).gateway
        entrance = _entrance(key, tls_host.frontend.rpartition("/")[2]) if key else ""
        is_tcp = tls_host.owner.kind == "TCPRoute"
        place = _Place("TCP" if is_tcp else f"{tls_host.hostname or '*'} (TLS)", entrance)
        yield place, tls_host.precedence, RouteRule(backends=tls_host.backends)
    for attachment in item.route.attachments:
        if attachment.listener not in listeners:
            continue
        for hostname in attachment.hostnames:
            for rule in item.route.rules:
                if rule.status == wording.NOT_FOUND:
                    continue
                for match in rule.matches:
                    requests = (hostname or "*") + wording.describe_match(match)
                    yield _Place(requests, listeners[attachment.listener]), match.precedence, rule


def _add_certificate_problems(change: SimulatedChange, routes: ServedRoutes) -> Iterator[None]:
    """Add what would keep the written objects from getting their automatic certificates."""
    view = change.context.cluster
    for key in map(Key._make, change.written):
        if key == ("configmaps", gateway.SETTINGS_NAMESPACE, issuers.SETTINGS_NAME):
            change.reply.remarks.extend(issuers.settings_errors(view)[:SENTENCES_MAX])
        entry = view.get(*key) if key.resource in requesters.RESOURCES else None
        if entry is not None and not template_namespaces.is_template(view, *key):
            for status in certificate_statuses(view, entry, change.context.now):
                routes.problems.update({(key, item.message): None for item in status.problems})
            yield


def register(hooks: PlanHooks) -> None:
    """Compare the routes before and after the change."""
    hooks.comparisons.append(_compare)


@asynccontextmanager
async def _compare(change: SimulatedChange) -> AsyncIterator[None]:
    before = await served_routes(change.context.cluster, change.resources)
    yield
    after = await served_routes(change.context.cluster, change.resources)
    await collect(_add_certificate_problems(change, after), Slices())
    change.routed_ports = after.backends
    sentences = describe_changes(change.context, before, after, change.written)
    change.reply.route_changes.extend(sentences)
