"""AdmissionReview (admission.k8s.io), the message of admission webhooks.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
from typing import Any, NamedTuple

import orjson

from holdfast.api.errors import CODES, ApiError, Cause, CauseReason, Reason
from holdfast.control.admission.request import AdmissionAttributes, Tree

API_VERSION = "admission.k8s.io/v1"
V1BETA1 = "admission.k8s.io/v1beta1"
"""The API version for webhooks that support only v1beta1.

Their responses need no UID, apiVersion, kind or patchType. Source: VerifyAdmissionResponse in
Kubernetes' apiserver.
"""
KIND = "AdmissionReview"
JSON_PATCH = "JSONPatch"
WARNINGS_MAX = 32
_RESERVED_REASONS = (Reason.NOT_LEADER, Reason.UNKNOWN_OUTCOME)
"""Reasons that only a control node may return, never a webhook."""
_REASONS_BY_CODE = {
    code: one
    for one, code in CODES.items()
    if one not in (*_RESERVED_REASONS, Reason.ALREADY_EXISTS)
}
"""The error reason for each HTTP status code that a webhook may return."""
WARNING_CHARACTERS_MAX = 4096


class ReviewError(Exception):
    """A webhook sent an invalid response."""


class AdmissionResponse(NamedTuple):
    """The validated response of an admission webhook."""

    allowed: bool
    patch: list[Any]
    """The JSON patch operations to apply to the object."""
    status: Tree
    """The Status that explains a denial."""
    warnings: tuple[str, ...]
    audit_annotations: dict[str, str]
    """The webhook's audit annotations."""


def encode_request(request: AdmissionAttributes, uid: str, *, older: bool = False) -> bytes:
    """Return the body of the request to a webhook. `older` selects the v1beta1 AdmissionReview."""
    review = {
        "apiVersion": V1BETA1 if older else API_VERSION,
        "kind": KIND,
        "request": {
            "uid": uid,
            **request.to_admission_request(),
            "object": request.new,
            "oldObject": request.old,
        },
    }
    return orjson.dumps(review)


def decode_response(
    body: bytes, uid: str, *, mutating: bool, older: bool = False
) -> AdmissionResponse:
    """Validate and decode a webhook's response. Raises ReviewError.

    Only a `mutating` webhook may return a patch. `older` means that the review is v1beta1.
    """
    try:
        review = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise ReviewError(f"it is not JSON: {error}") from None
    response = review.get("response") if isinstance(review, dict) else None
    if not isinstance(response, dict):
        raise ReviewError("webhook response was absent")
    if older:
        patch = response.get("patch") if mutating else None
        response |= {"patch": patch, "patchType": JSON_PATCH if patch else None}
    elif problem := mismatch_reason(review, API_VERSION, KIND, uid):
        raise ReviewError(problem)
    _check_field_types(response, "response", allowed=bool, status=dict, auditAnnotations=dict)
    status = response.get("status") or {}
    _check_field_types(status, "response.status", message=str, reason=str, code=int, details=dict)
    warnings = response.get("warnings") or ()
    if not isinstance(warnings, list | tuple):
        raise ReviewError("response.warnings is of the wrong type")
    return AdmissionResponse(
        response.get("allowed") is True,
        _decode_patch(response, mutating=mutating),
        status,
        tuple(str(warning)[:WARNING_CHARACTERS_MAX] for warning in warnings[:WARNINGS_MAX]),
        {str(key): str(value) for key, value in (response.get("auditAnnotations") or {}).items()},
    )


def mismatch_reason(review: Tree, api_version: str, kind: str, uid: str) -> str:
    """Return why a review's UID, apiVersion or kind does not match the request, or ""."""
    received = f"{review.get('apiVersion') or ''}, Kind={review.get('kind') or ''}"
    if (response_uid := review["response"].get("uid") or "") != uid:
        return f'expected response.uid="{uid}", got "{response_uid}"'
    if received != f"{api_version}, Kind={kind}":
        return f"expected webhook response of {api_version}, Kind={kind}, got {received}"
    return ""


def _check_field_types(tree: Tree, path: str, **types: type) -> None:
    for name, expected_type in types.items():
        if not isinstance(tree.get(name), expected_type | None):
            raise ReviewError(f"{path}.{name} is of the wrong type")


def _decode_patch(response: Tree, *, mutating: bool) -> list[Any]:
    patch, type_ = response.get("patch") or "", response.get("patchType")
    if not mutating:
        for name, value in (("patch", patch), ("patchType", type_)):
            if value:
                raise ReviewError(f"validating webhook may not return response.{name}")
        return []
    if patch and type_ is None:
        raise ReviewError("webhook returned response.patch but not response.patchType")
    if not patch and type_ is not None:
        raise ReviewError("webhook returned response.patchType but not response.patch")
    if not patch:
        return []
    if type_ != JSON_PATCH:
        raise ReviewError(f'unsupported patch type "{type_}"')
    try:
        operations = orjson.loads(base64.b64decode(patch, validate=True))
    except (binascii.Error, TypeError, ValueError) as error:
        raise ReviewError(f"received undecodable patch in webhook response: {error}") from None
    if not isinstance(operations, list):
        raise ReviewError("received undecodable patch in webhook response: it is no list")
    return operations


def denial_error(webhook: str, status: Tree, request: AdmissionAttributes) -> ApiError:
    """Return the error for a request that a webhook denied with `status`."""
    prefix = f'admission webhook "{webhook}" denied the request'
    reason_text = status.get("message") or status.get("reason")
    message = f"{prefix}: {reason_text}" if reason_text else f"{prefix} without explanation"
    causes = (status.get("details") or {}).get("causes") or []
    return ApiError(
        _reason(status.get("reason"), status.get("code") or 0),
        message,
        request.kind.kind,
        request.name,
        tuple(_cause(cause) for cause in causes if isinstance(cause, dict)),
    )


def _reason(reported: str | None, code: int) -> Reason:
    """Return the reason that the webhook gave, or else the one for its HTTP code."""
    for reason in Reason:
        if reason == reported and reason not in _RESERVED_REASONS:
            return reason
    return _REASONS_BY_CODE.get(code, Reason.BAD_REQUEST)


def _cause(reported: Tree) -> Cause:
    reason = next(
        (candidate for candidate in CauseReason if candidate == reported.get("reason")),
        CauseReason.INVALID,
    )
    return Cause(reason, str(reported.get("field") or ""), str(reported.get("message") or ""))
