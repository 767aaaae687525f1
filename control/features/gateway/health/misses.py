"""Finds the objects that name a request's host, and explains why none of their routes answers it.

A route that the caller may not read counts as absent, so the answer does not show that it exists.

Each Gateway has its own address, so several teams can accept the same host. It is taken to belong
to the namespaces whose objects name it most exactly, even if those objects are not served. Among
those, the caller's namespace wins. Only objects that the caller may read count.
"""

from __future__ import annotations

from dataclasses import dataclass
from difflib import SequenceMatcher, get_close_matches
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.kinds.indexes import INGRESS_HOST
from holdfast.api.values import names
from holdfast.control.features.gateway.controllers.gateway_api import hostnames
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    HOSTNAME_ROUTES,
    spec_of,
)
from holdfast.control.features.gateway.controllers.ingress import translation
from holdfast.control.features.gateway.health import gateway_api, ingresses, wording
from holdfast.control.features.gateway.health.requests import (
    FrontendResult,
    ParsedUrl,
    hostname_rank,
    item_owner,
)
from holdfast.control.features.gateway.health.wording import NOT_FOUND
from holdfast.control.planning.diagnosis.context import NAMED_MAX, DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key


OBJECTS_MAX = 20
"""The most objects that name the host and are examined."""
COMPARED_MAX = 200
"""The most paths or hosts that are compared with the request's."""
COMPARED_CHARACTERS_MAX = 100
_UNROUTED = (IngressReason.HOST_REFUSED, IngressReason.INVALID_PATH, IngressReason.UNUSED_CANARY)
_OWN_RESPONSES = {
    0: "the connection is not served as HTTP, because no listener has a certificate for it",
    200: "the gateway answers this ACME challenge itself",
    400: "the gateway rejects this path with 400, because servers disagree on its meaning",
    421: "the gateway responds with 421, because the Host header and the server name select "
    "different listeners",
}


@dataclass(frozen=True, slots=True)
class HostOwners:
    """The objects to which a URL's host belongs."""

    context: DiagnosisContext
    keys: frozenset[Key] = frozenset()
    """Empty if no object names the host, or if the URL's address chooses the Gateway."""
    namespace: str = ""
    """The caller's namespace, or "" if it is unknown or does not matter."""

    def accepts(self, result: FrontendResult) -> bool:
        """Return whether the host may point at a frontend."""
        if not self.keys:
            return True
        if result.frontend.frontend.ingress and any(k.resource == INGRESSES for k in self.keys):
            return True  # All Ingresses have the same address.
        namespaces = {key.namespace for key in self.keys}
        return any(item_owner(item).namespace in namespaces for _, item in result.routes)

    def precedence(self, result: FrontendResult, item: RoutingItem) -> tuple[int, ...]:
        """Return a sort key that puts the likeliest answer first. The older object breaks a tie."""
        owner = item_owner(item)
        entry = self.context.get(*owner)
        return (
            not self.accepts(result),
            min((rank for rank, route in result.routes if route is item), default=0),
            owner.namespace != self.namespace,
            entry.created if entry else 0,
        )

    def is_guess(self, result: FrontendResult, item: RoutingItem) -> bool:
        """Return whether an answer is from another namespace's route that takes any host."""
        is_foreign = self.namespace not in ("", item_owner(item).namespace)
        return is_foreign and not self.keys and not result.frontend.frontend.ingress


async def find_owners(
    context: DiagnosisContext, url: ParsedUrl, results: Sequence[FrontendResult], namespace: str
) -> HostOwners:
    """Return the owners of a URL's host. `results` are those of all frontends."""
    if url.has_address:
        return HostOwners(context)
    ranked = [(rank, entry.key) for rank, entry in await naming_objects(context, url.host)]
    ranked += [  # A route can also get its hostname from its listener.
        (rank, item_owner(item))
        for result in results
        for rank, item in result.routes
        if rank < len(url.host) and context.may_read(*item_owner(item))
    ]
    scored = [((rank, key.namespace != namespace), key) for rank, key in ranked]
    best = min((score for score, _ in scored), default=None)
    return HostOwners(context, frozenset(key for score, key in scored if score == best), namespace)


async def naming_objects(context: DiagnosisContext, host: str) -> list[tuple[int, CacheEntry]]:
    """Return the readable Ingresses and routes that name a host, each after its hostname's rank."""
    slices = Slices()
    named = [
        (hostname_rank(name, host), entry)
        for name in filter(None, (host, claims.covering_wildcard(host)))
        for entry in context.by_index(INGRESSES, INGRESS_HOST, name)
    ]
    for resource in HOSTNAME_ROUTES:
        for entry in context.list(resource):
            await slices.pause()
            names = spec_of(entry).get("hostnames", ())
            if ranks := [hostname_rank(n, host) for n in names if hostnames.covers(n, host)]:
                named.append((min(ranks), entry))
    return named


