"""Defaulting and validation of ConfigMaps and Secrets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

DATA_BYTES_MAX = 1 << 20

OPAQUE = "Opaque"
# The keys that each Secret type requires (ValidateSecret in pkg/apis/core/validation).
REQUIRED_KEYS: Mapping[str, tuple[str, ...]] = {
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
}
SERVICE_ACCOUNT_TOKEN = "kubernetes.io/service-account-token"  # noqa: S105
ACCOUNT_NAME_ANNOTATION = "kubernetes.io/service-account.name"
_BASIC_AUTH_KEYS = ("username", "password")
_IMMUTABLE_DETAIL = "field is immutable when `immutable` is set"


def default_secret(secret: core.Secret) -> None:
    """Default the type to Opaque, and move `stringData` into `data`, replacing existing entries."""
    if not secret.type:
        secret.type = OPAQUE
    if secret.stringData:
        data = secret.data
        for key, text in secret.stringData.items():
            data[key] = text.encode()
        secret.ClearField("stringData")


def validate_config_map(item: core.ConfigMap, errors: FieldErrors) -> None:
    """Validate a ConfigMap: keys are valid file names and unique, and the data is at most 1 MiB."""
    data, binary = item.data, item.binaryData
    _keys(data, "data", errors)
    if binary:
        _keys(binary, "binaryData", errors)
        for key in sorted(key for key in binary if key in data):
            errors.invalid(f"data[{key}]", key, "duplicate of key present in binaryData")
    # ByteSize runs in C, so the values are summed only if the whole message is too large.
    if item.ByteSize() > DATA_BYTES_MAX:
        size = sum(len(value.encode()) for value in data.values())
        if size + sum(map(len, binary.values())) > DATA_BYTES_MAX:
            errors.too_long("data", DATA_BYTES_MAX)


def validate_secret(item: core.Secret, errors: FieldErrors) -> None:
    """Validate a Secret's keys, its size of at most 1 MiB, and the keys that its type requires."""
    data = item.data
    _keys(data, "data", errors)
    if item.ByteSize() > DATA_BYTES_MAX and sum(map(len, data.values())) > DATA_BYTES_MAX:
        errors.too_long("data", DATA_BYTES_MAX)
    for key in REQUIRED_KEYS.get(item.type, ()):
        if key not in data:
            errors.required(f"data[{key}]", f"needed by a secret of type {item.type}")
    annotations = item.metadata.annotations
    if item.type == SERVICE_ACCOUNT_TOKEN and not annotations.get(ACCOUNT_NAME_ANNOTATION):
        errors.required(f"metadata.annotations[{ACCOUNT_NAME_ANNOTATION}]")
    if item.type == "kubernetes.io/basic-auth" and not any(k in data for k in _BASIC_AUTH_KEYS):
        for key in _BASIC_AUTH_KEYS:
            errors.required(f"data[{key}]", "a secret of this type needs username or password")


def validate_config_map_update(
    old: core.ConfigMap, new: core.ConfigMap, errors: FieldErrors
) -> None:
    """Reject changes to the data, and to `immutable` itself, once `immutable` is true."""
    if old.immutable:
        _validate_immutable_update(old, new, ("data", "binaryData"), errors)


def validate_secret_update(old: core.Secret, new: core.Secret, errors: FieldErrors) -> None:
    """Reject changes to the type and, once `immutable` is true, to the data and `immutable`."""
    if old.type != new.type:
        errors.invalid("type", new.type, IMMUTABLE)
    if old.immutable:
        _validate_immutable_update(old, new, ("data",), errors)


def _validate_immutable_update(
    old: core.ConfigMap | core.Secret,
    new: core.ConfigMap | core.Secret,
    fields: tuple[str, ...],
    errors: FieldErrors,
) -> None:
    """Validate an update of an object that has `immutable: true`."""
    if not new.immutable:
        errors.forbidden("immutable", _IMMUTABLE_DETAIL)
    for field in fields:
        if getattr(old, field) != getattr(new, field):
            errors.forbidden(field, _IMMUTABLE_DETAIL)


def _keys(keys: Iterable[str], path: str, errors: FieldErrors) -> None:
    for key in keys:
        if problem := names.config_key(key):
            errors.invalid(f"{path}[{key}]", key, problem)
