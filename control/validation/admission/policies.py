"""Validation of ValidatingAdmissionPolicies and their bindings.

The module also has the checks that mutating policies and webhook configurations need too.
Expressions are compiled here, so a policy that could never be evaluated is rejected when it is
written. Source: Kubernetes' pkg/apis/admissionregistration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import labels
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.control.admission.expressions import PolicyEnvironment
    from holdfast.control.cel.types import CelType
    from holdfast.control.validation.admission.defaults import Binding, Policy

CONDITIONS_MAX = 64
AUDIT_ANNOTATIONS_MAX = 20
AUDIT_ANNOTATION_BYTES_MAX = 5 * 1024
ACTIONS = ("Audit", "Deny", "Warn")
FAILURE_POLICIES = ("Fail", "Ignore")
_OPERATIONS = ("*", "CONNECT", "CREATE", "DELETE", "UPDATE")
MATCH_POLICIES = ("Equivalent", "Exact")
_REASONS = ("Forbidden", "Invalid", "RequestEntityTooLarge")
_SCOPES = ("*", "Cluster", "Namespaced")
_IDENTIFIER = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*")


def validate_policy(policy: api.ValidatingAdmissionPolicy, errors: FieldErrors) -> None:
    """Validate a ValidatingAdmissionPolicy, and compile all its expressions."""
    from holdfast.control.admission.expressions import PolicyEnvironment
    from holdfast.control.cel.types import BOOL, STRING

    spec = policy.spec
    validate_common(policy, errors)
    environment = validate_variables(
        spec.variables, PolicyEnvironment(spec.HasField("paramKind")), errors
    )
    if not spec.validations and not spec.auditAnnotations:
        for name in ("validations", "auditAnnotations"):
            errors.required(
                f"spec.{name}", "validations or auditAnnotations must contain at least one item"
            )
    for index, validation in enumerate(spec.validations):
        path = f"spec.validations[{index}]"
        validate_expression(f"{path}.expression", validation.Expression, environment, errors, BOOL)
        if source := validation.messageExpression:
            no_authorizer = environment._replace(access=False)  # hides the `authorizer` variable
            validate_expression(f"{path}.messageExpression", source, no_authorizer, errors, STRING)
        if validation.message and not validation.message.strip():
            errors.invalid(f"{path}.message", validation.message, "must be non-empty if specified")
        elif "\n" in validation.message.strip():
            errors.invalid(f"{path}.message", validation.message, "must not contain line breaks")
        if validation.HasField("reason") and validation.reason not in _REASONS:
            errors.unsupported(f"{path}.reason", validation.reason, _REASONS)
    _validate_audit_annotations(policy, environment, errors)


def _validate_audit_annotations(
    policy: api.ValidatingAdmissionPolicy, environment: PolicyEnvironment, errors: FieldErrors
) -> None:
    from holdfast.control.cel.types import NULL, STRING

    annotations, path = policy.spec.auditAnnotations, "spec.auditAnnotations"
    if len(annotations) > AUDIT_ANNOTATIONS_MAX:
        errors.too_many(path, len(annotations), AUDIT_ANNOTATIONS_MAX)
    keys: set[str] = set()
    for index, annotation in enumerate(annotations):
        key = f"{policy.metadata.name}/{annotation.key}"
        errors.rule(f"{path}[{index}].key", key, names.qualified(key))
        errors.unique(f"{path}[{index}].key", annotation.key, keys)
        if len(annotation.valueExpression.encode()) > AUDIT_ANNOTATION_BYTES_MAX:
            errors.too_long(f"{path}[{index}].valueExpression", AUDIT_ANNOTATION_BYTES_MAX)
        else:
            path_of_value = f"{path}[{index}].valueExpression"
            validate_expression(
                path_of_value, annotation.valueExpression, environment, errors, STRING, NULL
            )


def validate_common(policy: Policy, errors: FieldErrors) -> None:
    """Validate the fields that validating and mutating policies share."""
    spec = policy.spec
    errors.among("spec.failurePolicy", spec.failurePolicy, FAILURE_POLICIES)
    if spec.HasField("paramKind"):
        for name in ("apiVersion", "kind"):
            if not getattr(spec.paramKind, name):
                errors.required(f"spec.paramKind.{name}")
    if not spec.HasField("matchConstraints"):
        errors.required("spec.matchConstraints")
    else:
        _validate_resources(spec.matchConstraints, "spec.matchConstraints", errors)
        if not spec.matchConstraints.resourceRules:
            errors.required("spec.matchConstraints.resourceRules")
    has_params = spec.HasField("paramKind")
    validate_conditions(spec.matchConditions, "spec.matchConditions", errors, params=has_params)


def validate_conditions(
    conditions: Sequence[api.MatchCondition],
    path: str,
    errors: FieldErrors,
    *,
    params: bool = False,
) -> None:
    """Validate the matchConditions of a policy or a webhook.

    `params` is whether the expressions may use the `params` variable.
    """
    if not conditions:
        return
    from holdfast.control.admission.expressions import PolicyEnvironment
    from holdfast.control.cel.types import BOOL

    if len(conditions) > CONDITIONS_MAX:
        errors.too_many(path, len(conditions), CONDITIONS_MAX)
    seen: set[str] = set()
    environment = PolicyEnvironment(params)
    for index, condition in enumerate(conditions):
        item_path, source = f"{path}[{index}]", condition.expression
        validate_expression(f"{item_path}.expression", source, environment, errors, BOOL)
        errors.name(f"{item_path}.name", condition.name, names.qualified(condition.name))
        if condition.name:
            errors.unique(f"{item_path}.name", condition.name, seen)


def validate_variables(
    variables: Sequence[api.Variable], environment: PolicyEnvironment, errors: FieldErrors
) -> PolicyEnvironment:
    """Validate a policy's variables, and return the environment that declares them."""
    declared: list[tuple[str, Any]] = []
    for index, variable in enumerate(variables):
        path = f"spec.variables[{index}]"
        if not variable.Name.strip():
            errors.required(f"{path}.name", "name is not specified")
        elif not _IDENTIFIER.fullmatch(variable.Name):
            errors.invalid(f"{path}.name", variable.Name, "must be a valid CEL identifier")
        environment = environment._replace(variables=tuple(declared))
        result_type = validate_expression(
            f"{path}.expression", variable.Expression, environment, errors
        )
        if result_type is not None:
            declared.append((variable.Name, result_type))
    return environment._replace(variables=tuple(declared))


