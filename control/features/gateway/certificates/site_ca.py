"""Keeps the issuer cluster-ca the same in a cluster that is restored from a repository.

The issuer's root is derived from the cluster's own CA, and a restored cluster has a new one. The
leader therefore copies the root to a Secret, which backups hold. A restored Secret takes the place
of the derived root until the CA is rotated.

The root is separate from the cluster's CA, because clients trust that for the API server, whose
future names no list could forbid.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway import site_ca
from holdfast.api.tls import certificates, keys

if TYPE_CHECKING:
    from holdfast.api.tls.certificates import Certificate
    from holdfast.control.access.ca import CertificateAuthority

CA_NAME = "holdfast-hosts"
"""The common name of the issuer cluster-ca, from which its key is derived. It must never change."""
KEY = ("secrets", site_ca.NAMESPACE, site_ca.NAME)


def issuer(cluster_ca: CertificateAuthority, stored: Secret | None) -> CertificateAuthority:
    """Return the issuer cluster-ca. During a rotation it has two roots, and the first signs."""
    derived = cluster_ca.derive(CA_NAME)
    if (found := _stored_root(cluster_ca, stored)) is None:
        return derived
    roots, keyring = list(derived.trust.certificates), list(derived.keyring)
    position, certificate, key = found
    roots[position], keyring[position] = certificate, key
    bundle = replace(derived.trust, certificates=tuple(roots), issuer=roots[0])
    return replace(
        derived, certificate=roots[0], key=keyring[0], bundle=bundle, keyring=tuple(keyring)
    )


def secret_to_write(cluster_ca: CertificateAuthority, stored: Secret | None) -> Secret | None:
    """Return the Secret as it must be, or None if it is so already."""
    secret = Secret(type=site_ca.TYPE)
    secret.metadata.namespace, secret.metadata.name = site_ca.NAMESPACE, site_ca.NAME
    if stored is not None:
        secret.CopyFrom(stored)
    if _stored_root(cluster_ca, stored) is None:
        derived = cluster_ca.derive(CA_NAME)
        secret.data.update(
            {"tls.crt": derived.certificate.pem, "tls.key": keys.to_pem(derived.key)}
        )
    elif site_ca.STANDS_FOR in secret.metadata.annotations:
        return None
    secret.metadata.annotations.update({site_ca.STANDS_FOR: _digest(cluster_ca.certificate)})
    return secret


def _stored_root(
    cluster_ca: CertificateAuthority, stored: Secret | None
) -> tuple[int, Certificate, keys.PrivateKey] | None:
    """Return the Secret's root with its place among the trusted CAs, unless it is unusable."""
    if stored is None or stored.type != site_ca.TYPE:
        return None
    trusted = [_digest(certificate) for certificate in cluster_ca.trust.certificates]
    stands_for = stored.metadata.annotations.get(site_ca.STANDS_FOR, trusted[0])
    try:
        certificate = certificates.from_pem(stored.data.get("tls.crt", b""))
        key = keys.from_pem(stored.data.get("tls.key", b""), site_ca.NAME)
    except ApiError:
        return None
    is_valid = (
        key.public_key() == certificate.x509.public_key()
        and cluster_ca.clock() < certificate.not_after
    )
    if not is_valid or stands_for not in trusted:
        return None
    return trusted.index(stands_for), certificate, key


def _digest(certificate: Certificate) -> str:
    return hashlib.sha256(certificate.x509.tbs_certificate_bytes).hexdigest()
