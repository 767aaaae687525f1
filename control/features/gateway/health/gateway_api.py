"""Diagnoses Gateways, routes and policies, from the statuses that their controllers have written.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import protections
from holdfast.api.features.gateway.ingress.annotations import parse_route_options
from holdfast.api.values import times
from holdfast.control.features.gateway.controllers import certificates
from holdfast.control.features.gateway.controllers.gateway_api.backend_tls import policy_targets
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    PORT_ROUTES,
    ROUTES,
    Tree,
    backend_services,
    parent_key,
    spec_of,
)
from holdfast.control.features.gateway.health import (
    entrances,
    maintenance,
    policies,
    port_routes,
    probed_gateways,
)
from holdfast.control.features.gateway.health.wording import object_name
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import (
    DiagnosisContext,
    detail_suffix,
    format_names,
)
from holdfast.control.planning.diagnosis.result import Diagnosis, reason_code
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank
from holdfast.control.store.commands import Key
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from holdfast.control.cache import CacheEntry

_BAD_STATUS = {
    "Accepted": "False",
    "ResolvedRefs": "False",
    "Programmed": "False",
    "PartiallyInvalid": "True",
}
_CA_HINT = "name a ConfigMap or Secret that has PEM certificates under the key ca.crt"
_HINTS = {
    "NotAllowedByListeners": "allow the route's kind and namespace in the listener's allowedRoutes",
    "NoMatchingListenerHostname": "give the route a hostname that the listener's hostname covers",
    "NoMatchingParent": "correct the sectionName or port in the route's parentRefs",
    "RefNotPermitted": "create a ReferenceGrant in the namespace that the reference leads to",
    "BackendNotFound": "create the Service or its port, or correct the backendRef",
    "InvalidCertificateRef": entrances.EMPTY_SECRET_HINT,
    "InvalidClientCertificateRef": "name a TLS Secret in the Gateway's spec.tls.backend",
    "InvalidCACertificateRef": _CA_HINT,
    "InvalidCACertificateKind": _CA_HINT,
    "NoValidCACertificate": _CA_HINT,
    "InvalidBackendTLSPolicy": "correct that BackendTLSPolicy",
    "Conflicted": "delete one of the policies, or give them different sectionNames",
    "TargetNotFound": "correct the name or the sectionName in the policy's targetRefs",
}
_SPEC_CONDITIONS = ("Accepted", "ResolvedRefs")
"""The conditions that say what is wrong in a spec. `Programmed` repeats them, or the Service's."""
_PARENT_CONDITIONS = ("Accepted", "Programmed")


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    for resource in ROUTES:
        rules.add(resource, diagnose_route, rank=ProblemRank.TRAFFIC, condition=None)
        rules.routes[resource] = _targets
    rules.add(
        gateway.BACKEND_TLS_POLICIES, _diagnose_tls_policy, rank=ProblemRank.TRAFFIC, condition=None
    )
    rules.add(gateway.GATEWAYS, diagnose_gateway, rank=ProblemRank.TRAFFIC, condition=None)
    rules.add(
        gateway.LISTENER_SETS, _diagnose_listener_set, rank=ProblemRank.TRAFFIC, condition=None
    )


