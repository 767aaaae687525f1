"""Checks the way into the gateway: the address, the gateway nodes and the certificate.

`check_issuance` reads the unfiltered cluster, but says no more than the object's own Events do.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from cryptography import x509

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.claims import covering_wildcard
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.kinds.cells import duration
from holdfast.api.objects import load_balancer_pool
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.features.gateway.certificates import renewal_info, secrets
from holdfast.control.features.gateway.certificates.requesters import NO_SECRET, parse_requester
from holdfast.control.features.gateway.certificates.status import (
    CertificateState,
    CertificateStatus,
    certificate_statuses,
)
from holdfast.control.features.gateway.controllers.endpoints import SERVED
from holdfast.control.features.gateway.controllers.exposure import Exposure, ExposureRequest, expose
from holdfast.control.features.gateway.controllers.gateway_api.gateways import service_name
from holdfast.control.features.gateway.health import remedies
from holdfast.control.planning.diagnosis import nodes, services
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    DiagnosisHint,
    ProblemState,
)
from holdfast.control.planning.diagnosis.rules import CLUSTER
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from holdfast.api.rpc.v1.gateways_pb2 import ServingCertificate
    from holdfast.control.cache import CacheEntry

_UNREADABLE_NAMES = (
    x509.ExtensionNotFound,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
    ValueError,
)
_CERTIFICATE_HINT = "put a valid certificate for this host into the Secret"
_ISSUER_HINT = (
    "check that the issuer is reachable, and that the host leads to the gateway's port 80"
)
_DNS01_HINT = "have an administrator check the issuer's field dns01, and its DNS provider's Secret"
EMPTY_SECRET_HINT = "put a certificate and its key into that Secret"  # noqa: S105
_SECRET_REASONS = (
    IngressReason.INVALID_CERTIFICATE,
    "InvalidCertificateRef",
    "CertificateHostMismatch",
    "CertificateExpired",
    "CertificateNotYetValid",
    "CertificateNotRenewed",
)
"""The problems that the user ends by filling a Secret, unless the certificate is automatic."""
NOT_SERVED = "Not served"
BAD_CERTIFICATE = "Invalid certificate"
CERTIFICATE_TOPIC = "certificate"
EXPIRY_WARNING_S = 14 * 86400.0
"""How early a certificate that Holdfast does not renew is reported, unless it is short-lived."""
GATEWAY_START_S = 60.0
"""How long no gateway may accept connections."""
GATEWAY_FAILURE_S = 30.0
"""The same, if the cause is known."""
STATUS_LAG_S = 2.0
"""How long a wait allows for the entrance's status to show that somebody has mended it."""
RETRY_SOON_S = 30.0
"""A wait goes on if a certificate whose order has failed is ordered again within this time."""
ISSUANCE_S = 120.0
"""How long a new Ingress or Gateway may wait for its certificates."""
PROBLEMS_MAX = 20
"""The most problems of one object that are shown."""


class GatewayEntrance(NamedTuple):
    """The Service of a Gateway, or the one that all Ingresses share."""

    gateway: Key | None = None
    """None for Ingresses."""

    @property
    def service(self) -> tuple[str, str]:
        """The namespace and name of the Service."""
        if self.gateway is None:
            return gateway.SETTINGS_NAMESPACE, gateway.INGRESS_SERVICE
        return self.gateway.namespace, service_name(self.gateway.name)

    def exposure(self, context: DiagnosisContext) -> Exposure:
        """Return the state of the Service, whether or not the caller may read it."""
        namespace, name = self.service
        entry = context.cluster.get("services", namespace, name)
        ports = entry.message.spec.ports if entry else ()
        tcp = [port.port for port in ports if port.protocol == "TCP"]
        udp = [port.port for port in ports if port.protocol == "UDP"]
        kind = "Ingress" if self.gateway is None else "Gateway"
        request = ExposureRequest(
            namespace=namespace, name=name, kind=kind, ports=tcp, udp_ports=udp
        )
        return expose(context.cluster, request)


def entrance_of(frontend_key: str) -> GatewayEntrance:
    """Return the entrance that a frontend belongs to."""
    prefix, namespace, name, *_ = frontend_key.split("/")
    is_ingress = prefix == "ingress"
    return GatewayEntrance(None if is_ingress else Key(gateway.GATEWAYS, namespace, name))


