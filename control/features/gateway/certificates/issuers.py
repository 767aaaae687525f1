"""The certificate issuers: the built-in ones, and those of the administrator's ConfigMap.

Each key of the ConfigMap names an issuer, and its value is a YAML mapping. The key "default" names
the issuer for `kubernetes.io/tls-acme`. Users refer to issuers only by name, so they cannot choose
the URLs that the leader calls. An invalid entry affects only its own issuer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import functools
import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from cryptography import x509

from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION, SETTINGS_NAMESPACE
from holdfast.api.values import names
from holdfast.control.features.gateway.certificates.dns01.solvers import (
    ALL_NAMESPACES,
    DnsSolver,
    parse_solvers,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.control.controllers.reconcile import ClusterView

SETTINGS_NAME = "holdfast-certificate-issuers"
DEFAULT_KEY = "default"
CLUSTER_CA = "cluster-ca"
BUILT_IN_DIRECTORIES = {
    "letsencrypt": "https://acme-v02.api.letsencrypt.org/directory",
    "letsencrypt-staging": "https://acme-staging-v02.api.letsencrypt.org/directory",
}
ENTRY_CHARACTERS_MAX = 32_768
CACHED_MAX = 64
_SETTINGS = f"the ConfigMap {SETTINGS_NAMESPACE}/{SETTINGS_NAME}"
_FIELDS = ("directory", "email", "caBundle", "externalAccountSecret", "dns01", "profile")
_PROFILE = re.compile(r"[!-~]{0,64}")
_URL = re.compile(r"https://[^\s/?#@]+(/\S*)?")
_EMAIL = re.compile(r"[^\s@,]+@[^\s@,]+")


class IssuerSettingsError(ValueError):
    """An issuer is unknown or misconfigured. The message is a sentence that quotes no setting."""


@dataclass(frozen=True, slots=True)
class CertificateIssuer:
    """An ACME server, or the cluster's CA for hosts."""

    name: str
    directory: str = ""
    """The URL of the ACME directory, or "" for `CLUSTER_CA`."""
    email: str = ""
    ca_bundle: str = ""
    """The PEM certificates that verify the ACME server, or "" for the public roots."""
    external_account_secret: str = ""
    """The Secret in kube-system with `keyID` and `hmacKey` (RFC 8555, section 7.3.4), or ""."""
    solvers: tuple[DnsSolver, ...] = field(default=(), hash=False)
    """The zones for DNS-01 challenges."""
    profile: str = ""
    """The kind of certificate to order, or "" for the issuer's default."""

    @property
    def is_acme(self) -> bool:
        """Whether certificates are ordered from an ACME server."""
        return bool(self.directory)

    def solver_for(self, namespace: str, host: str) -> DnsSolver | None:
        """Return the first solver that gives a host to a namespace, or None for HTTP-01."""
        is_reserved = any(solver.reserves(host) for solver in self.solvers)
        # The key for the common wildcard would be valid for the hosts of every later team.
        is_reserved |= host.startswith("*") and any(
            host in solver.namespaces.get(ALL_NAMESPACES, ()) for solver in self.solvers
        )
        key = namespace if is_reserved else ALL_NAMESPACES
        return next((solver for solver in self.solvers if solver.gives(key, host)), None)


def issuer_names(view: ClusterView) -> list[str]:
    """Return the sorted names of the built-in issuers and the administrator's."""
    return sorted({CLUSTER_CA, *BUILT_IN_DIRECTORIES, *_settings(view)} - {DEFAULT_KEY})


def find_issuer(view: ClusterView, name: str | None) -> CertificateIssuer:
    """Return the issuer of that name, or the default one for None. Raises IssuerSettingsError."""
    settings = _settings(view)
    if name is None and not (name := settings.get(DEFAULT_KEY, "").strip()):
        raise IssuerSettingsError(
            f"There is no default issuer; set the annotation {ISSUER_ANNOTATION}=letsencrypt, or "
            f'have an administrator name an issuer under the key "{DEFAULT_KEY}" of {_SETTINGS}'
        )
    known = issuer_names(view)
    if name not in known:
        raise IssuerSettingsError(
            f'There is no issuer "{name[:100]}"; use one of {", ".join(known[:20])}, or '
            f"have an administrator add it to {_SETTINGS}"
        )
    try:
        return _parse(name, settings.get(name, ""))
    except IssuerSettingsError as error:
        raise IssuerSettingsError(f'The issuer "{name}" in {_SETTINGS} {error}') from None


