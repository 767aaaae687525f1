"""Diagnoses an Ingress with the translation that the gateway's controller uses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import claims, protections
from holdfast.api.features.gateway.ingress.annotations import SHARE_ANNOTATION, parse_options
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES, class_name
from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.control.features.gateway.controllers import certificates
from holdfast.control.features.gateway.controllers.ingress import frontends, translation
from holdfast.control.features.gateway.health import (
    disconnected,
    entrances,
    maintenance,
    policies,
    probed_gateways,
)
from holdfast.control.features.gateway.ingress_claims import (
    stored_claimants,
    stored_classes,
)
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.control.cache import CacheEntry

PROBLEMS_MAX = 20
"""The most problems of one Ingress that are shown, and the most certificates that are checked."""
_HINTS = {
    IngressReason.BACKEND_NOT_FOUND: "create the Service or its port, or correct the backend",
    IngressReason.INVALID_CERTIFICATE: entrances.EMPTY_SECRET_HINT,
    IngressReason.PATH_CONFLICT: "remove the path from one of the two Ingresses",
}
_NOT_SERVED = (
    IngressReason.HOST_REFUSED,
    IngressReason.FAILED_CLOSED,
    IngressReason.INVALID_PATH,
    IngressReason.PATH_CONFLICT,
    IngressReason.BACKEND_NOT_FOUND,
    IngressReason.UNSUPPORTED_BACKEND,
)
"""The problems with which some requests for an Ingress fail."""


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(INGRESSES, diagnose, rank=ProblemRank.TRAFFIC, condition=None)
    rules.routes[INGRESSES] = _targets
    rules.cluster_rules.append(entrances.diagnose_shared_entrance)
    rules.extend(["nodes"], disconnected.add_to_node)


def diagnose(context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]) -> Diagnosis:
    """Check an Ingress's class, hosts, address, certificates and backends."""
    ingress: Ingress = entry.message
    if not translation.is_served(context.cluster, ingress):
        diagnosis = diagnose_ingress(context, entry, pods)
        if not ingress.status.loadBalancer.ingress:
            check_class(context, entry, diagnosis)
        return diagnosis
    diagnosis, entrance = Diagnosis(), entrances.GatewayEntrance()
    add_problems(context, entry, diagnosis)
    created_at = ingress.metadata.creationTimestamp.seconds
    diagnosis.update(
        *_NOT_SERVED, state=context.failed_after(created_at), label=entrances.NOT_SERVED
    )
    # A certificate may be on its way from an issuer.
    diagnosis.update(
        IngressReason.INVALID_CERTIFICATE,
        state=context.lasting_after(created_at, entrances.ISSUANCE_S),
        label=entrances.BAD_CERTIFICATE,
        topic=entrances.CERTIFICATE_TOPIC,
    )
    entrances.check_entrance(
        context, entrance, frontends.PORTS, diagnosis, needs_address=not context.is_brief
    )
    check_certificates(context, entry, diagnosis)
    check_protections(entry, diagnosis)
    entrances.check_issuance(context, entry, diagnosis)
    maintenance.check(context, entry, diagnosis)
    diagnosis.progress = entrances.progress_of(context, entry, entrance)
    if context.is_brief:
        return diagnosis
    diagnosis.include(probed_gateways.diagnose(context, entrance, frontends.PORTS).failures)
    policies.check_backends(context, backends_of(entry), diagnosis)
    diagnosis.summary = f"it is served at {format_names(entrance.exposure(context).addresses)}"
    outdated = () if diagnosis.problems else (frontends.NO_ADDRESS, frontends.NOT_SERVED)
    generic.add_warnings(context, entry, diagnosis, explained=[*IngressReason, *outdated])
    return diagnosis


def check_protections(entry: CacheEntry[Ingress], diagnosis: Diagnosis) -> None:
    """Report an Ingress that an upgrade has left unprotected, and say how to waive a protection."""
    annotations, (_, namespace, name) = entry.message.metadata.annotations, entry.key
    if not (names := protections.unenforceable(annotations)):
        return
    target = (f"ingress/{name}", "-n", namespace)
    ignored = ",".join(
        sorted({*protections.listed(annotations, protections.IGNORE_ANNOTATION), *names})
    )
    waiver = shell_line(
        "holdfast", "annotate", "--overwrite", *target, f"{protections.IGNORE_ANNOTATION}={ignored}"
    )
    if unprotected := protections.listed(annotations, protections.UNPROTECTED_ANNOTATION) & {
        *names
    }:
        close = shell_line(
            "holdfast", "annotate", *target, f"{protections.UNPROTECTED_ANNOTATION}-"
        )
        diagnosis.report(
            "ServedUnprotected",
            f"it is served without the protection of {format_names(sorted(unprotected))}, "
            "as it was before the upgrade",
            steps=[RecoveryStep("answer 503 until you have replaced the annotation", (close,))],
            blocks=False,
            topic="access",
        )
    diagnosis.suggest("if everybody may reach the site, have the gateway ignore that", waiver)