def validate_expression(
    path: str, source: str, environment: PolicyEnvironment, errors: FieldErrors, *results: CelType
) -> CelType | None:
    """Compile an expression and return its result type, or None if it does not compile.

    `results` are the CEL types that the expression may have. If none are given, any type is valid.
    """
    from holdfast.control.admission.expressions import compile_expression
    from holdfast.control.cel import CompileError

    if not source.strip():
        errors.required(path, "expression is not specified")
        return None
    try:
        result_type = compile_expression(source, environment).result
    except CompileError as error:
        errors.invalid(path, source, f"compilation failed: {error}")
        return None
    if results and result_type not in results:
        wanted = str(results[0]) if len(results) == 1 else f"one of [{' '.join(map(str, results))}]"
        errors.invalid(path, source, f"must evaluate to {wanted} but got {result_type}")
    return result_type


def _validate_resources(resources: api.MatchResources, path: str, errors: FieldErrors) -> None:
    errors.one_of(f"{path}.matchPolicy", resources.matchPolicy, MATCH_POLICIES)
    labels.validate_selector(resources.namespaceSelector, f"{path}.namespaceSelector", errors)
    labels.validate_selector(resources.objectSelector, f"{path}.objectSelector", errors)
    for name in ("resourceRules", "excludeResourceRules"):
        for index, rule in enumerate(getattr(resources, name)):
            rule_path = f"{path}.{name}[{index}]"
            for name_index, resource_name in enumerate(rule.resourceNames):
                name_path = f"{rule_path}.resourceNames[{name_index}]"
                errors.rule(name_path, resource_name, names.path_segment(resource_name))
                if resource_name in rule.resourceNames[:name_index]:
                    errors.duplicate(name_path, resource_name)
            validate_rule(rule.ruleWithOperations, rule_path, errors)


