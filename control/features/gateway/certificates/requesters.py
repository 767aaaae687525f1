"""Reads which certificates an Ingress or Gateway asks for, and indexes these objects by Secret.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import ObjectReference
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.values import names
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
from holdfast.control.features.gateway.controllers.gateway_api import gateways
from holdfast.control.features.gateway.controllers.gateway_api.objects import object_key, spec_of
from holdfast.control.features.gateway.controllers.gateway_api.parents import parse_listener
from holdfast.control.features.gateway.controllers.ingress import frontends, translation
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
    from holdfast.control.cache import CacheEntry, CacheUpdate

RESOURCES = (INGRESSES, gateway.GATEWAYS)
TLS_ACME_ANNOTATION = "kubernetes.io/tls-acme"
CERT_MANAGER_PREFIXES = ("cert-manager.io/", "acme.cert-manager.io/")
NO_SECRET = ""
"""Stands for a Secret's name where a problem concerns none."""


@dataclass(slots=True)
class CertificateRequester:
    """An Ingress or Gateway that asks for certificates. Its class may be another controller's."""

    entry: CacheEntry
    issuer: str | None
    """The name of the issuer, or None for the default one."""
    hosts: dict[str, list[str]] = field(default_factory=dict)
    """The hosts by the name of their Secret."""
    frontends: list[str] = field(default_factory=list)
    """The keys of its own frontends without TLS. Only they may answer its challenges."""
    problems: list[str] = field(default_factory=list)
    """A sentence for each part of the spec that gets no certificate."""
    wildcards: dict[str, str] = field(default_factory=dict)
    """For a host of an Ingress's rules, the wildcard in `spec.tls` that stands for it."""

    @property
    def is_ingress(self) -> bool:
        """Whether it is an Ingress, and not a Gateway."""
        return self.entry.key.resource == INGRESSES

    @property
    def reference(self) -> ObjectReference:
        """The reference to it in an Event."""
        metadata = self.entry.message.metadata
        return ObjectReference(
            apiVersion="networking.k8s.io/v1" if self.is_ingress else f"{gateway.GROUP}/v1",
            kind="Ingress" if self.is_ingress else "Gateway",
            namespace=metadata.namespace,
            name=metadata.name,
            uid=metadata.uid,
        )

    @property
    def secret_keys(self) -> list[ReconcileKey]:
        """The Secrets that it asks for, and `NO_SECRET` if it has problems."""
        secret_names = [*self.hosts, *([NO_SECRET] if self.problems else [])]
        return [ReconcileKey(self.entry.key.namespace, name) for name in secret_names]


class RequesterIndex:
    """The objects that ask for certificates, by the Secrets that they name."""

    def __init__(self) -> None:
        self._by_object: dict[ReconcileKey, CertificateRequester] = {}
        self._by_secret: dict[ReconcileKey, dict[ReconcileKey, CertificateRequester]] = {}

    def __contains__(self, secret: ReconcileKey) -> bool:
        return secret in self._by_secret

    def secrets(self, namespace: str = "") -> list[ReconcileKey]:
        """Return the requested Secrets of one namespace, or of all."""
        return [key for key in self._by_secret if namespace in ("", key.namespace)]

    def requesters(self, secret: ReconcileKey) -> list[CertificateRequester]:
        """Return the objects that ask for a Secret."""
        return list(self._by_secret.get(secret, {}).values())

    def update(self, update: CacheUpdate) -> list[ReconcileKey]:
        """Apply the update of an Ingress or Gateway, and return the Secrets that it affects."""
        key = object_key(update.entry)
        affected = []
        if old := self._by_object.pop(key, None):
            for secret in (affected := old.secret_keys):
                multimaps.discard(self._by_secret, secret, key)
        if update.new and (new := parse_requester(update.new)):
            self._by_object[key] = new
            for secret in new.secret_keys:
                self._by_secret.setdefault(secret, {})[key] = new
                affected.append(secret)
        return affected