async def unserved_objects(
    context: DiagnosisContext, url: ParsedUrl, *, is_routed: bool, namespace: str = ""
) -> Diagnosis:
    """Return the problems of the readable objects that name the host but do not get to serve it.

    The routes without hostnames of `namespace`, or of all namespaces for "", count only if the host
    is not routed, and no object names it.
    """
    diagnosis, slices = Diagnosis(), Slices()
    entries = [entry for _, entry in await naming_objects(context, url.host)]
    if not (entries or is_routed):
        for resource in HOSTNAME_ROUTES:
            for entry in context.list(resource, namespace):
                await slices.pause()
                if not spec_of(entry).get("hostnames"):
                    entries.append(entry)
    for entry in entries[:OBJECTS_MAX]:
        await slices.pause()
        own = Diagnosis()
        if entry.key.resource != INGRESSES:
            gateway_api.check_attachment(context, entry, own, url.port)
        elif translation.is_served(context.cluster, entry.message):
            ingresses.add_problems(context, entry, own, url.host, _UNROUTED)
        else:
            ingresses.check_class(context, entry, own)
        gateway_api.merge_diagnosis(own, wording.object_name(entry.key), diagnosis)
    return diagnosis


async def explain_miss(
    context: DiagnosisContext,
    table: Mapping[str, RoutingItem],
    url: ParsedUrl,
    reached: Sequence[FrontendResult],
    others: Sequence[FrontendResult],
    namespace: str = "",
) -> tuple[str, Diagnosis]:
    """Return the summary and the problems. `reached` are the frontends at the URL's port."""
    routed = [result for result in reached if _readable_routes(context, result)]
    routes = [item for result in routed for item in _readable_routes(context, result)]
    is_open = any(result.selection.listener for result in routed)
    diagnosis = await unserved_objects(context, url, is_routed=is_open, namespace=namespace)
    cause = "an object with this host is not served as it is written" if diagnosis.problems else ""
    statuses = [result.selection.status for result in routed if not result.answering]
    if routed and not any(result.selection.rule for result in routed) and NOT_FOUND not in statuses:
        cause = _OWN_RESPONSES[max(statuses, default=0)]
    elif routes:
        cause = cause or "no rule matches the request"
        diagnosis.problems += [
            HealthProblem("NearMiss", text) for text in _near_misses(routes, url)
        ]
        diagnosis.suggest("correct the request, or add a rule for it")
    elif elsewhere := [result for result in others if _readable_routes(context, result)]:
        cause = cause or f"no listener serves {url.host} with this scheme, address and port"
        origins = dict.fromkeys(_origin(result, url) for result in elsewhere)
        diagnosis.note(
            "ServedElsewhere",
            f"the host is served at {format_names(origins)}",
            "use that URL, or attach the route to a listener for this one",
        )
    elif not cause:
        cause = f"no Ingress or route has the host {url.host}"
        if similar := get_close_matches(url.host, _hosts(context, table), NAMED_MAX, cutoff=0.8):
            diagnosis.note("SimilarHosts", f"similar hosts are {format_names(similar)}")
        if names.ip(url.host.strip("[]")):  # that is, the host is a name
            command = f"holdfast expose deployment/NAME --host {url.host}"
            diagnosis.suggest("put a workload behind the host", command)
    if all(context.may("list", resource) for resource in (INGRESSES, *HOSTNAME_ROUTES)):
        return f"fails: {cause}", diagnosis
    return f"unknown: among the objects that you may read, {cause}", diagnosis


def _readable_routes(context: DiagnosisContext, result: FrontendResult) -> list[RoutingItem]:
    return [item for _, item in result.routes if context.may_read(*item_owner(item))]


def _origin(result: FrontendResult, url: ParsedUrl) -> str:
    frontend = result.frontend.frontend
    return f"{'https' if frontend.tls else 'http'}://{url.host}:{frontend.public_port}"


def _near_misses(routes: Sequence[RoutingItem], url: ParsedUrl) -> list[str]:
    """Return a sentence for each of the matches whose paths are most like the request's."""
    path = url.request.target.partition("?")[0][:COMPARED_CHARACTERS_MAX].lower()
    matches = [
        (item, match)
        for item in routes[:COMPARED_MAX]
        for rule in item.route.rules
        if rule.status != NOT_FOUND
        for match in rule.matches
    ]
    likeness = {}
    for item, match in matches[:COMPARED_MAX]:
        value = match.path.value[:COMPARED_CHARACTERS_MAX].lower()
        owner = wording.object_name(item_owner(item))
        sentence = f"{owner} has {wording.describe_match(match)}"
        likeness[sentence] = path.startswith(value), SequenceMatcher(None, path, value).ratio()
    return sorted(likeness, key=likeness.__getitem__, reverse=True)[:NAMED_MAX]


def _hosts(context: DiagnosisContext, table: Mapping[str, RoutingItem]) -> list[str]:
    hosts = {
        hostname
        for item in table.values()
        if item.HasField("route") and context.may("list", *item_owner(item)[:2])
        for attachment in item.route.attachments
        for hostname in attachment.hostnames
    }
    return sorted(hosts)[:COMPARED_MAX]
