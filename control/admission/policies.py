"""Evaluation of a ValidatingAdmissionPolicy.

As in Kubernetes, an expression that fails to evaluate denies the request, unless the policy's
failurePolicy is Ignore.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.errors import Reason
from holdfast.control import cel
from holdfast.control.admission.authorizer import CelAuthorizer, Decide, ResourceCheck
from holdfast.control.admission.expressions import (
    PolicyEnvironment,
    compile_expression,
    compile_variables,
)
from holdfast.control.admission.request import AdmissionAttributes, Tree
from holdfast.control.cel.types import BOOL, STRING
from holdfast.control.cel.values import LazyObject, Value

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1 import admissionregistration_pb2 as api

MESSAGE_BYTES_MAX = 5 * 1024
IGNORE = "Ignore"


class PolicyDenial(NamedTuple):
    """One reason why a policy denies a request."""

    message: str
    reason: Reason = Reason.INVALID


@dataclass(slots=True)
class PolicyResult:
    """The result of evaluating a policy."""

    denials: list[PolicyDenial] = field(default_factory=list)
    """The failed validations. The request passes if there are none."""
    audit_annotations: dict[str, str] = field(default_factory=dict)
    """The policy's audit annotations."""


class PolicyActivation:
    """The variable bindings and cost budget for one policy, request and parameter object.

    `decide` makes the authorization decisions behind the CEL variable `authorizer`.
    """

    def __init__(
        self,
        request: AdmissionAttributes,
        decide: Decide,
        params: Tree | None,
        budget: cel.CostBudget,
    ) -> None:
        cel_authorizer = CelAuthorizer(request.caller, decide)
        resource_check = ResourceCheck(
            cel_authorizer,
            request.kind.resource,
            request.subresource,
            request.namespace,
            request.name,
        )
        self.budget = budget
        self.bindings: dict[str, Value] = {
            "object": request.new,
            "oldObject": request.old,
            "request": request.to_admission_request(),
            "namespaceObject": request.namespace_object,
            "params": params,
            "authorizer": cel_authorizer,
            "authorizer.requestResource": resource_check,
        }

    def add_variables(self, programs: dict[str, cel.CelProgram]) -> None:
        """Bind the policy's variables. Each is evaluated once, on first use."""
        cache: dict[str, Any] = {}

        def read(name: str) -> Value:
            if name not in cache:
                try:
                    cache[name] = self.evaluate(programs[name])
                except cel.EvaluationError as error:
                    cache[name] = error
            if isinstance(cache[name], cel.EvaluationError):
                raise cache[name]
            return cache[name]

        self.bindings["variables"] = LazyObject(read, frozenset(programs))

    def evaluate(self, program: cel.CelProgram) -> Value:
        """Evaluate an expression. Raises EvaluationError or BudgetError."""
        return program.evaluate(self.bindings, self.budget)


def conditions_match(
    conditions: Sequence[api.MatchCondition],
    environment: PolicyEnvironment,
    activation: PolicyActivation,
) -> bool:
    """Return whether all match conditions hold.

    A false condition takes precedence over one that fails to evaluate. Raises CompileError or
    EvaluationError.
    """
    first_error: cel.EvaluationError | None = None
    for condition in conditions:
        try:
            program = compile_expression(condition.expression, environment, BOOL)
            if activation.evaluate(program) is not True:
                return False
        except cel.EvaluationError as error:
            first_error = first_error or error
    if first_error is not None:
        raise first_error
    return True


def evaluate_policy(
    policy: api.ValidatingAdmissionPolicy,
    request: AdmissionAttributes,
    decide: Decide,
    params: Tree | None,
    budget: cel.CostBudget,
) -> PolicyResult:
    """Evaluate a policy for a request. Raises BudgetError if that exceeds the cost budget."""
    spec, result = policy.spec, PolicyResult()
    activation = PolicyActivation(request, decide, params, budget)
    has_params = spec.HasField("paramKind")
    try:
        if not conditions_match(spec.matchConditions, PolicyEnvironment(has_params), activation):
            return result
        environment, variables = compile_variables(spec.variables, PolicyEnvironment(has_params))
    except (cel.CompileError, cel.EvaluationError) as error:
        _record_error(result, spec, str(error))
        return result
    activation.add_variables(variables)
    for validation in spec.validations:
        try:
            passed = activation.evaluate(
                compile_expression(validation.Expression, environment, BOOL)
            )
        except (cel.CompileError, cel.EvaluationError) as error:
            _record_error(
                result, spec, f"expression '{validation.Expression}' resulted in error: {error}"
            )
            continue
        if passed is not True:
            reason = Reason(validation.reason) if validation.reason else Reason.INVALID
            result.denials.append(
                PolicyDenial(_message(validation, environment, activation), reason)
            )
    for annotation in spec.auditAnnotations:
        try:
            value = activation.evaluate(compile_expression(annotation.valueExpression, environment))
        except (cel.CompileError, cel.EvaluationError) as error:
            _record_error(result, spec, str(error))
            continue
        if value is not None and (text := str(value).strip()):
            result.audit_annotations[f"{policy.metadata.name}/{annotation.key}"] = text
    return result


def _record_error(
    result: PolicyResult, spec: api.ValidatingAdmissionPolicySpec, reason: str
) -> None:
    """Record an evaluation error as a denial, unless the failurePolicy is Ignore."""
    if spec.failurePolicy != IGNORE:
        result.denials.append(PolicyDenial(reason))


def _message(
    validation: api.Validation, environment: PolicyEnvironment, activation: PolicyActivation
) -> str:
    """Return a failed validation's message: from messageExpression, message, or the expression."""
    text = ""
    if validation.messageExpression:
        try:
            without_authorizer = environment._replace(access=False)
            text = activation.evaluate(
                compile_expression(validation.messageExpression, without_authorizer, STRING)
            )
        except (cel.CompileError, cel.EvaluationError):
            text = ""
        text = text.strip() if isinstance(text, str) else ""
        if len(text.encode()) > MESSAGE_BYTES_MAX or "\n" in text:
            text = ""
    return (
        text or validation.message.strip() or f"failed expression: {validation.Expression.strip()}"
    )