def check_entrance(
    context: DiagnosisContext,
    entrance: GatewayEntrance,
    ports: Sequence[int],
    diagnosis: Diagnosis,
    *,
    needs_address: bool = True,
) -> None:
    """Report it if clients cannot connect to these ports. The caller may read the Gateway.

    The cause can name nodes. A Gateway's status has it too, but an Ingress's does not.
    """
    exposure, (namespace, name) = entrance.exposure(context), entrance.service
    own, cause = Diagnosis(), exposure.problem
    service = context.cluster.get("services", namespace, name)
    served = condition(service.message.status.conditions, SERVED) if service else None
    reason = served.reason if served is not None else ""
    if not exposure.serving_ports.issuperset(ports):
        if not needs_address and not exposure.addresses:  # Leave out the advice on addresses.
            cause = served.message if served is not None else ""
        steps = remedies.label_steps(context) if reason == remedies.NO_NODES else []
        hint = "" if steps else remedies.outage_hint(reason)
        state = ProblemState.IN_PROGRESS
        if context.is_wait and reason in (remedies.NO_NODES, remedies.ONLY_LOOPBACK):
            state = context.failed_after(duration_s=STATUS_LAG_S)
        own.report("NoGateway", "no gateway accepts connections", hint, state=state, steps=steps)
    if needs_address and not exposure.addresses:
        tcp_ports = {*ports, *exposure.node_ports}
        can_serve = reason != remedies.ONLY_LOOPBACK  # Otherwise no address would help.
        own.report(
            "NoAddress",
            "the gateway has no address",
            "have an administrator give the cluster a pool of addresses" if can_serve else "",
            load_balancer_pool.SET_POOL_COMMAND,
            state=ProblemState.NOTICE,
            steps=remedies.host_port_steps(context, tcp_ports, exposure.udp_ports)
            if can_serve
            else (),
        )
    diagnosis.include(own)
    problems = own.problems
    may_read = entrance.gateway is not None or context.may_read("services", namespace, name)
    if problems and cause and may_read:
        diagnosis.report(
            problems[0].reason,
            f"service/{name} ({namespace}) reports: {cause}",
            state=problems[0].state,
        )


def check_outage(
    context: DiagnosisContext, entrance: GatewayEntrance, diagnosis: Diagnosis
) -> None:
    """Report it if no gateway has served an entrance for a while, so that its sites are down."""
    service = context.cluster.get("services", *entrance.service)
    served = condition(service.message.status.conditions, SERVED) if service else None
    if served is None:
        return
    has_cause = served.reason in ("GatewayProblem", remedies.NO_NODES)
    limit_s = GATEWAY_FAILURE_S if has_cause else GATEWAY_START_S
    if not context.has_lasted(served.lastTransitionTime.seconds, limit_s):
        return
    absent = context.once(nodes.absent_nodes).items()
    lost = [key for key, node in absent if node.metadata.labels.get(GATEWAY_NODE_LABEL) == "true"]
    diagnosis.report(
        "NoGateway",
        f"no gateway accepts connections: {served.message}",
        f"check the nodes with the label {GATEWAY_NODE_LABEL}=true, and their gateway's log",
        since=served.lastTransitionTime.seconds,
        steps=remedies.outage_steps(context, served.reason),
        label=NOT_SERVED,
        origins=(*lost[:1], *([Key(CLUSTER, "", "gateway")] if entrance.gateway else [])),
    )


