"""The defaults and validation of NodePool and NodeClaim.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools
from holdfast.api.objects import cost, labels
from holdfast.api.objects.rules.cluster import validate_taints
from holdfast.api.values import names, quantity

if TYPE_CHECKING:
    from holdfast.api.nodepools.v1 import nodepools_pb2 as api
    from holdfast.api.objects.field_errors import FieldErrors

NAME_CHARACTERS_MAX = 32
"""It leaves room for a suffix in the name of a certificate."""
BOOTSTRAP_BYTES_MAX = 16 << 10
_SECONDS = {"idleSeconds": (10, 600), "notReadySeconds": (60, 600), "joinTimeoutSeconds": (60, 900)}
"""The minimum and the default of each time."""
_SECONDS_MAX = 365 * 86400
_ROUNDING = 1e-9
_ENDPOINT = re.compile(r"(https://[\w.-]+|http://127\.0\.0\.1)(:\d{1,5})?(/[\w.-]+)*", re.ASCII)


def name_rule(name: str) -> str:
    """Return why the name of a pool is invalid, or ""."""
    if len(name) > NAME_CHARACTERS_MAX:
        return f"must be no more than {NAME_CHARACTERS_MAX} characters"
    return names.label(name)


def exceeds_cost_limit(spec: api.NodePoolSpec, amount_per_hour: float) -> bool:
    """Return whether a pool may not spend this much."""
    if not spec.costLimit:
        return False
    return amount_per_hour > cost.parse_rate(spec.costLimit).amount_per_hour + _ROUNDING


def default(pool: api.NodePool) -> None:
    """Fill in the times, and Hetzner's image and endpoint."""
    present, provider = {field.name for field, _ in pool.spec.ListFields()}, pool.spec.provider
    for name in _SECONDS.keys() - present:
        setattr(pool.spec, name, _SECONDS[name][1])
    if not provider.HasField("timeoutSeconds"):
        provider.timeoutSeconds = 180
    if not provider.HasField("settleSeconds"):
        provider.settleSeconds = 3600
    if provider.HasField("hetzner"):
        provider.hetzner.image = provider.hetzner.image or "debian-13"
        provider.hetzner.endpoint = provider.hetzner.endpoint or "https://api.hetzner.cloud/v1"


def validate(pool: api.NodePool, errors: FieldErrors) -> None:
    """Report the field errors of a NodePool."""
    spec = pool.spec
    if spec.HasField("maxSize"):
        errors.between("spec.maxSize", spec.maxSize, 0, pools.SIZE_MAX)
        errors.between("spec.minSize", spec.minSize, 0, max(spec.maxSize, 0))
    else:
        errors.required("spec.maxSize")
    for name, (minimum, _) in _SECONDS.items():
        errors.between(f"spec.{name}", getattr(spec, name), minimum, _SECONDS_MAX)
    labels.validate(spec.labels, "spec.labels", errors)
    for key in ("kubernetes.io/hostname", pools.POOL_LABEL, cost.PRICE):
        if key in spec.labels:
            errors.forbidden(f"spec.labels[{key}]", "Holdfast sets it")
    validate_taints(spec.taints, errors)
    _validate_allocatable(spec, errors)
    _validate_prices(spec, errors)
    _validate_provider(spec.provider, errors)
    _validate_bootstrap(spec.bootstrap, errors)


def _validate_allocatable(spec: api.NodePoolSpec, errors: FieldErrors) -> None:
    for name in sorted({"cpu", "memory", *spec.allocatable}):
        path = f"spec.allocatable[{name}]"
        if (amount := spec.allocatable.get(name)) is None:
            errors.required(path)
            continue
        errors.rule(path, name, names.qualified(name))
        try:
            if quantity.parse(amount.string) <= 0:
                errors.invalid(path, amount.string, "must be greater than 0")
        except quantity.QuantityError as error:
            errors.invalid(path, amount.string, str(error))


