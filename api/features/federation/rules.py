"""Defaulting and validation of FederationMembers, ExportedServices and Placements.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import multicluster, placements
from holdfast.api.features.federation.federation import ENDPOINTS_MAX, GRACE_PERIOD_S, MEMBERS_MAX
from holdfast.api.messages import set_defaults
from holdfast.api.objects import labels, template_namespaces
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules import endpoints, services
from holdfast.api.values import names
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
    from holdfast.api.placements.v1.placements_pb2 import Placement, PlacementOverride


GRACE_PERIOD_S_MIN, GRACE_PERIOD_S_MAX = 2, 3600
RANGES_MAX = 32
SIGNING_KEYS_MAX = 2
PEM_BYTES_MAX = 4096
CLUSTER_ID_BYTES_MAX = 64
_ENDPOINT = re.compile(r"(?!unix:)(?:\[[0-9a-fA-F:.]{2,45}\]|[-a-zA-Z0-9.]{1,253}):([0-9]{1,5})")

WEIGHT_MAX = 1000
OVERRIDES_MAX = 64
PATCH_BYTES_MAX = 16 << 10
_PATCHED_KINDS = tuple(sorted(set(template_namespaces.KINDS.values()) - {"Secret"}))


def is_endpoint(text: str) -> bool:
    """Return whether the text is HOST:PORT."""
    match = _ENDPOINT.fullmatch(text)
    return match is not None and 0 < int(match[1]) < 65536


def default(member: FederationMember) -> None:
    """Fill in the grace period."""
    set_defaults(member.spec, gracePeriodSeconds=GRACE_PERIOD_S)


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
    errors.between(
        "spec.gracePeriodSeconds", spec.gracePeriodSeconds, GRACE_PERIOD_S_MIN, GRACE_PERIOD_S_MAX
    )
    if len(spec.clusterID) > CLUSTER_ID_BYTES_MAX:
        errors.too_long("spec.clusterID", CLUSTER_ID_BYTES_MAX)
    if spec.membership.coordinator == member.metadata.name and not spec.mayCoordinate:
        errors.forbidden("spec.mayCoordinate", "must be true for the coordinator")
    _validate_keys(member, errors)


def _validate_keys(member: FederationMember, errors: FieldErrors) -> None:
    from holdfast.api.tls import certificates, keys

    spec, key = member.spec, "a P-256 public key"
    if len(spec.signingKeys) > SIGNING_KEYS_MAX:
        errors.too_many("spec.signingKeys", len(spec.signingKeys), SIGNING_KEYS_MAX)
        return
    fields: list[tuple[str, str, Callable[[bytes], object], str]] = [
        ("caCertificate", spec.caCertificate, certificates.from_pem, "a certificate"),
        ("publicKey", spec.publicKey, keys.public_from_pem, key),
        *(("signingKeys", text, keys.public_from_pem, key) for text in spec.signingKeys),
    ]
    for field, text, parse, description in fields:
        pem = text.encode()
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


def default_export(exported: ExportedService) -> None:
    """Fill in the defaults of a Service and of EndpointSlices."""
    service = core.Service(spec=exported.spec)
    services.default(service)
    exported.spec.CopyFrom(service.spec)
    for endpoint_slice in exported.slices:
        endpoints.default(endpoint_slice)


def validate_export(exported: ExportedService, errors: FieldErrors) -> None:
    """Validate an ExportedService."""
    errors.name("cluster", exported.cluster, names.label(exported.cluster))
    services.validate(core.Service(spec=exported.spec), errors)
    for index, family in enumerate(exported.spec.ipFamilies):
        errors.one_of(f"spec.ipFamilies[{index}]", family, (ip_families.IPV4, ip_families.IPV6))
    validate_export_metadata(exported, "", errors)
    if len(exported.slices) > multicluster.SLICES_MAX:
        errors.too_many("slices", len(exported.slices), multicluster.SLICES_MAX)
        return
    for index, endpoint_slice in enumerate(exported.slices):
        slice_errors = FieldErrors()
        endpoints.validate(endpoint_slice, slice_errors)
        errors.extend(
            replace(cause, field=f"slices[{index}].{cause.field}") for cause in slice_errors
        )


def validate_export_metadata(exported: ExportedService, prefix: str, errors: FieldErrors) -> None:
    """Validate the exported labels and annotations, whose paths start with `prefix`."""
    labels.validate(exported.exportedLabels, f"{prefix}exportedLabels", errors)
    labels.validate_annotations(
        exported.exportedAnnotations, f"{prefix}exportedAnnotations", errors
    )


def default_placement(placement: Placement) -> None:
    """Fill in the modes and the weights."""
    spec = placement.spec
    spec.replicaMode = spec.replicaMode or placements.DIVIDED
    spec.rollout = spec.rollout or placements.CLUSTER_BY_CLUSTER
    for choice in spec.clusters:
        set_defaults(choice, weight=1)


def validate_placement(placement: Placement, errors: FieldErrors) -> None:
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
        errors.between(f"{path}.weight", choice.weight, 0, WEIGHT_MAX)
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
    message: Message, path: str, name_field: str, selector_field: str, errors: FieldErrors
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