def check_certificates(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report the certificates of a served Ingress that expire, have expired or are for other hosts.

    The caller need not be allowed to read their Secrets, because every client receives them.
    """
    ingress, namespace = entry.message, entry.key.namespace
    secrets = claims.tls_secrets(ingress, parse_options(ingress))
    for host, name in [*secrets.items()][:PROBLEMS_MAX]:
        if secret := context.cluster.get("secrets", namespace, name):
            with contextlib.suppress(certificates.UnusableSecretError):  # see `add_problems`
                certificate = certificates.serving_certificate(secret.message)
                own = Diagnosis()
                if entrances.check_certificates([certificate], host, context.now, own):
                    entrances.check_renewal(secret, context.now, own)
                own.update("CertificateExpired", "CertificateNotRenewed", origins=(secret.key,))
                if not set(own.causes) <= set(diagnosis.causes):
                    diagnosis.include(own)


def backends_of(entry: CacheEntry) -> Iterator[tuple[str, str, int | str]]:
    """Yield the namespace, name and port of each Service that an Ingress leads to."""
    for path in claims.paths_of(entry.message):
        service = path.backend.service
        yield entry.key.namespace, service.name, service.port.name or service.port.number


def check_class(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report why the built-in gateway does not serve an Ingress of another class."""
    name, ours = class_name(entry.message), stored_classes(context.cluster).names
    if not name:
        cause = "it has no class, and the gateway's class is not the only default"
    elif ingress_class := context.get(INGRESS_CLASSES, "", name):
        cause = f'its class "{name}" belongs to {ingress_class.message.spec.controller}'
    else:
        cause = f'its class "{name}" is not one of the gateway\'s'
    cause = f"the built-in gateway does not serve it: {cause}"
    patch = f'{{"spec":{{"ingressClassName":"{gateway.CLASS_NAME}"}}}}'
    command = shell_line(
        "holdfast", "patch", f"ingress/{entry.key.name}", "-n", entry.key.namespace, "-p", patch
    )
    step = RecoveryStep("to use the built-in gateway, change the class", (command,))
    diagnosis.report(
        "OtherClass",
        cause,
        state=ProblemState.IN_PROGRESS,
        steps=[step] if gateway.CLASS_NAME in ours else [],
        detail=f"it has no address, and {cause}",
    )


def add_problems(
    context: DiagnosisContext,
    entry: CacheEntry,
    diagnosis: Diagnosis,
    host: str | None = None,
    reasons: Collection[IngressReason] = tuple(IngressReason),
) -> None:
    """Report an Ingress's problems with these reasons, for one request's host or for all hosts."""
    hosts = (None, "", host, claims.covering_wildcard(host or ""))
    problems = [
        problem
        for problem in translation.ingress_problems(context.cluster, entry)
        if problem.reason in reasons and (host is None or problem.host in hosts)
    ]
    for problem in problems[:PROBLEMS_MAX]:
        if (message := visible_message(context, problem)) not in diagnosis.causes:
            diagnosis.note(problem.reason, message, _HINTS.get(problem.reason, ""))


def visible_message(context: DiagnosisContext, problem: IngressProblem) -> str:
    """Return a problem's message without the names of Ingresses that the caller may not read."""
    if problem.reason is IngressReason.HOST_REFUSED:
        host = problem.host or ""
        owner = claims.host_owner(stored_claimants(context.cluster), host)
        if owner is None or not context.may_read(INGRESSES, owner.namespace, owner.name):
            return (
                f"{claims.describe_host(host)} belongs to another namespace, which can share it "
                f"with the annotation {SHARE_ANNOTATION}"
            )
    if problem.rival is None or context.may_read(INGRESSES, *problem.rival):
        return problem.message
    return problem.message.replace(f'"{"/".join(problem.rival)}"', "of another namespace")


def diagnose_ingress(
    context: DiagnosisContext, entry: CacheEntry[Ingress], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Check the class, backends, certificates and address of another controller's Ingress."""
    diagnosis, spec, namespace = Diagnosis(), entry.message.spec, entry.key.namespace
    if spec.ingressClassName and context.is_missing(INGRESS_CLASSES, "", spec.ingressClassName):
        diagnosis.note(
            "IngressClassNotFound", f'its IngressClass "{spec.ingressClassName}" does not exist'
        )
    paths = [path for rule in spec.rules for path in rule.ingressRuleValue.http.paths]
    backends = [spec.defaultBackend, *(path.backend for path in paths)]
    wanted = {(b.service.name, b.service.port.name or b.service.port.number): 1 for b in backends}
    for name, port in (item for item in wanted if item[0]):
        backend_service = context.get("services", namespace, name)
        if context.is_missing("services", namespace, name):
            diagnosis.note("BackendNotFound", f'its backend Service "{name}" does not exist')
        elif backend_service is not None:
            diagnosis.related.append(backend_service)
            ports = backend_service.message.spec.ports
            if ports and all(port not in (item.name, item.port) for item in ports):
                diagnosis.note(
                    "BackendNotFound", f'its backend Service "{name}" has no port {port}'
                )
    for tls in spec.tls:
        if tls.secretName and context.is_missing("secrets", namespace, tls.secretName):
            diagnosis.note(
                "InvalidCertificate", f'its TLS Secret "{tls.secretName}" does not exist'
            )
    addresses = [item.ip or item.hostname for item in entry.message.status.loadBalancer.ingress]
    if not addresses:
        hint = "check that an ingress controller runs and handles this Ingress's class"
        diagnosis.note("NoAddress", "no ingress controller has given it an address", hint)
    diagnosis.summary = f"it is served at {format_names(addresses)}"
    generic.add_warnings(context, entry, diagnosis)
    return diagnosis


def _targets(entry: CacheEntry[Ingress]) -> tuple[set[str], list[str]]:
    spec = entry.message.spec
    secure = {host for tls in spec.tls for host in tls.hosts}
    urls = [
        f"{'https' if rule.host in secure else 'http'}://{rule.host or '*'}{path.path}"
        for rule in spec.rules
        for path in rule.ingressRuleValue.http.paths
    ]
    return {spec.defaultBackend.service.name, *(name for _, name, _ in backends_of(entry))}, urls