def diagnose_shared_entrance(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Examine the way in that all Ingresses share."""
    check_outage(context, GatewayEntrance(), diagnosis := Diagnosis())
    return {"gateway": diagnosis}


def progress_of(
    context: DiagnosisContext, entry: CacheEntry, entrance: GatewayEntrance | None = None
) -> str:
    """Return what the proxies or the gateways have yet to program for an object, or ""."""
    if entrance is not None and (progress := proxies_progress(context, entrance)):
        return progress
    return "no gateway has programmed it yet" if entry.revision > context.gateways_revision else ""


def proxies_progress(context: DiagnosisContext, entrance: GatewayEntrance) -> str:
    """Like `progress_of`, for UDP, which only the proxies forward."""
    slices = context.cluster.by_index(services.SLICES, SERVICE, "/".join(entrance.service))
    is_behind = any(item.revision > context.proxies_revision for item in slices)
    return "the nodes' proxies do not forward to the gateway yet" if is_behind else ""


def check_certificates(
    certificates: Sequence[ServingCertificate], host: str, now: float, diagnosis: Diagnosis
) -> str:
    """Report it if clients would reject the certificates for a host, or else describe the best.

    With the host "", only the dates are checked. Whether clients trust the issuer is not known.
    """
    leaves = [x509.load_pem_x509_certificate(item.chain_pem) for item in certificates]
    leaf = max(leaves, key=lambda leaf: (_covers(leaf, host), leaf.not_valid_after_utc))
    subject = f"the certificate for {host}" if host else "the certificate"
    names = format_names(_host_names(leaf)) or "no host name"
    start, end = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    report = partial(
        diagnosis.report,
        hint=_CERTIFICATE_HINT,
        label=BAD_CERTIFICATE,
        blocks=False,
        topic=CERTIFICATE_TOPIC,
    )
    if not _covers(leaf, host):
        report("CertificateHostMismatch", f"the certificate is for {names}, not for {host}")
    elif end.timestamp() < now:
        report("CertificateExpired", f"{subject} expired on {_date(end)}", since=end.timestamp())
    elif start.timestamp() > now:
        report("CertificateNotYetValid", f"{subject} is not valid before {_date(start)}")
    else:
        remaining = duration(end.timestamp() - now)
        return f"for {names}, expires on {_date(end)} (in {remaining}), issuer: {_issuer(leaf)}"
    return ""


def check_renewal(secret: CacheEntry, now: float, diagnosis: Diagnosis) -> None:
    """Report a certificate that is still valid, but should have been replaced by now."""
    if (stored := secrets.read_certificate(secret.message)) is None:
        return
    lifetime_s = stored.expires_at - stored.leaf.not_valid_before_utc.timestamp()
    late_at = stored.expires_at - min(EXPIRY_WARNING_S, lifetime_s / 6)
    urgency = ""
    if not secrets.write_rejection(secret.message):
        late_at = renewal_info.stored_schedule(secret.message, stored).late_at
        if late_at < stored.renew_at:
            urgency = ", although its issuer asks for that and may have revoked it"
    if late_at <= now <= stored.expires_at:
        diagnosis.report(
            "CertificateNotRenewed",
            f'the certificate in the Secret "{secret.key.name}" expires on '
            f"{_date(stored.leaf.not_valid_after_utc)}, and has not been renewed{urgency}",
            _CERTIFICATE_HINT,
            since=late_at,
            label="Certificate expires",
            blocks=False,
            topic=CERTIFICATE_TOPIC,
        )


def _issuer(certificate: x509.Certificate) -> str:
    try:  # names are parsed only when they are read
        is_own = certificate.issuer == certificate.subject
        return "self-signed" if is_own else certificate.issuer.rfc4514_string()
    except (ValueError, TypeError):
        return "unreadable"


def _host_names(certificate: x509.Certificate) -> list[str]:
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except _UNREADABLE_NAMES:
        return []
    addresses = extension.value.get_values_for_type(x509.IPAddress)
    return [
        *map(str.lower, extension.value.get_values_for_type(x509.DNSName)),
        *map(str, addresses),
    ]


def _covers(certificate: x509.Certificate, host: str) -> bool:
    """Return whether a certificate is valid for a host. A wildcard stands for one label."""
    accepted = (host, f"*.{host.partition('.')[2]}")
    return not host or any(name in accepted for name in _host_names(certificate))


def _date(moment: datetime) -> str:
    return moment.astimezone(UTC).strftime("%Y-%m-%d %H:%M UTC")


def check_issuance(
    context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis, host: str = ""
) -> None:
    """Report the automatic certificates of a readable object, for one host or for all.

    Call it after the checks of the Secrets, because it withdraws their advice to fill a Secret by
    hand. A renewal that is merely due is no problem.
    """
    if context.is_brief and not diagnosis.problems:
        return
    if (requester := parse_requester(entry)) is None:
        return
    names, problems = {host, f"*.{host.partition('.')[2]}"}, []
    for status in certificate_statuses(context.cluster, entry, context.now):
        hosts = requester.hosts.get(status.secret, ())
        if host and status.secret != NO_SECRET and names.isdisjoint(hosts):
            continue
        problems += [problem.message for problem in status.problems]
        if context.is_wait and _is_stalled(status, context.now):
            # The host may not resolve, for example. The wait reports that instead of the symptom.
            diagnosis.update(
                IngressReason.INVALID_CERTIFICATE,
                state=context.failed_after(duration_s=STATUS_LAG_S),
                detail=status.problems[-1].message,
            )
        order, stored = status.order, status.certificate
        if order is None or status.state is CertificateState.VALID:
            continue
        manual = [item.step for item in diagnosis.problems if item.reason in _SECRET_REASONS]
        diagnosis.hints[:] = [hint for hint in diagnosis.hints if hint not in manual]
        uses_http = order.hosts.keys() - order.solvers.keys()
        diagnosis.update(
            *_SECRET_REASONS, step=DiagnosisHint(_ISSUER_HINT if uses_http else _DNS01_HINT)
        )
        certified = stored.hosts if stored and stored.expires_at > context.now else frozenset()
        wanted = {*hosts, *map(covering_wildcard, hosts)}
        if status.state is CertificateState.DUE and wanted & set(order.hosts) - certified:
            problems.append(
                f'the certificate from {order.issuer.name} for the Secret "{status.secret}" is '
                "pending"
            )
    # They explain a certificate that is rejected or overdue, and are notices otherwise.
    explained = [item for item in diagnosis.lasting() if item.topic == CERTIFICATE_TOPIC]
    for problem in problems[:PROBLEMS_MAX]:
        if problem not in diagnosis.causes:
            diagnosis.report(
                "CertificateNotIssued",
                problem,
                state=ProblemState.LASTING if explained else ProblemState.NOTICE,
                label=explained[0].label if explained else BAD_CERTIFICATE,
                origins=explained[0].origins if explained else (),
                blocks=False,
                topic=CERTIFICATE_TOPIC,
            )


def _is_stalled(status: CertificateStatus, now: float) -> bool:
    """Return whether a Secret has no certificate, and is not about to get one."""
    if status.secret == NO_SECRET or status.certificate is not None or not status.problems:
        return False
    if status.state is CertificateState.DELAYED and not status.may_be_ordering:
        return status.due_at is not None and status.due_at > now + RETRY_SOON_S
    return status.state is CertificateState.BLOCKED
