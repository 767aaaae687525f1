"""Diagnoses an Ingress with the translation that the gateway's controller uses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import SHARE_ANNOTATION, parse_options
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES, class_name
from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.control.features.gateway.controllers import certificates
from holdfast.control.features.gateway.controllers.ingress import frontends, queries
from holdfast.control.features.gateway.health import entrances, issuance, policies
from holdfast.control.features.gateway.ingress_claims import (
    stored_claimants,
    stored_classes,
)
from holdfast.control.planning.diagnosis import generic, services
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext, format_names

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from holdfast.control.cache import CacheEntry

PROBLEMS_MAX = 20
"""The most problems of one Ingress that are shown, and the most certificates that are checked."""
_OTHER_INGRESS = re.compile(r'(?:(?<=Ingress)|(?<=canary)) "([^"/]+)/([^"/]+)"')
_HINTS = {
    IngressReason.BACKEND_NOT_FOUND: "create the Service or its port, or correct the backend",
    IngressReason.INVALID_CERTIFICATE: entrances.EMPTY_SECRET_HINT,
    IngressReason.PATH_CONFLICT: "remove the path from one of the two Ingresses",
}


def diagnose(context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]) -> Diagnosis:
    """Check an Ingress's class, hosts, address, certificates and backends."""
    ingress = entry.message
    if not queries.is_served(context.cluster, ingress):
        diagnosis = services.diagnose_ingress(context, entry, pods)
        if not ingress.status.loadBalancer.ingress:
            check_class(context, entry, diagnosis)
        return diagnosis
    diagnosis, entrance = Diagnosis(), entrances.GatewayEntrance()
    add_problems(context, entry, diagnosis)
    entrances.check_entrance(context, entrance, frontends.PORTS, diagnosis)
    check_certificates(context, entry, diagnosis)
    issuance.check_issuance(context, entry, diagnosis)
    policies.check_backends(context, backends_of(entry), diagnosis)
    diagnosis.summary = f"it is served at {format_names(entrance.exposure(context).addresses)}"
    outdated = () if diagnosis.problems else (frontends.NO_ADDRESS, frontends.NOT_SERVED)
    generic.add_warnings(context, entry, diagnosis, explained=[*IngressReason, *outdated])
    return diagnosis


def check_certificates(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report the certificates of a served Ingress that are expired or are for other hosts.

    The caller need not be allowed to read their Secrets, because every client receives them.
    """
    ingress, namespace = entry.message, entry.key.namespace
    secrets = claims.tls_secrets(ingress, parse_options(ingress))
    for host, name in [*secrets.items()][:PROBLEMS_MAX]:
        if secret := context.cluster.get("secrets", namespace, name):
            with contextlib.suppress(certificates.UnusableSecretError):  # see `add_problems`
                certificate = certificates.serving_certificate(secret.message)
                entrances.check_certificates([certificate], host, context.now, diagnosis)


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
    diagnosis.add(f"the built-in gateway does not serve it: {cause}")
    if gateway.CLASS_NAME in ours:
        diagnosis.suggest(
            "to use the built-in gateway, change the class",
            f"holdfast patch ingress/{entry.key.name} -n {entry.key.namespace} "
            f"""-p '{{"spec":{{"ingressClassName":"{gateway.CLASS_NAME}"}}}}'""",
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
        for problem in queries.ingress_problems(context.cluster, entry)
        if problem.reason in reasons and (host is None or problem.host in hosts)
    ]
    for problem in problems[:PROBLEMS_MAX]:
        if (message := visible_message(context, problem)) not in diagnosis.problems:
            diagnosis.add(message, _HINTS.get(problem.reason, ""))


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

    def hide(name: re.Match[str]) -> str:
        is_readable = context.may_read(INGRESSES, name[1], name[2])
        return name[0] if is_readable else " of another namespace"

    return _OTHER_INGRESS.sub(hide, problem.message)
