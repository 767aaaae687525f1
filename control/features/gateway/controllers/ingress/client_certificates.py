"""Finds the client certificates that the `auth-tls-*` annotations require on a host.

As in ingress-nginx, the oldest Ingress that has them protects all paths of the host. The handshake
only asks for a certificate, and each rule enforces the result, so plain HTTP cannot bypass it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX, parse_options
from holdfast.api.features.gateway.ingress.claims import ClaimType, IngressClaim
from holdfast.api.features.gateway.routing.keys import validation_id
from holdfast.api.messages import copy_of
from holdfast.api.rpc.v1.gateways_pb2 import ClientAuthentication, ClientValidation
from holdfast.control.features.gateway.controllers.certificates import CACHED_MAX, TEXT_BYTES_MAX
from holdfast.control.features.gateway.controllers.ingress.authentication import IngressAuthError
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.features.gateway.ingress.annotations import IngressOptions
    from holdfast.control.features.gateway.controllers.ingress.inputs import IngressInputs

_ANNOTATION = f"annotation {NGINX_PREFIX}auth-tls-secret"
_CRL = re.compile(rb"-----BEGIN X509 CRL-----[^-]+-----END X509 CRL-----")


class ClientRequirement(NamedTuple):
    """What a host's handshake verifies, and what its rules accept."""

    validation: ClientValidation
    policy: ClientAuthentication


def of_host(inputs: IngressInputs, host: str) -> ClientRequirement | None:
    """Return the requirement of the oldest Ingress that has one. Raises IngressAuthError."""
    if (winner := inputs.winner(IngressClaim(ClaimType.CLIENT_CA, host))) is None:
        return None
    options = parse_options(inputs.ingress_of(winner))
    if options.fails_closed:
        raise IngressAuthError(
            f'The Ingress "{winner.name}" requires client certificates on this host, and has an '
            "invalid annotation"
        )
    return _requirement(inputs, winner.namespace, options)


def rule_policy(
    inputs: IngressInputs, namespace: str, options: IngressOptions, host: str
) -> ClientAuthentication | None:
    """Return what an Ingress's rules for a host require. Raises IngressAuthError."""
    if (shared := of_host(inputs, host)) is None:
        return None
    if options.passthrough:
        raise IngressAuthError(f"TLS cannot be passed through on a host with the {_ANNOTATION}")
    if inputs.winner(IngressClaim(ClaimType.TLS, host)) is None:
        raise IngressAuthError(f"The {_ANNOTATION} needs the host in spec.tls")
    own = shared if options.client_policy is None else _requirement(inputs, namespace, options)
    if own.validation != shared.validation:
        raise IngressAuthError(f"The {_ANNOTATION} has other CAs in an older Ingress of this host")
    return own.policy


def _requirement(
    inputs: IngressInputs, namespace: str, options: IngressOptions
) -> ClientRequirement:
    subject = f'The Secret "{options.client_ca_secret}" of the {_ANNOTATION}'
    if (secret := inputs.get("secrets", namespace, options.client_ca_secret)) is None:
        raise IngressAuthError(f"{subject} does not exist")
    texts = secret.data.get("ca.crt", b""), secret.data.get("ca.crl", b"")
    if max(map(len, texts)) > TEXT_BYTES_MAX:
        raise IngressAuthError(f"{subject} has over {TEXT_BYTES_MAX} bytes in ca.crt or ca.crl")
    try:
        validation = _validation(*texts)
    except (ValueError, x509.InvalidVersion):
        message = f"{subject} must have PEM certificates in ca.crt, and only PEM CRLs in ca.crl"
        raise IngressAuthError(message) from None
    assert options.client_policy is not None
    policy = copy_of(options.client_policy)
    policy.validation_id = validation_id(validation)
    return ClientRequirement(validation, policy)


@sized_cache(CACHED_MAX, bytes_max=8 << 20)
def _validation(ca_text: bytes, crl_text: bytes) -> ClientValidation:
    cas = x509.load_pem_x509_certificates(ca_text)
    blocks = (_CRL.findall(crl_text) or [crl_text]) if crl_text else []
    return ClientValidation(
        ca_pem=b"".join(ca.public_bytes(Encoding.PEM) for ca in cas),
        crl_pem=b"".join(x509.load_pem_x509_crl(pem).public_bytes(Encoding.PEM) for pem in blocks),
        mode=ClientValidation.INSECURE_FALLBACK,
    )
