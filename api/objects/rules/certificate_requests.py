"""Validation of CertificateSigningRequests and of their status.

The spec is immutable. `approval` and `status` are separate subresources, so the permissions to
approve and to sign are independent. Source: Kubernetes' pkg/apis/certificates/validation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.objects import signers

if TYPE_CHECKING:
    from holdfast.api.certificates.v1 import certificates_pb2 as certificates
    from holdfast.api.objects.field_errors import FieldErrors

RESOURCE = "certificatesigningrequests.certificates.k8s.io"
APPROVED, DENIED, FAILED = "Approved", "Denied", "Failed"
DECISIONS = (APPROVED, DENIED)
CLIENT_AUTH, DIGITAL_SIGNATURE = "client auth", "digital signature"
KEY_ENCIPHERMENT = "key encipherment"
LIFETIME_S_MIN = 600
_USAGES = (
    "any", "cert sign", CLIENT_AUTH, "code signing", "content commitment", "crl sign",
    "data encipherment", "decipher only", DIGITAL_SIGNATURE, "email protection", "encipher only",
    "ipsec end system", "ipsec tunnel", "ipsec user", "key agreement", KEY_ENCIPHERMENT,
    "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime", "server auth", "signing",
    "timestamping",
)  # fmt: skip
_CONDITION_STATUSES = ("False", "True", "Unknown")


def validate(request: certificates.CertificateSigningRequest, errors: FieldErrors) -> None:
    """Validate a CSR's spec."""
    from holdfast.api.tls import csr  # loaded late: few importers need it

    spec = request.spec
    try:
        csr.read(spec.request)
    except ValueError as error:
        errors.invalid_unquoted("spec.request", str(error))
    if not spec.usages:
        errors.required("spec.usages")
    seen: set[str] = set()
    for index, usage in enumerate(spec.usages):
        errors.among(f"spec.usages[{index}]", usage, _USAGES)
        errors.unique(f"spec.usages[{index}]", usage, seen)
    signers.validate("spec.signerName", spec.signerName, errors)
    if spec.HasField("expirationSeconds") and spec.expirationSeconds < LIFETIME_S_MIN:
        message = f"may not specify a duration less than {LIFETIME_S_MIN} seconds (10 minutes)"
        errors.invalid("spec.expirationSeconds", spec.expirationSeconds, message)


def has_condition(request: certificates.CertificateSigningRequest, type_: str) -> bool:
    """Return whether a CSR has a condition of this type.

    The condition's `status` field is not checked, because Approved, Denied and Failed conditions
    are either True or absent.
    """
    return any(condition.type == type_ for condition in request.status.conditions)


def complete_status(new: Any, old: Any, now: float) -> None:
    """Fill in the condition timestamps that the updated CSR `new` omits, in place.

    A condition that has the same status in `old` keeps its transition time. `now` is in Unix
    seconds.
    """
    for condition in new.status.conditions:
        if not condition.HasField("lastUpdateTime"):
            condition.lastUpdateTime.seconds = int(now)
        if not condition.HasField("lastTransitionTime"):
            before = next((c for c in old.status.conditions if _same_condition(c, condition)), None)
            seconds = before.lastTransitionTime.seconds if before is not None else int(now)
            condition.lastTransitionTime.seconds = seconds


def _same_condition(condition: Any, other: Any) -> bool:
    """Return whether two conditions have the same type and status."""
    return bool(condition.type == other.type and condition.status == other.status)


def validate_status(new: Any, old: Any, errors: FieldErrors, *, decides: bool) -> None:
    """Validate an update of a CSR's status from `old` to `new`.

    `decides` is true for the `approval` subresource, which may add Approved or Denied. It is false
    for a signer's update through `status`.
    """
    path = "status.conditions"
    _validate_conditions(new, path, errors)
    for type_ in (*DECISIONS, FAILED):
        new_conditions, old_conditions = _of_type(new, type_), _of_type(old, type_)
        if len(new_conditions) < len(old_conditions):
            errors.forbidden(path, f'updates may not remove a condition of type "{type_}"')
        elif type_ == FAILED or decides or new_conditions == old_conditions:
            continue
        else:
            verb = "add" if len(new_conditions) > len(old_conditions) else "modify"
            errors.forbidden(path, f'updates may not {verb} a condition of type "{type_}"')
    _validate_certificate(new.status.certificate, old.status.certificate, errors)


def _of_type(request: Any, type_: str) -> list[Any]:
    return [condition for condition in request.status.conditions if condition.type == type_]


def _validate_conditions(request: Any, path: str, errors: FieldErrors) -> None:
    seen: set[str] = set()
    for index, condition in enumerate(request.status.conditions):
        type_, state = condition.type, condition.status
        if not type_:
            errors.required(f"{path}[{index}].type")
        states = ("True",) if type_ in (*DECISIONS, FAILED) else _CONDITION_STATUSES
        if not state:
            errors.required(f"{path}[{index}].status")
        elif state not in states:
            errors.unsupported(f"{path}[{index}].status", state, states)
        if type_ in DECISIONS and not seen.isdisjoint(set(DECISIONS) - {type_}):
            errors.invalid(path, type_, "Approved and Denied conditions are mutually exclusive")
        errors.unique(f"{path}[{index}].type", type_, seen)


def _validate_certificate(new: bytes, old: bytes, errors: FieldErrors) -> None:
    from holdfast.api.tls import csr

    path = "status.certificate"
    if new == old:
        return
    if old:
        errors.forbidden(path, "updates may not modify existing certificate content")
    if new:
        try:
            csr.check_certificates(new)
        except ValueError as error:
            errors.invalid_unquoted(path, str(error))