def settings_errors(view: ClusterView) -> list[str]:
    """Return a sentence for each invalid entry of the ConfigMap."""
    errors = []
    for name in sorted(_settings(view)):
        try:
            find_issuer(view, None if name == DEFAULT_KEY else name)
        except IssuerSettingsError as error:
            errors.append(str(error))
    return list(dict.fromkeys(errors))


def external_account(view: ClusterView, issuer: CertificateIssuer) -> tuple[str, str] | None:
    """Return the key ID and HMAC key, or None if there are none. Raises IssuerSettingsError."""
    if not (name := issuer.external_account_secret):
        return None
    entry = view.get("secrets", SETTINGS_NAMESPACE, name)
    key_id, hmac_key = (
        entry.message.data.get(key, b"").decode(errors="replace").strip() if entry else ""
        for key in ("keyID", "hmacKey")
    )
    if not key_id or not re.fullmatch(r"[\w=-]+", hmac_key, re.ASCII):
        raise IssuerSettingsError(
            f'The issuer "{issuer.name}" needs the Secret {SETTINGS_NAMESPACE}/{name}, with the '
            "keys keyID and hmacKey, the latter in base64url"
        )
    return key_id, hmac_key


def _settings(view: ClusterView) -> Mapping[str, str]:
    entry = view.get("configmaps", SETTINGS_NAMESPACE, SETTINGS_NAME)
    return entry.message.data if entry else {}


@functools.lru_cache(CACHED_MAX)
def _parse(name: str, text: str) -> CertificateIssuer:
    fields = _fields(text) if text.strip() else {}
    if name == CLUSTER_CA:
        if fields:
            raise IssuerSettingsError("takes no settings")
        return CertificateIssuer(name)
    if name in BUILT_IN_DIRECTORIES and "directory" in fields:
        raise IssuerSettingsError("is built in, so its directory cannot be set; use another name")
    try:
        solvers = parse_solvers(fields.get("dns01", []))
    except ValueError as error:
        raise IssuerSettingsError(str(error)) from None
    issuer = CertificateIssuer(
        name,
        directory=BUILT_IN_DIRECTORIES.get(name) or fields.get("directory", ""),
        email=fields.get("email", ""),
        ca_bundle=fields.get("caBundle", ""),
        external_account_secret=fields.get("externalAccountSecret", ""),
        solvers=solvers,
        profile=fields.get("profile", ""),
    )
    if not _URL.fullmatch(issuer.directory):
        raise IssuerSettingsError("needs a directory that is an https:// URL")
    if issuer.email and not _EMAIL.fullmatch(issuer.email):
        raise IssuerSettingsError("has an email that is not one address")
    if issuer.external_account_secret and names.subdomain(issuer.external_account_secret):
        raise IssuerSettingsError("has an externalAccountSecret that is not the name of a Secret")
    if not _PROFILE.fullmatch(issuer.profile):
        raise IssuerSettingsError("has a profile that is not one name, such as tlsserver")
    if issuer.ca_bundle:
        try:
            x509.load_pem_x509_certificates(issuer.ca_bundle.encode())
        except ValueError:
            raise IssuerSettingsError("has a caBundle that is not PEM certificates") from None
    return issuer


def _fields(text: str) -> dict[str, Any]:
    import yaml  # most clusters never configure an issuer

    if len(text) > ENTRY_CHARACTERS_MAX:
        raise IssuerSettingsError(f"is longer than {ENTRY_CHARACTERS_MAX} characters")
    try:
        fields = yaml.safe_load(text)
    except (yaml.YAMLError, ValueError, RecursionError):
        fields = None
    if not isinstance(fields, dict):
        advice = ", with quotes around each *" if "*" in text else ""
        raise IssuerSettingsError(
            f'must be a YAML mapping, such as "email: ops@example.com"{advice}'
        )
    for key, value in fields.items():
        if key not in _FIELDS:
            known = ", ".join(_FIELDS)
            raise IssuerSettingsError(f'has the unknown field "{key!s:.40}"; use {known}')
        if key != "dns01" and not isinstance(value, str):
            raise IssuerSettingsError(f"has a field {key} that is not a string")
    return fields
