"""Validation of validating and mutating webhook configurations.

Source: Kubernetes' pkg/apis/admissionregistration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import labels, webhook_client_config
from holdfast.api.values import names
from holdfast.control.validation.admission.policies import (
    FAILURE_POLICIES,
    MATCH_POLICIES,
    validate_conditions,
    validate_rule,
)

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api
    from holdfast.api.objects.field_errors import FieldErrors

    Webhook = api.ValidatingWebhook | api.MutatingWebhook
    Configuration = api.ValidatingWebhookConfiguration | api.MutatingWebhookConfiguration

TIMEOUT_MAX_S = 30
REINVOCATIONS = ("IfNeeded", "Never")
REVIEWS = ("v1", "v1beta1")
"""The supported AdmissionReview versions. The first that a webhook accepts is used."""
SIDE_EFFECTS = ("None", "NoneOnDryRun")
"""The allowed values of `sideEffects`."""


def validate(configuration: Configuration, errors: FieldErrors) -> None:
    """Validate each webhook of a configuration, and that their names are unique."""
    seen: set[str] = set()
    webhooks: Sequence[Webhook] = configuration.Webhooks
    for index, webhook in enumerate(webhooks):
        path = f"webhooks[{index}]"
        _validate_webhook(webhook, path, errors)
        reviews_path = f"{path}.admissionReviewVersions"
        if webhook.admissionReviewVersions:
            validate_review_versions(webhook.admissionReviewVersions, REVIEWS, reviews_path, errors)
        else:
            errors.required(reviews_path, f"must specify one of {', '.join(REVIEWS)}")
        if webhook.name:
            errors.unique(f"{path}.name", webhook.name, seen)


def validate_mutating(configuration: api.MutatingWebhookConfiguration, errors: FieldErrors) -> None:
    """Validate a mutating configuration, including each webhook's reinvocationPolicy."""
    validate(configuration, errors)
    for index, webhook in enumerate(configuration.Webhooks):
        path = f"webhooks[{index}].reinvocationPolicy"
        errors.among(path, webhook.reinvocationPolicy, REINVOCATIONS)


def _validate_webhook(webhook: Webhook, path: str, errors: FieldErrors) -> None:
    # `names.subdomain` returns the violated rule, so an empty result means that the name is valid.
    errors.name(f"{path}.name", webhook.name, names.subdomain(webhook.name) if webhook.name else "")
    if webhook.name.count(".") < 2 and webhook.name and not names.subdomain(webhook.name):
        message = "should be a domain with at least three segments separated by dots"
        errors.invalid(f"{path}.name", webhook.name, message)
    for index, rule in enumerate(webhook.rules):
        validate_rule(rule, f"{path}.rules[{index}]", errors)
    errors.among(f"{path}.failurePolicy", webhook.failurePolicy, FAILURE_POLICIES)
    errors.among(f"{path}.matchPolicy", webhook.matchPolicy, MATCH_POLICIES)
    if not webhook.HasField("sideEffects"):
        errors.required(f"{path}.sideEffects", f"must specify one of {', '.join(SIDE_EFFECTS)}")
    elif webhook.sideEffects not in SIDE_EFFECTS:
        errors.unsupported(f"{path}.sideEffects", webhook.sideEffects, SIDE_EFFECTS)
    if not 0 < webhook.timeoutSeconds <= TIMEOUT_MAX_S:
        message = f"the timeout value must be between 1 and {TIMEOUT_MAX_S} seconds"
        errors.invalid(f"{path}.timeoutSeconds", webhook.timeoutSeconds, message)
    labels.validate_selector(webhook.namespaceSelector, f"{path}.namespaceSelector", errors)
    labels.validate_selector(webhook.objectSelector, f"{path}.objectSelector", errors)
    webhook_client_config.validate(webhook.clientConfig, f"{path}.clientConfig", errors)
    validate_conditions(webhook.matchConditions, f"{path}.matchConditions", errors)


def validate_review_versions(
    versions: Sequence[str], supported: Sequence[str], path: str, errors: FieldErrors
) -> None:
    """Validate the review versions that an admission or conversion webhook accepts."""
    for index, version in enumerate(versions):
        if version in versions[:index]:
            errors.invalid(f"{path}[{index}]", version, "duplicate version")
        elif violation := names.label_1035(version):
            errors.invalid(f"{path}[{index}]", version, violation)
    if set(versions).isdisjoint(supported):
        message = f"must include at least one of {', '.join(supported)}"
        errors.invalid(path, list(versions), message)
