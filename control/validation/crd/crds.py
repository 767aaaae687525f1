"""Validation of CustomResourceDefinitions.

Source: ValidateCustomResourceDefinition in apiextensions-apiserver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from holdfast.api import codec, kinds
from holdfast.api.crd.definitions import ESTABLISHED
from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.objects import webhook_client_config
from holdfast.api.objects.field_errors import IMMUTABLE, FieldErrors
from holdfast.api.values import names
from holdfast.control.validation.admission.webhooks import validate_review_versions
from holdfast.control.validation.crd import schema_keywords, structural
from holdfast.control.validation.crd.cel_rules import rule_validation
from holdfast.control.validation.crd.shipped import is_shipped

if TYPE_CHECKING:
    from holdfast.api.apiextensions.v1 import apiextensions_pb2 as wire

REVIEWS = ("v1", "v1beta1")
"""The supported ConversionReview versions. The first that a webhook accepts is used."""
VERSIONS_MAX = 64
SELECTABLE_MAX = 8  # the limit on selectableFields per version
WARNING_MAX = 256  # the limit on characters in a deprecationWarning
APPROVED = "api-approved.kubernetes.io"
"""The annotation that CRDs in Kubernetes' own groups need: a URL, or "unapproved" and a reason."""
_PROTECTED_GROUPS = ("k8s.io", "kubernetes.io")
"""The API groups that, with their subdomains, belong to the Kubernetes project."""
_COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
"""The allowed types of an additional printer column."""
_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")
"""The allowed formats of an additional printer column."""


def validate(definition: wire.CustomResourceDefinition, errors: FieldErrors) -> None:
    """Validate a CRD, except for conflicts with other CRDs."""
    spec = definition.spec
    expected_name = f"{spec.names.plural}.{spec.group}"
    if definition.metadata.name != expected_name:
        message = 'must be spec.names.plural+"."+spec.group'
        errors.invalid("metadata.name", definition.metadata.name, message)
    elif not kinds.is_custom(expected_name):
        message = "is a built-in resource and cannot be redefined"
        errors.invalid("metadata.name", expected_name, message)
    _check_approval(definition, errors)
    errors.name("spec.group", spec.group, names.subdomain(spec.group))
    if spec.group and "." not in spec.group:
        errors.invalid("spec.group", spec.group, "should be a domain with at least one dot")
    errors.one_of("spec.scope", spec.scope, ("Cluster", "Namespaced"))
    if spec.preserveUnknownFields:
        message = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in "
        errors.invalid(
            "spec.preserveUnknownFields",
            value=True,
            detail=message + "spec.versions[*].schema instead",
        )
    _check_names(spec.names, errors)
    _check_versions(spec, errors)
    _check_conversion(definition, errors)


def validate_update(
    old: wire.CustomResourceDefinition, new: wire.CustomResourceDefinition, errors: FieldErrors
) -> None:
    """Reject changes to a CRD's immutable fields.

    The group and plural never change. The kind and scope are fixed once the CRD is Established.
    """
    is_established = any(
        condition.type == ESTABLISHED and condition.status == "True"
        for condition in old.status.conditions
    )
    fields = ["spec.group", "spec.names.plural"]
    if is_established:
        fields += ["spec.scope", "spec.names.kind"]
    for path in fields:
        read = attrgetter(path)
        if read(old) != read(new):
            errors.invalid(path, read(new), IMMUTABLE)


def validate_stored_versions(
    definition: wire.CustomResourceDefinition, errors: FieldErrors
) -> None:
    """Validate `status.storedVersions`.

    Every version that may hold objects must stay in the spec.
    """
    stored, path = list(definition.status.storedVersions), "status.storedVersions"
    if not stored:
        errors.invalid(path, stored, "must have at least one stored version")
        return
    storage_flags = {version.name: version.storage for version in definition.spec.versions}
    for name, is_storage in storage_flags.items():
        if is_storage and name not in stored:
            errors.invalid(path, stored, f"must have the storage version {name}")
    for index, name in enumerate(stored):
        if name not in storage_flags:
            message = (
                f"missing from spec.versions; {name} was previously a storage version, and must "
                f"remain in spec.versions until a storage migration ensures no data remains "
                f"persisted in {name} and removes {name} from status.storedVersions"
            )
            errors.invalid(f"{path}[{index}]", name, message)


