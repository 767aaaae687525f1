"""Defaulting and validation of Placements.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import codec, names
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.features.federation.federation import MEMBERS_MAX
from holdfast.api.objects import labels, template_namespaces

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.placements.v1.placements_pb2 import Placement, PlacementOverride

WEIGHT_MAX = 1000
OVERRIDES_MAX = 64
PATCH_BYTES_MAX = 16 << 10
_PATCHED_KINDS = tuple(sorted(set(template_namespaces.KINDS.values()) - {"Secret"}))


def default(placement: Placement) -> None:
    """Fill in the modes and the weights."""
    spec = placement.spec
    spec.replicaMode = spec.replicaMode or placements.DIVIDED
    spec.rollout = spec.rollout or placements.CLUSTER_BY_CLUSTER
    for choice in spec.clusters:
        if not choice.HasField("weight"):
            choice.weight = 1


def validate(placement: Placement, errors: FieldErrors) -> None:
    """Validate the selectors, the weights and the overrides."""
    spec = placement.spec
    labels.validate_selector(spec.selector, "spec.selector", errors)
    errors.one_of("spec.replicaMode", spec.replicaMode, (placements.DIVIDED, placements.DUPLICATED))
    strategies = (placements.CLUSTER_BY_CLUSTER, placements.ALL_AT_ONCE)
    errors.one_of("spec.rollout", spec.rollout, strategies)
    if len(spec.clusters) > MEMBERS_MAX:
        errors.too_many("spec.clusters", len(spec.clusters), MEMBERS_MAX)
    named = set()
    for index, choice in enumerate(spec.clusters[:MEMBERS_MAX]):
        path = f"spec.clusters[{index}]"
        _validate_members(choice, path, "name", "selector", errors)
        if choice.name and choice.name in named:
            errors.duplicate(f"{path}.name", choice.name)
        named.add(choice.name)
        if not 0 <= choice.weight <= WEIGHT_MAX:
            errors.invalid(f"{path}.weight", choice.weight, f"must be between 0 and {WEIGHT_MAX}")
    if len(spec.overrides) > OVERRIDES_MAX:
        errors.too_many("spec.overrides", len(spec.overrides), OVERRIDES_MAX)
    for index, override in enumerate(spec.overrides[:OVERRIDES_MAX]):
        _validate_override(override, f"spec.overrides[{index}]", errors)


def parse_patch(text: str) -> dict[str, Any]:
    """Return the patch of an override. Raises ValueError, which says what is wrong with it."""
    try:
        documents = codec.load_yaml(text)
    except ApiError as error:
        raise ValueError(error.message) from None
    patch = documents[0].tree if len(documents) == 1 else None
    if not isinstance(patch, dict):
        raise ValueError("must be one YAML mapping")
    metadata, spec = patch.get("metadata", {}), patch.get("spec")
    if patch.keys() & {"apiVersion", "kind", "status"}:
        raise ValueError("cannot change apiVersion, kind or status")
    if not isinstance(metadata, dict) or metadata.keys() - {"labels", "annotations"}:
        raise ValueError("can change only the labels and annotations in metadata")
    if isinstance(spec, dict) and "replicas" in spec:
        raise ValueError("cannot change spec.replicas: give the clusters weights instead")
    return patch


def _validate_members(
    message: Any, path: str, name_field: str, selector_field: str, errors: FieldErrors
) -> None:
    name, has_selector = getattr(message, name_field), message.HasField(selector_field)
    if name and has_selector:
        errors.forbidden(f"{path}.{selector_field}", f"cannot be combined with {name_field}")
    elif name:
        errors.rule(f"{path}.{name_field}", name, names.label(name))
    elif has_selector:
        selector = getattr(message, selector_field)
        labels.validate_selector(selector, f"{path}.{selector_field}", errors)
    else:
        errors.required(f"{path}.{name_field}", f"name a member, or set {selector_field}")


def _validate_override(override: PlacementOverride, path: str, errors: FieldErrors) -> None:
    _validate_members(override, path, "cluster", "clusterSelector", errors)
    if override.kind == "Secret":
        detail = "cannot be Secret, because people who may not read Secrets can read a Placement"
        errors.forbidden(f"{path}.kind", detail)
    else:
        errors.one_of(f"{path}.kind", override.kind, _PATCHED_KINDS)
    if override.name:
        errors.rule(f"{path}.name", override.name, names.subdomain(override.name))
    if len(override.patch.encode()) > PATCH_BYTES_MAX:
        errors.too_long(f"{path}.patch", PATCH_BYTES_MAX)
        return
    try:
        parse_patch(override.patch)
    except ValueError as error:
        errors.invalid_unquoted(f"{path}.patch", str(error))