def _validate_prices(spec: api.NodePoolSpec, errors: FieldErrors) -> None:
    def parse(path: str, text: str) -> cost.Rate | None:
        try:
            return cost.parse_rate(text)
        except ValueError as error:
            errors.name(path, text, str(error))
            return None

    path, price = "spec.costLimit", parse("spec.price", spec.price)
    if spec.costLimit and (limit := parse(path, spec.costLimit)) and price:
        if limit.currency != price.currency:
            errors.invalid(path, spec.costLimit, "must be in the currency of spec.price")
        elif exceeds_cost_limit(spec, spec.minSize * price.amount_per_hour):
            errors.invalid(path, spec.costLimit, "must be enough for spec.minSize machines")


def _validate_provider(provider: api.NodeProvider, errors: FieldErrors) -> None:
    path, hetzner = "spec.provider", provider.hetzner
    errors.between(f"{path}.timeoutSeconds", provider.timeoutSeconds, 1, 3600)
    errors.between(f"{path}.settleSeconds", provider.settleSeconds, 0, _SECONDS_MAX)
    if provider.secretName or provider.HasField("hetzner"):
        errors.name(f"{path}.secretName", provider.secretName, names.subdomain(provider.secretName))
    if provider.HasField("command") == provider.HasField("hetzner"):
        errors.invalid_unquoted(path, "must have either command or hetzner")
    elif provider.HasField("command"):
        rule = "must be the name of a file in /etc/holdfast/providers, such as my-cloud"
        name = provider.command.name
        errors.name(f"{path}.command.name", name, names.subdomain(name) and rule)
    else:
        for field in ("serverType", "location", "image"):
            value = getattr(hetzner, field)
            errors.name(f"{path}.hetzner.{field}", value, names.subdomain(value))
        if not _ENDPOINT.fullmatch(hetzner.endpoint):
            errors.invalid(f"{path}.hetzner.endpoint", hetzner.endpoint, "must be an https URL")
        if hetzner.placementGroup < 0:
            rule = "must be the ID of a placement group"
            errors.invalid(f"{path}.hetzner.placementGroup", hetzner.placementGroup, rule)
        if hetzner.HasField("publicIPv4") and not (hetzner.publicIPv4 or hetzner.networks):
            errors.required(f"{path}.hetzner.networks", "publicIPv4 is false")


def _validate_bootstrap(bootstrap: api.NodeBootstrap, errors: FieldErrors) -> None:
    path = "spec.bootstrap"
    if bootstrap.ByteSize() > BOOTSTRAP_BYTES_MAX:
        errors.too_long(path, BOOTSTRAP_BYTES_MAX)
    if bootstrap.packageURL or bootstrap.packageSHA256:
        if not re.fullmatch(r"https?://[!-~]+", bootstrap.packageURL):
            errors.invalid_unquoted(f"{path}.packageURL", "must be an http or https URL")
        if not re.fullmatch(r"[0-9a-f]{64}", bootstrap.packageSHA256):
            rule = "must be 64 lowercase hexadecimal digits"
            errors.name(f"{path}.packageSHA256", bootstrap.packageSHA256, rule)
    for key in sorted(bootstrap.settings):
        if not re.fullmatch(r"[a-z][a-z0-9_]*", key):
            errors.invalid(f"{path}.settings", key, "must be the name of a setting")
        elif key.removeprefix("holdfast_") in ("name", "labels", "taints"):
            errors.forbidden(f"{path}.settings[{key}]", "the pool sets it")


def validate_update(old: api.NodePool, new: api.NodePool, errors: FieldErrors) -> None:
    """Report a change after which the pool would not find its machines."""
    before, after = old.spec.provider, new.spec.provider
    is_same = before.command.name == after.command.name
    if old.status.size and not (is_same and before.hetzner.endpoint == after.hetzner.endpoint):
        errors.forbidden("spec.provider", "a pool that has machines cannot get another provider")
    elif old.status.size and before.secretName != after.secretName:
        rule = "it cannot change while the pool has machines: update the Secret instead"
        errors.forbidden("spec.provider.secretName", rule)


def validate_claim_update(old: api.NodeClaim, new: api.NodeClaim, errors: FieldErrors) -> None:
    """Report any change of a NodeClaim's spec."""
    if old.spec != new.spec:
        errors.forbidden("spec", "it records an existing machine, and cannot change")