def _check_approval(definition: wire.CustomResourceDefinition, errors: FieldErrors) -> None:
    """Require the api-approved annotation on a CRD in one of Kubernetes' protected groups."""
    group = definition.spec.group
    if not any(
        group == protected or group.endswith(f".{protected}") for protected in _PROTECTED_GROUPS
    ):
        return
    text = definition.metadata.annotations.get(APPROVED, "")
    path = f"metadata.annotations[{APPROVED}]"
    if not text:
        errors.required(path, f'protected groups must have approval annotation "{APPROVED}"')
    elif not (text.startswith("unapproved") or _is_url(text)):
        message = f'protected groups must have approval annotation "{APPROVED}" with either a URL '
        errors.invalid(path, text, f'{message}or a reason starting with "unapproved"')


def _is_url(text: str) -> bool:
    try:
        address = urlsplit(text)
    except ValueError:
        return False
    return bool(address.scheme and address.netloc)


def _check_names(crd_names: wire.CustomResourceDefinitionNames, errors: FieldErrors) -> None:
    for name in ("plural", "singular"):
        text = getattr(crd_names, name)
        errors.name(f"spec.names.{name}", text, names.label_1035(text))
    for name in ("kind", "listKind"):
        text, path = getattr(crd_names, name), f"spec.names.{name}"
        violation = names.label_1035(text.lower())
        message = "may have mixed case, but should otherwise match: "
        errors.name(path, text, message + violation if violation else "")
    if crd_names.kind and crd_names.kind == crd_names.listKind:
        message = "kind and listKind may not be the same"
        errors.invalid("spec.names.listKind", crd_names.listKind, message)
    for name in ("shortNames", "categories"):
        for index, text in enumerate(getattr(crd_names, name)):
            errors.rule(f"spec.names.{name}[{index}]", text, names.label_1035(text))


def _check_versions(spec: wire.CustomResourceDefinitionSpec, errors: FieldErrors) -> None:
    path = "spec.versions"
    if len(spec.versions) > VERSIONS_MAX:
        errors.too_many(path, len(spec.versions), VERSIONS_MAX)
        return
    version_names = [version.name for version in spec.versions]
    if len(set(version_names)) < len(version_names):
        errors.invalid(path, ",".join(version_names), "must contain unique version names")
    if sum(version.storage for version in spec.versions) != 1:
        message = "must have exactly one version marked as storage version"
        errors.invalid(path, ",".join(version_names), message)
    for index, version in enumerate(spec.versions):
        if not is_shipped(version):
            _check_version(version, f"{path}[{index}]", errors)


def _check_version(
    version: wire.CustomResourceDefinitionVersion, path: str, errors: FieldErrors
) -> None:
    errors.rule(f"{path}.name", version.name, names.label_1035(version.name))
    _check_warning(version, f"{path}.deprecationWarning", errors)
    _check_subresources(version.subresources, f"{path}.subresources", errors)
    for index, column in enumerate(version.additionalPrinterColumns):
        _check_column(column, f"{path}.additionalPrinterColumns[{index}]", errors)
    schema_path = f"{path}.schema.openAPIV3Schema"
    if not version.schema.HasField("openAPIV3Schema"):
        errors.required(schema_path)
        return
    schema, error_count = codec.to_json(version.schema.openAPIV3Schema), len(errors)
    has_status = version.subresources.HasField("status")
    schema_keywords.check_root(schema, schema_path, errors, has_status=has_status)
    structural.check(schema, schema_path, errors)
    if len(errors) == error_count:
        schema_keywords.check_defaults(schema, schema_path, errors)
        rule_validation.check(schema, schema_path, errors)
        _check_selectable(version, StructuralSchema(schema), f"{path}.selectableFields", errors)


