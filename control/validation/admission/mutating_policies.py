"""Validation of MutatingAdmissionPolicies and their bindings.

Source: Kubernetes' pkg/apis/admissionregistration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.control.validation.admission.policies import (
    validate_common,
    validate_common_binding,
    validate_expression,
    validate_variables,
)
from holdfast.control.validation.admission.webhooks import REINVOCATIONS

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.control.admission.expressions import PolicyEnvironment

OPERATIONS = ("*", "CONNECT", "CREATE", "UPDATE")
_PATCH_FIELDS = {"ApplyConfiguration": "applyConfiguration", "JSONPatch": "jsonPatch"}
"""The field that holds the expression for each patch type."""


def validate_policy(policy: api.MutatingAdmissionPolicy, errors: FieldErrors) -> None:
    """Validate a MutatingAdmissionPolicy, and compile all its expressions."""
    from holdfast.control.admission.expressions import PolicyEnvironment

    spec = policy.spec
    validate_common(policy, errors)
    _validate_operations(spec.matchConstraints, "spec.matchConstraints", errors)
    environment = validate_variables(
        spec.variables, PolicyEnvironment(spec.HasField("paramKind")), errors
    )
    if not spec.mutations:
        errors.required("spec.mutations", "mutations must contain at least one item")
    for index, mutation in enumerate(spec.mutations):
        _validate_mutation(mutation, f"spec.mutations[{index}]", environment, errors)
    errors.one_of("spec.reinvocationPolicy", spec.reinvocationPolicy, REINVOCATIONS)


def _validate_operations(resources: api.MatchResources, path: str, errors: FieldErrors) -> None:
    """Reject DELETE, which cannot be mutated, and CONNECT, which is unsupported."""
    for rule in resources.resourceRules:
        for operation in rule.ruleWithOperations.operations:
            if operation not in OPERATIONS:
                errors.unsupported(f"{path}.resourceRules.operations", operation, OPERATIONS)
            elif operation == "CONNECT":
                errors.not_implemented(
                    f"{path}.resourceRules.operations",
                    "policies do not change connections to pods: remove CONNECT",
                )


def _validate_mutation(
    mutation: Any, path: str, environment: PolicyEnvironment, errors: FieldErrors
) -> None:
    from holdfast.control.admission.expressions import CONFIGURATION, PATCH

    if mutation.patchType not in _PATCH_FIELDS:
        if mutation.patchType:
            errors.unsupported(f"{path}.patchType", mutation.patchType, _PATCH_FIELDS)
        else:
            errors.required(f"{path}.patchType")
        return
    for patch_type, name in _PATCH_FIELDS.items():
        is_selected, is_set = patch_type == mutation.patchType, mutation.HasField(name)
        if is_selected and not is_set:
            errors.required(f"{path}.{name}", f"must be specified when patchType is {patch_type}")
        elif is_selected:
            result_type = CONFIGURATION if patch_type == "ApplyConfiguration" else PATCH
            source = getattr(mutation, name).expression
            mutating = environment._replace(mutating=True)
            validate_expression(f"{path}.{name}.expression", source, mutating, errors, result_type)
        elif is_set:
            message = f"must not be specified when patchType is {mutation.patchType}"
            errors.invalid(f"{path}.{name}", f"{{{name}}}", message)


def validate_binding(binding: api.MutatingAdmissionPolicyBinding, errors: FieldErrors) -> None:
    """Validate a MutatingAdmissionPolicyBinding."""
    validate_common_binding(binding, errors)
    if binding.spec.HasField("matchResources"):
        _validate_operations(binding.spec.matchResources, "spec.matchResources", errors)
