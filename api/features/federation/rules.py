"""Defaulting and validation of FederationMembers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from ipaddress import ip_network
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.federation.federation import ENDPOINTS_MAX, GRACE_PERIOD_S

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.objects.field_errors import FieldErrors

GRACE_PERIOD_S_MIN, GRACE_PERIOD_S_MAX = 2, 3600
RANGES_MAX = 32
PEM_BYTES_MAX = 4096
CLUSTER_ID_BYTES_MAX = 64
_ENDPOINT = re.compile(r"(?!unix:)(?:\[[0-9a-fA-F:.]{2,45}\]|[-a-zA-Z0-9.]{1,253}):([0-9]{1,5})")


def is_endpoint(text: str) -> bool:
    """Return whether the text is HOST:PORT."""
    match = _ENDPOINT.fullmatch(text)
    return match is not None and 0 < int(match[1]) < 65536


def default(member: FederationMember) -> None:
    """Fill in the grace period."""
    if not member.spec.HasField("gracePeriodSeconds"):
        member.spec.gracePeriodSeconds = GRACE_PERIOD_S


def validate(member: FederationMember, errors: FieldErrors) -> None:
    """Report the field errors of a defaulted FederationMember."""
    spec = member.spec
    for field, limit in (
        ("endpoints", ENDPOINTS_MAX),
        ("podCIDRs", RANGES_MAX),
        ("serviceCIDRs", RANGES_MAX),
    ):
        if not (count := len(getattr(spec, field))):
            errors.required(f"spec.{field}")
        elif count > limit:
            errors.too_many(f"spec.{field}", count, limit)
    for index, endpoint in enumerate(spec.endpoints[:ENDPOINTS_MAX]):
        if not is_endpoint(endpoint):
            errors.invalid(f"spec.endpoints[{index}]", endpoint, "must be HOST:PORT")
    for field in ("podCIDRs", "serviceCIDRs"):
        for index, text in enumerate(getattr(spec, field)[:RANGES_MAX]):
            if not _is_range(text):
                errors.invalid(f"spec.{field}[{index}]", text, "must be a range like 10.1.0.0/16")
    if not GRACE_PERIOD_S_MIN <= spec.gracePeriodSeconds <= GRACE_PERIOD_S_MAX:
        limits = f"must be between {GRACE_PERIOD_S_MIN} and {GRACE_PERIOD_S_MAX}"
        errors.invalid("spec.gracePeriodSeconds", spec.gracePeriodSeconds, limits)
    if len(spec.clusterID) > CLUSTER_ID_BYTES_MAX:
        errors.too_long("spec.clusterID", CLUSTER_ID_BYTES_MAX)
    if spec.membership.coordinator == member.metadata.name and not spec.mayCoordinate:
        errors.forbidden("spec.mayCoordinate", "must be true for the coordinator")
    _validate_keys(member, errors)


def _validate_keys(member: FederationMember, errors: FieldErrors) -> None:
    from holdfast.api.tls import certificates, keys

    for field, parse, description in (
        ("caCertificate", certificates.from_pem, "a certificate"),
        ("publicKey", keys.public_from_pem, "a P-256 public key"),
    ):
        pem = getattr(member.spec, field).encode()
        if len(pem) > PEM_BYTES_MAX:
            errors.too_long(f"spec.{field}", PEM_BYTES_MAX)
            continue
        try:
            parse(pem)
        except ApiError:
            errors.invalid_unquoted(f"spec.{field}", f"must be {description} in PEM form")


def _is_range(text: str) -> bool:
    try:
        return str(ip_network(text)) == text and "%" not in text
    except ValueError:
        return False
