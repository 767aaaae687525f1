"""BackendTLSPolicies: which one applies to a port of a Service, and what it asks of the gateway.

A policy for the port precedes one for the whole Service, and then the oldest wins. It does so even
if it is invalid. The port is then not a valid backend, so it never gets plain text.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import BACKEND_TLS_POLICIES
from holdfast.api.rpc.v1.gateways_pb2 import BackendTls
from holdfast.api.values import names
from holdfast.control.features.gateway.controllers.gateway_api.ca_bundles import resolve_bundle
from holdfast.control.features.gateway.controllers.gateway_api.grants import GrantIndex
from holdfast.control.features.gateway.controllers.gateway_api.matches import printable
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    check_fields,
    object_key,
    seniority,
    spec_of,
)
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
        RecordingView,
        Source,
    )

INVALID_POLICY = "InvalidBackendTLSPolicy"
"""The reason of a route's ResolvedRefs condition if the policy of a backend is not accepted."""
_VALIDATION_FIELDS = ("hostname", "caCertificateRefs", "wellKnownCACertificates", "subjectAltNames")


class ResolvedTlsPolicy(NamedTuple):
    """What follows from the spec of a policy, whatever its targets are."""

    tls: BackendTls
    rejection: SpecError | None = None
    """Why it is not accepted. `tls` must then not be used."""
    reference_error: SpecError | None = None


class BackendTlsIndex:
    """The targets of all BackendTLSPolicies."""

    def __init__(self) -> None:
        self._policies: dict[Source, dict[str, CacheEntry]] = {}  # by target and seniority

    def update(self, update: CacheUpdate) -> list[Source]:
        """Apply a change of a policy's spec, and return its old and new targets."""
        changed: list[Source] = []
        if update.old is not None:
            for target in _sources(update.old):
                multimaps.discard(self._policies, target, seniority(update.old))
                changed.append(target)
        if update.new is not None:
            for target in _sources(update.new):
                self._policies.setdefault(target, {})[seniority(update.new)] = update.new
                changed.append(target)
        return changed

    def oldest(
        self, view: RecordingView, namespace: str, service: str, section: str
    ) -> CacheEntry | None:
        """Return the policy that wins among those with exactly this target."""
        target = (BACKEND_TLS_POLICIES, namespace, service, section)
        view.sources.add(target)
        policies = self._policies.get(target)
        return policies[min(policies)] if policies else None

    def check(
        self, view: RecordingView, namespace: str, service: str, port_name: str
    ) -> BackendTls | None:
        """Return the TLS that a port of a Service needs, if any. Raises SpecError."""
        for section in (port_name, ""):
            if (entry := self.oldest(view, namespace, service, section)) is not None:
                policy = resolve_policy(view, entry)
                if policy.rejection is None:
                    return policy.tls
                raise SpecError(
                    f'The BackendTLSPolicy "{entry.key.name}" of the Service {namespace}/{service}'
                    f" is not accepted: {policy.rejection.message}",
                    INVALID_POLICY,
                )
        return None


def policy_targets(policy: CacheEntry) -> list[tuple[str, str]]:
    """Return the names of the targeted Services and ports. The port "" stands for all."""
    spec = spec_of(policy)
    references = spec.get("targetRefs") or [spec.get("targetRef", {})]  # v1alpha2 has only one
    return [
        (tree["name"], tree.get("sectionName", ""))
        for tree in references
        if tree.get("kind") == "Service" and not tree.get("group")
    ]


def _sources(policy: CacheEntry) -> list[Source]:
    scope = (BACKEND_TLS_POLICIES, policy.key.namespace)
    return [(*scope, *target) for target in policy_targets(policy)]


def resolve_policy(view: RecordingView, entry: CacheEntry) -> ResolvedTlsPolicy:
    """Translate a policy, and read its CA certificates."""
    spec = spec_of(entry)
    try:
        tls = _parse(spec)
    except SpecError as error:
        return ResolvedTlsPolicy(BackendTls(), SpecError(error.message, "Invalid"))
    if tls.system_cas:
        return ResolvedTlsPolicy(tls)
    references = spec["validation"].get("caCertificateRefs", ())
    # No ReferenceGrant lets a policy refer to another namespace.
    bundle = resolve_bundle(view, GrantIndex(), object_key(entry), references, "InvalidKind")
    tls.ca_pem = bundle.pem
    return ResolvedTlsPolicy(tls, bundle.rejection, bundle.error)


def _parse(spec: Tree) -> BackendTls:
    validation, path = spec.get("validation", {}), "spec.validation"
    check_fields(spec, ("targetRefs", "validation", "options"), "spec")
    check_fields(spec.get("options", {}), (), "spec.options")
    check_fields(validation, _VALIDATION_FIELDS, path)
    well_known = validation.get("wellKnownCACertificates", "")
    if well_known not in ("", "System"):
        raise SpecError(f'The field {path}.wellKnownCACertificates must be "System"')
    tls = BackendTls(
        hostname=validation.get("hostname", ""),
        system_cas=bool(well_known) and not validation.get("caCertificateRefs"),
    )
    _check_hostname(tls.hostname, path)
    for index, tree in enumerate(validation.get("subjectAltNames", ())):
        name_path = f"{path}.subjectAltNames[{index}]"
        check_fields(tree, ("type", "hostname", "uri"), name_path)
        if tree["type"] == "URI":
            tls.uris.append(printable(tree.get("uri", ""), f"{name_path}.uri"))
        else:
            _check_hostname(tree.get("hostname", "").removeprefix("*."), name_path)
            tls.dns_names.append(tree["hostname"])
    return tls


def _check_hostname(hostname: str, path: str) -> None:
    if names.subdomain(hostname):
        raise SpecError(f"The field {path}.hostname must be a lowercase DNS name")