def diagnose_gateway(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Check a Gateway's class, listeners, address and certificates."""
    content, is_ours = content_of(entry.message), _is_ours(context, entry)
    diagnosis = Diagnosis() if is_ours else generic.diagnose(context, entry, pods)
    if is_ours or diagnosis.problems:
        check_parent(context, entry, diagnosis)
    status = content.get("status", {})
    _require(context, entry, status, _PARENT_CONDITIONS, diagnosis)
    created_at = entry.message.metadata.creationTimestamp.seconds
    diagnosis.update(
        "InvalidCertificateRef",
        "NoValidCACertificate",
        "RefNotPermitted",
        state=context.lasting_after(created_at, entrances.ISSUANCE_S),
        label=entrances.BAD_CERTIFICATE,
        topic=entrances.CERTIFICATE_TOPIC,
        blocks=False,
    )
    if not is_ours:
        return diagnosis
    if (
        generic.conditions_of(status).get("ResolvedRefs", {}).get("reason")
        != "ListenersNotResolved"
    ):
        _add_conditions(status, ("ResolvedRefs",), "it", diagnosis)
    entrance = entrances.GatewayEntrance(entry.key)
    listeners = content["spec"].get("listeners", ())
    tcp_ports = [listener["port"] for listener in listeners if listener["protocol"] != "UDP"]
    diagnosis.progress = diagnosis.progress or (
        entrances.progress_of(context, entry, entrance)
        if tcp_ports
        else entrances.proxies_progress(context, entrance)
    )
    if not diagnosis.problems and context.is_survey:
        entrances.check_outage(context, entrance, diagnosis)
    if not diagnosis.problems and not context.is_brief:
        entrances.check_entrance(context, entrance, tcp_ports, diagnosis)
        diagnosis.include(probed_gateways.diagnose(context, entrance, tcp_ports).failures)
    if not diagnosis.problems:
        _add_conditions(status, ("Programmed",), "it", diagnosis)
    check_certificates(context, entry, diagnosis)
    entrances.check_issuance(context, entry, diagnosis)
    addresses = format_names(address["value"] for address in status.get("addresses", ()))
    routes = sum(listener.get("attachedRoutes", 0) for listener in status.get("listeners", ()))
    diagnosis.summary = (
        f"it is served at {addresses}, with {format_count(routes, 'attached route')}"
    )
    generic.add_warnings(context, entry, diagnosis)
    return diagnosis


def diagnose_route(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Check a route: its parents, its status and its backends."""
    diagnosis = Diagnosis()
    if context.is_brief:
        add_route_conditions(entry, diagnosis, ("Accepted",))
    else:
        check_attachment(context, entry, diagnosis)
    add_route_conditions(entry, diagnosis, ("ResolvedRefs", "PartiallyInvalid"))
    _require_parents(context, entry, diagnosis)
    if entry.key.resource in PORT_ROUTES:
        for key in dict(_parents(entry)):
            if (parent := context.cluster.get(*key)) is not None and _is_ours(context, parent):
                port_routes.check_precedence(context, entry, parent, diagnosis)
    _check_annotations(context, entry, diagnosis)
    if context.is_brief:
        return diagnosis
    is_served, parents = False, [key for key, _ in _parents(entry)]
    for key in dict.fromkeys(parents):
        parent = context.cluster.get(*key)
        is_served |= parent is not None and _is_ours(context, parent)
        if parent is not None and context.may_read(*key) and not diagnosis.problems:
            own = Diagnosis()
            _add_conditions(
                content_of(parent.message).get("status", {}), ("Programmed",), "it", own
            )
            merge_diagnosis(own, object_name(key), diagnosis)
    backends = [*backends_of(entry)]
    if is_served and entry.key.resource == gateway.UDP_ROUTES:
        policies.check_udp_backends(context, backends, diagnosis)
    elif is_served:
        policies.check_backends(context, backends, diagnosis)
    else:
        services = (context.get("services", namespace, name) for namespace, name, _ in backends)
        diagnosis.related += filter(None, services)
    diagnosis.summary = (
        f"it is accepted by {format_names(map(object_name, dict.fromkeys(parents)))}"
    )
    if not parents:
        diagnosis.note(
            "NoParent", "its parentRefs name no Gateway, so the gateway does not serve it"
        )
    generic.add_warnings(context, entry, diagnosis)
    return diagnosis


def _check_annotations(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    if entry.key.resource != gateway.HTTP_ROUTES:
        return
    own = Diagnosis()
    maintenance.check(context, entry, own)
    for problem in parse_route_options(entry.message.metadata.annotations).problems:
        own.note(problem.reason, problem.message)
    if names := protections.unenforceable_on_route(entry.message.metadata.annotations):
        own.report(
            "ServedUnprotected",
            f"it is served without the protection of {format_names(names)}",
            "replace it by an Ingress with ingress-nginx's annotations or, if everybody may reach "
            f"it, name these in the annotation {protections.IGNORE_ANNOTATION}",
            blocks=False,
            topic="access",
        )
    parents = (context.cluster.get(*key) for key, _ in _parents(entry))
    if own.problems and any(parent and _is_ours(context, parent) for parent in parents):
        diagnosis.include(own)


def _diagnose_tls_policy(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    diagnosis, ancestors = Diagnosis(), generic.status_of(entry).get("ancestors", ())
    for ancestor in ancestors:
        _add_conditions(ancestor, _SPEC_CONDITIONS, "it", diagnosis)
        _require(context, entry, ancestor, ("Accepted",), diagnosis)
    if not ancestors:
        services = format_names(f"service/{name}" for name, _ in policy_targets(entry))
        diagnosis.note(
            "NotUsed",
            f"it has no effect, because no route of a Gateway leads to {services or 'its targets'}",
            "correct its targetRefs, or create a route; Ingresses do not use this policy",
        )
    keys = (parent_key(ancestor["ancestorRef"], entry.key.namespace) for ancestor in ancestors)
    names = (object_name(Key(key.resource, key.namespace, key.name)) for key in keys if key)
    diagnosis.summary = f"it is accepted by {format_names(names) or 'its controller'}"
    return diagnosis


def _diagnose_listener_set(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    diagnosis = generic.diagnose(context, entry)
    _require(context, entry, generic.status_of(entry), _PARENT_CONDITIONS, diagnosis)
    if parent := parent_key(spec_of(entry)["parentRef"], entry.key.namespace):
        diagnosis.update(origins=(Key(parent.resource, parent.namespace, parent.name),))
    return diagnosis


def _require_parents(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Keep a route from being ready until each of its parents has accepted and programmed it."""
    content = content_of(entry.message)
    parents = content.get("status", {}).get("parents") or []
    for parent in parents:
        _require(context, entry, parent, _SPEC_CONDITIONS, diagnosis)
        if diagnosis.progress:
            return
    if len(parents) < len(content.get("spec", {}).get("parentRefs") or []):
        diagnosis.progress = "not all of its parents have accepted it yet"
    elif entry.key.resource == gateway.UDP_ROUTES:
        for key, _ in _parents(entry):
            if found := _gateway_of(context, context.cluster.get(*key)):
                progress = entrances.proxies_progress(context, entrances.GatewayEntrance(found.key))
                diagnosis.progress = diagnosis.progress or progress
    elif any(parent.get("controllerName") == gateway.CONTROLLER_NAME for parent in parents):
        diagnosis.progress = entrances.progress_of(context, entry)


def _require(
    context: DiagnosisContext,
    entry: CacheEntry,
    status: Tree,
    types: Sequence[str],
    diagnosis: Diagnosis,
) -> None:
    """Let the first of these conditions that is not True decide the state of its problem."""
    conditions, meta = generic.conditions_of(status), entry.message.metadata
    for name in types:
        condition = conditions.get(name, {"observedGeneration": None})
        if condition.get("observedGeneration", meta.generation) != meta.generation:
            diagnosis.await_controller()
            return
        if condition.get("status") == "True":
            continue
        diagnosis.progress = generic.describe(condition)
        if name in _SPEC_CONDITIONS and condition.get("status") == "False":
            diagnosis.update(
                reason_code(condition["reason"], name),
                state=context.failed_after(meta.creationTimestamp.seconds),
                since=times.parse_time(condition["lastTransitionTime"])[0],
                label=entrances.NOT_SERVED,
                detail=diagnosis.progress,
            )
        return


def _targets(route: CacheEntry) -> tuple[set[str], list[str]]:
    names = {name for namespace, name, _ in backends_of(route) if namespace == route.key.namespace}
    return names, [*spec_of(route).get("hostnames", ())]


def check_attachment(
    context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis, port: int | None = None
) -> None:
    """Report what keeps a route from its parents' listeners.

    With a `port`, the question is about the built-in gateway on that port, so a parent that another
    controller serves is reported too.
    """
    statuses = content_of(entry.message).get("status", {}).get("parents", ())
    for key, reference in _parents(entry):
        own, parent = Diagnosis(), context.get(*key)
        has_status = any(status["parentRef"] == reference for status in statuses)
        if context.is_missing(*key):
            own.note(
                "ParentNotFound",
                "it does not exist",
                "create it, or correct the route's parentRefs",
            )
        elif parent is not None and (port or not has_status or _is_ours(context, parent)):
            check_parent(context, parent, own, port, reference.get("sectionName"))
        if not has_status and not own.problems:
            own.note("NotAccepted", "no controller has accepted the route for it")
        merge_diagnosis(own, object_name(key), diagnosis)
    add_route_conditions(entry, diagnosis, ("Accepted",))


def add_route_conditions(entry: CacheEntry, diagnosis: Diagnosis, types: Collection[str]) -> None:
    """Report a route's conditions of these types that show a problem, for all its parents."""
    for status in content_of(entry.message).get("status", {}).get("parents", ()):
        _add_conditions(status, types, "it", diagnosis)


def check_parent(
    context: DiagnosisContext,
    entry: CacheEntry,
    diagnosis: Diagnosis,
    port: int | None = None,
    section: str | None = None,
) -> None:
    """Report the problems in the spec of a Gateway or ListenerSet, for some listeners or all."""
    content = content_of(entry.message)
    spec, status = content["spec"], content.get("status", {})
    if entry.key.resource == gateway.GATEWAYS and not _is_ours(context, entry):
        name = spec["gatewayClassName"]
        cause = "is not one of the gateway's"
        if context.is_missing(gateway.GATEWAY_CLASSES, "", name):
            cause = "does not exist"
        elif gateway_class := context.get(gateway.GATEWAY_CLASSES, "", name):
            cause = f"belongs to {spec_of(gateway_class)['controllerName']}"
        diagnosis.note(
            "OtherClass",
            f'the built-in gateway does not serve it: its class "{name}" {cause}',
            f"to use the built-in gateway, set gatewayClassName to {gateway.CLASS_NAME}",
        )
        return
    _add_conditions(status, ("Accepted",), "it", diagnosis)
    hostnames = {
        listener["name"]: listener.get("hostname", "")
        for listener in spec.get("listeners", ())
        if port in (None, listener["port"]) and section in (None, listener["name"])
    }
    for listener in status.get("listeners", ()):
        if listener["name"] in hostnames:
            subject = f'its listener "{listener["name"]}"'
            _add_conditions(listener, _SPEC_CONDITIONS, subject, diagnosis)
            reasons = {condition["reason"] for condition in listener.get("conditions", ())}
            if entry.key.resource == gateway.GATEWAYS and "InvalidCertificateRef" in reasons:
                entrances.check_issuance(context, entry, diagnosis, hostnames[listener["name"]])


def merge_diagnosis(source: Diagnosis, subject: str, target: Diagnosis) -> None:
    """Add another object's problems, each after that object's name, and its hints."""
    problems = (problem.about(subject) for problem in source.problems)
    target.problems += [problem for problem in problems if problem.cause not in target.causes]
    for hint in source.hints:
        target.suggest(*hint)


def _gateway_of(context: DiagnosisContext, parent: CacheEntry | None) -> CacheEntry | None:
    """Return a Gateway itself, or the Gateway of a ListenerSet."""
    if parent is None or parent.key.resource != gateway.LISTENER_SETS:
        return parent
    key = parent_key(spec_of(parent)["parentRef"], parent.key.namespace)
    return context.cluster.get(gateway.GATEWAYS, key.namespace, key.name) if key else None


def _is_ours(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether the built-in gateway serves a Gateway, or the Gateway of a ListenerSet."""
    found = _gateway_of(context, entry)
    name = spec_of(found).get("gatewayClassName", "") if found else ""
    gateway_class = context.cluster.get(gateway.GATEWAY_CLASSES, "", name)
    controller = spec_of(gateway_class).get("controllerName") if gateway_class else None
    return controller == gateway.CONTROLLER_NAME


def _parents(route: CacheEntry) -> Iterator[tuple[Key, Tree]]:
    for reference in spec_of(route).get("parentRefs", ()):
        if key := parent_key(reference, route.key.namespace):
            yield Key(key.resource, key.namespace, key.name), reference


def backends_of(route: CacheEntry) -> Iterator[tuple[str, str, int]]:
    """Yield the namespace, name and port of each Service that a route leads to."""
    return backend_services(spec_of(route), route.key.namespace)


def tls_policies_of(context: DiagnosisContext, service: Key) -> list[str]:
    """Return the names of the readable BackendTLSPolicies that target a Service."""
    return [
        object_name(entry.key)
        for entry in context.list(gateway.BACKEND_TLS_POLICIES, service.namespace)
        if any(name == service.name for name, _ in policy_targets(entry))
    ]


def _add_conditions(
    status: Tree, types: Collection[str], subject: str, diagnosis: Diagnosis
) -> None:
    for condition in status.get("conditions", ()):
        name, reason = condition["type"], condition["reason"]
        if name in types and condition["status"] == _BAD_STATUS[name]:
            message = detail_suffix(condition["message"][: generic.TEXT_MAX])
            problem = f"{subject} has {name}={condition['status']} ({reason}){message}"
            if problem not in diagnosis.causes:
                diagnosis.note(reason_code(reason, name), problem, _HINTS.get(reason, ""))


def check_certificates(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report the certificates of a served Gateway that are expired or are for other hosts."""
    if _is_ours(context, entry):
        for listener in spec_of(entry).get("listeners", ()):
            _check_certificates(context, entry.key.namespace, listener, diagnosis)


def _check_certificates(
    context: DiagnosisContext, namespace: str, listener: Tree, diagnosis: Diagnosis
) -> None:
    usable, own = [], Diagnosis()
    for reference in listener.get("tls", {}).get("certificateRefs", ()):
        secret_namespace = reference.get("namespace") or namespace
        # Every client receives the certificate, unless it needs a ReferenceGrant that is missing.
        view = context.cluster if secret_namespace == namespace else context
        secret = view.get("secrets", secret_namespace, reference["name"])
        if secret is None:
            return  # it is missing, which the status says, or it might be the right one
        with contextlib.suppress(certificates.UnusableSecretError):
            usable.append(certificates.serving_certificate(secret.message))
            entrances.check_renewal(secret, context.now, own)
    if usable:
        hostname = listener.get("hostname", "")
        host = "" if hostname.startswith("*") else hostname
        entrances.check_certificates(usable, host, context.now, own)
        merge_diagnosis(own, f'its listener "{listener["name"]}"', diagnosis)