def _check_warning(
    version: wire.CustomResourceDefinitionVersion, path: str, errors: FieldErrors
) -> None:
    if not version.HasField("deprecationWarning"):
        return
    text = version.deprecationWarning
    if not version.deprecated:
        errors.invalid(path, text, "can only be set for deprecated versions")
    if not text:
        errors.invalid(path, text, "must not be an empty string")
    elif len(text) > WARNING_MAX:
        errors.invalid(path, text, f"must be <= {WARNING_MAX} characters long")
    elif not text.isprintable():
        errors.invalid(path, text, "must only contain printable UTF-8 characters")


def _check_subresources(
    subresources: wire.CustomResourceSubresources, path: str, errors: FieldErrors
) -> None:
    if not subresources.HasField("scale"):
        return
    for name, prefix in (("specReplicasPath", ".spec."), ("statusReplicasPath", ".status.")):
        text = getattr(subresources.scale, name)
        if not text:
            errors.required(f"{path}.scale.{name}")
        elif not text.startswith(prefix):
            message = f"should be a json path under {prefix[:-1]}"
            errors.invalid(f"{path}.scale.{name}", text, message)
    text = subresources.scale.labelSelectorPath
    if text and not text.startswith((".spec.", ".status.")):
        message = "should be a json path under either .spec or .status"
        errors.invalid(f"{path}.scale.labelSelectorPath", text, message)


def _check_column(
    column: wire.CustomResourceColumnDefinition, path: str, errors: FieldErrors
) -> None:
    if not column.name:
        errors.required(f"{path}.name")
    if not column.type:
        errors.required(f"{path}.type", f"must be one of {','.join(_COLUMN_TYPES)}")
    elif column.type not in _COLUMN_TYPES:
        errors.invalid(f"{path}.type", column.type, f"must be one of {','.join(_COLUMN_TYPES)}")
    if column.format and column.format not in _FORMATS:
        errors.invalid(f"{path}.format", column.format, f"must be one of {','.join(_FORMATS)}")
    if not column.jsonPath:
        errors.required(f"{path}.jsonPath")
    elif not column.jsonPath.startswith("."):
        message = "must be a simple json path starting with ."
        errors.invalid(f"{path}.jsonPath", column.jsonPath, message)


def _check_selectable(
    version: wire.CustomResourceDefinitionVersion,
    schema: StructuralSchema,
    path: str,
    errors: FieldErrors,
) -> None:
    """Validate a version's selectableFields."""
    seen: set[str] = set()
    for index, field in enumerate(version.selectableFields):
        field_path, text = f"{path}[{index}].jsonPath", field.jsonPath
        node: StructuralSchema | None = schema
        for name in text.removeprefix(".").split("."):
            node = node.properties.get(name) if node is not None else None
        if not text:
            errors.required(field_path)
        elif text.startswith(".metadata"):
            errors.invalid(field_path, text, "must not point to fields in metadata")
        elif node is None or not text.startswith("."):
            errors.invalid(field_path, text, "is an invalid path: the schema has no such field")
        elif node.types not in (("string",), ("boolean",), ("integer",)):
            message = (
                "must point to a field of type string, boolean or integer. Enum string fields and "
            )
            errors.invalid(field_path, text, f"{message}strings with formats are allowed.")
        elif text in seen:
            errors.duplicate(field_path, text)
        seen.add(text)
    if len(seen) > SELECTABLE_MAX:
        errors.too_many(path, len(seen), SELECTABLE_MAX)


def _check_conversion(definition: wire.CustomResourceDefinition, errors: FieldErrors) -> None:
    """Validate the conversion. A webhook is required for the Webhook strategy, else forbidden."""
    conversion, path = definition.spec.conversion, "spec.conversion"
    errors.one_of(f"{path}.strategy", conversion.strategy, ("None", "Webhook"))
    webhook = conversion.webhook
    if conversion.strategy != "Webhook":
        if conversion.HasField("webhook"):
            message = "should not be set when strategy is not set to Webhook"
            errors.forbidden(f"{path}.webhook", message)
        return
    webhook_client_config.validate(webhook.clientConfig, f"{path}.webhook.clientConfig", errors)
    reviews_path = f"{path}.webhook.conversionReviewVersions"
    if webhook.conversionReviewVersions:
        validate_review_versions(webhook.conversionReviewVersions, REVIEWS, reviews_path, errors)
    else:
        errors.required(reviews_path)
