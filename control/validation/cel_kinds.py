"""The rules of the built-in kinds whose validation compiles CEL, which only the server can do.

Such a kind is declared with `validated_with_cel=True` instead of `rules`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.crd import defaulting
from holdfast.api.kinds.declaration import KindRules
from holdfast.control.validation.admission import defaults, mutating_policies, policies, webhooks
from holdfast.control.validation.crd import crds
from holdfast.control.validation.devices import claims, slices

_GROUP = "admissionregistration.k8s.io"

RULES = {
    f"validatingadmissionpolicies.{_GROUP}": KindRules(
        defaults.default_policy, policies.validate_policy
    ),
    f"validatingadmissionpolicybindings.{_GROUP}": KindRules(
        defaults.default_binding, policies.validate_binding
    ),
    f"mutatingadmissionpolicies.{_GROUP}": KindRules(
        defaults.default_policy, mutating_policies.validate_policy
    ),
    f"mutatingadmissionpolicybindings.{_GROUP}": KindRules(
        defaults.default_binding, mutating_policies.validate_binding
    ),
    f"validatingwebhookconfigurations.{_GROUP}": KindRules(
        defaults.default_webhooks, webhooks.validate
    ),
    f"mutatingwebhookconfigurations.{_GROUP}": KindRules(
        defaults.default_mutating_webhooks, webhooks.validate_mutating
    ),
    "customresourcedefinitions.apiextensions.k8s.io": KindRules(
        defaulting.default_definition, crds.validate, crds.validate_update
    ),
    "deviceclasses.resource.k8s.io": KindRules(validate=claims.validate_class),
    "resourceclaims.resource.k8s.io": KindRules(
        claims.default, claims.validate, claims.validate_update
    ),
    "resourceclaimtemplates.resource.k8s.io": KindRules(
        claims.default_template, claims.validate_template, claims.validate_update
    ),
    "resourceslices.resource.k8s.io": KindRules(
        validate=slices.validate, validate_update=slices.validate_update
    ),
}