def parse_requester(entry: CacheEntry) -> CertificateRequester | None:
    """Return what an Ingress or Gateway asks for, or None if it asks us for nothing."""
    metadata = entry.message.metadata
    issuer = metadata.annotations.get(gateway.ISSUER_ANNOTATION)
    if not asks_for_certificates(metadata) or metadata.HasField("deletionTimestamp"):
        return None
    if has_cert_manager_annotations(metadata):
        requester = CertificateRequester(entry, issuer)
        requester.problems.append(
            f"The annotation {gateway.ISSUER_ANNOTATION} is ignored while there are annotations "
            "of cert-manager; remove one or the other"
        )
        return None if issuer is None else requester
    return parse_tls(entry, issuer)


def parse_tls(entry: CacheEntry, issuer: str | None = None) -> CertificateRequester:
    """Return the hosts and Secrets of an Ingress or Gateway, whoever fills these Secrets."""
    requester = CertificateRequester(entry, issuer)
    (_read_ingress if requester.is_ingress else _read_gateway)(requester)
    for name in [name for name in requester.hosts if names.subdomain(name)]:
        requester.problems.append(f'"{name[:100]}" is not a valid name for a Secret')
        del requester.hosts[name]
    return requester


def asks_for_certificates(metadata: ObjectMeta) -> bool:
    """Return whether an object names an issuer, or asks for the default one."""
    values = metadata.annotations
    return gateway.ISSUER_ANNOTATION in values or values.get(TLS_ACME_ANNOTATION) == "true"


def has_cert_manager_annotations(metadata: ObjectMeta) -> bool:
    """Return whether an object is cert-manager's responsibility."""
    return any(key.startswith(CERT_MANAGER_PREFIXES) for key in metadata.annotations)


def is_served(view: ClusterView, entry: CacheEntry) -> bool:
    """Return whether an Ingress or Gateway has one of the built-in gateway's classes."""
    if entry.key.resource == INGRESSES:
        return translation.is_served(view, entry.message)
    name = spec_of(entry).get("gatewayClassName", "")
    gateway_class = view.get(gateway.GATEWAY_CLASSES, "", name)
    controller = spec_of(gateway_class).get("controllerName") if gateway_class else None
    return controller == gateway.CONTROLLER_NAME


def _read_ingress(requester: CertificateRequester) -> None:
    ingress = requester.entry.message
    requester.frontends.append(frontends.frontend_key(frontends.HTTP_PORT))
    listed = {(host, tls.secretName) for tls in ingress.spec.tls for host in tls.hosts}
    for host, name in claims.tls_secrets(ingress, parse_options(ingress)).items():
        if host and name:
            requester.hosts.setdefault(name, []).append(host)
            if (wildcard := claims.covering_wildcard(host)) and (wildcard, name) in listed:
                requester.wildcards[host] = wildcard
        elif host:
            requester.problems.append(f'The host "{host}" has no secretName in spec.tls')
    if not requester.hosts and not requester.problems and not parse_options(ingress).canary:
        requester.problems.append("No entry of spec.tls has a host and a secretName")


def _read_gateway(requester: CertificateRequester) -> None:
    key = object_key(requester.entry)
    for tree in spec_of(requester.entry).get("listeners", ()):
        listener = parse_listener(tree, key.namespace, "spec.listeners")
        if listener.protocol == "HTTP":
            requester.frontends.append(gateways.frontend_key(key, listener.port))
        if not listener.certificate_references:
            continue
        own_secrets = [
            reference["name"]
            for reference in listener.certificate_references
            if (reference.get("group", ""), reference.get("kind", "Secret")) == ("", "Secret")
            and reference.get("namespace", key.namespace) == key.namespace
        ]
        if listener.hostname and own_secrets:
            requester.hosts.setdefault(own_secrets[0], []).append(listener.hostname)
        else:
            missing = "Secret in this namespace" if listener.hostname else "hostname"
            requester.problems.append(f'The listener "{listener.name}" names no {missing}')
    if not requester.hosts and not requester.problems:
        requester.problems.append("No listener terminates TLS")