def validate_rule(rule: api.RuleWithOperations, path: str, errors: FieldErrors) -> None:
    """Validate a rule that matches operations on resources."""
    lists = {
        "operations": (rule.operations, "operations"),
        "apiGroups": (rule.rule.apiGroups, "API groups"),
        "apiVersions": (rule.rule.apiVersions, "API versions"),
    }
    for name, (values, description) in lists.items():
        if not values:
            errors.required(f"{path}.{name}")
        if len(values) > 1 and "*" in values:
            message = f"if '*' is present, must not specify other {description}"
            errors.invalid(f"{path}.{name}", list(values), message)
    for index, entry in enumerate(rule.operations):
        errors.among(f"{path}.operations[{index}]", entry, _OPERATIONS)
    for index, entry in enumerate(rule.rule.apiVersions):
        if not entry:
            errors.required(f"{path}.apiVersions[{index}]")
    _validate_patterns(rule.rule.resources, f"{path}.resources", errors)
    if rule.rule.HasField("scope") and rule.rule.scope not in _SCOPES:
        errors.unsupported(f"{path}.scope", rule.rule.scope, _SCOPES)


def _validate_patterns(patterns: Sequence[str], path: str, errors: FieldErrors) -> None:
    """Validate resource patterns. A pattern must not be listed with a wildcard that covers it."""
    if not patterns:
        errors.required(path)
    seen: set[str] = set()
    for index, pattern in enumerate(patterns):
        if not pattern:
            errors.required(f"{path}[{index}]")
        resource, slash, subresource = pattern.partition("/")
        if slash:
            for wider in (f"{resource}/*", f"*/{subresource}"):
                if wider in seen:
                    message = f"if '{wider}' is present, must not specify {pattern}"
                    errors.invalid(f"{path}[{index}]", pattern, message)
        seen.add(pattern)
    if len(patterns) > 1 and "*/*" in patterns:
        message = "if '*/*' is present, must not specify other resources"
        errors.invalid(path, list(patterns), message)
    if "*" in patterns and any("/" not in pattern and pattern != "*" for pattern in patterns):
        message = "if '*' is present, must not specify other resources without subresources"
        errors.invalid(path, list(patterns), message)


def validate_binding(binding: api.ValidatingAdmissionPolicyBinding, errors: FieldErrors) -> None:
    """Validate a ValidatingAdmissionPolicyBinding."""
    validate_common_binding(binding, errors)
    actions, path = binding.spec.validationActions, "spec.validationActions"
    for index, action in enumerate(actions):
        errors.among(f"{path}[{index}]", action, ACTIONS)
        if action in actions[:index]:
            errors.duplicate(f"{path}[{index}]", action)
    if not actions:
        errors.required(path, "at least one validation action is required")
    if {"Deny", "Warn"} <= set(actions):
        message = "must not contain both Deny and Warn: a denial already includes the message"
        errors.invalid(path, list(actions), message)


def validate_common_binding(binding: Binding, errors: FieldErrors) -> None:
    """Validate the fields that both kinds of binding share."""
    spec = binding.spec
    errors.name("spec.policyName", spec.policyName, names.subdomain(spec.policyName))
    if spec.HasField("paramRef"):
        _validate_params(spec.paramRef, "spec.paramRef", errors)
    if spec.HasField("matchResources"):
        _validate_resources(spec.matchResources, "spec.matchResources", errors)


def _validate_params(params: api.ParamRef, path: str, errors: FieldErrors) -> None:
    if params.name:
        errors.rule(f"{path}.name", params.name, names.path_segment(params.name))
    if params.HasField("selector"):
        labels.validate_selector(params.selector, f"{path}.selector", errors)
        if params.name:
            for name in ("name", "selector"):
                errors.forbidden(f"{path}.{name}", "name and selector are mutually exclusive")
    elif not params.name:
        errors.required(path, "one of name or selector must be specified")
    errors.one_of(
        f"{path}.parameterNotFoundAction", params.parameterNotFoundAction, ("Deny", "Allow")
    )
