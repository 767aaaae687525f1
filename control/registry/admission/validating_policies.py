"""Evaluates ValidatingAdmissionPolicies, and applies their bindings' validation actions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import orjson
import structlog

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.api.kinds import Kind
from holdfast.control import cel
from holdfast.control.admission import matching, policies
from holdfast.control.admission.request import AdmissionAttributes
from holdfast.control.audit import recording
from holdfast.control.cache import Cache
from holdfast.control.registry.admission.bound_policies import (
    VALIDATING_BINDINGS,
    VALIDATING_POLICIES,
    BoundPolicies,
    BoundPolicy,
    PolicyConfigurationError,
    params_of,
)
from holdfast.control.registry.admission.costs import within_budget
from holdfast.control.registry.admission.history import AdmissionHistory
from holdfast.control.store.commands import Key

ANNOTATION_CHARACTERS_MAX = 10 * 1024

log = structlog.get_logger()


class ValidatingPolicies:
    """The bound validating policies. `access` is the authorizer that their expressions can call."""

    def __init__(
        self, cache: Cache, access: Callable[..., Any], history: AdmissionHistory | None = None
    ) -> None:
        self._history = history or AdmissionHistory()
        self._cache = cache
        self._access = access
        self._bound = BoundPolicies(cache, VALIDATING_POLICIES, VALIDATING_BINDINGS)

    @property
    def any(self) -> bool:
        """Whether any policy is bound."""
        return bool(self._bound.all)

    def candidates(self, kind: Kind | None, operation: str, subresource: str) -> list[BoundPolicy]:
        """Return the policies whose resource rules match, without looking at the object."""
        return self._bound.candidates(kind, operation, subresource)

    async def validate(
        self, bound_policies: Sequence[BoundPolicy], request: AdmissionAttributes
    ) -> tuple[str, ...]:
        """Evaluate the policies and return their warnings. Raises ApiError if one denies."""
        warnings: list[str] = []
        for bound_policy in bound_policies:
            version = matching.matches(bound_policy.policy.spec.matchConstraints, request)
            if not version:
                continue
            versioned = request.in_version(version)
            for binding in bound_policy.bindings:
                spec = binding.spec
                if spec.HasField("matchResources") and not matching.matches(
                    spec.matchResources, request
                ):
                    continue
                guard = Key(VALIDATING_BINDINGS, "", binding.metadata.name)
                try:
                    for denial in await self._denials(bound_policy.policy, binding, versioned):
                        warnings += _apply_actions(bound_policy.policy, binding, request, denial)
                except ApiError as error:
                    self._history.record_decision(guard, request, error.message)
                    raise
                self._history.record_decision(guard, request)
        return tuple(warnings)

    async def _denials(
        self, policy: Any, binding: Any, request: AdmissionAttributes
    ) -> Sequence[policies.PolicyDenial]:
        try:
            params = params_of(policy.spec, binding, request, self._cache)
        except PolicyConfigurationError as error:
            if policy.spec.failurePolicy == policies.IGNORE:
                return ()
            raise _denial_error(
                request, policy, binding, f"failed to configure binding: {error}"
            ) from None
        denials: list[policies.PolicyDenial] = []
        for param in params:
            evaluate = partial(policies.evaluate_policy, policy, request, self._access, param)
            try:
                evaluation = await within_budget(evaluate)
            except cel.BudgetError as exceeded:
                if policy.spec.failurePolicy != policies.IGNORE:
                    denials.append(policies.PolicyDenial(str(exceeded)))
                continue
            denials += evaluation.denials
            for key, value in evaluation.audit_annotations.items():
                text = value[:ANNOTATION_CHARACTERS_MAX]
                recording.record_annotation(key, text)
                log.info("admission", note=key, value=text, of=request.display_name)
        return denials


def _apply_actions(
    policy: Any, binding: Any, request: AdmissionAttributes, denial: policies.PolicyDenial
) -> list[str]:
    """Apply a binding's actions to a failure, and return the warnings. Deny raises ApiError."""
    actions = binding.spec.validationActions
    name, binding_name = policy.metadata.name, binding.metadata.name
    if "Audit" in actions:
        failure = {
            "message": denial.message[:ANNOTATION_CHARACTERS_MAX],
            "policy": name,
            "binding": binding_name,
            "validationActions": list(actions),
        }
        recording.record_annotation(recording.POLICY_FAILURE, orjson.dumps(failure).decode())
        log.info(
            "admission",
            policy=name,
            binding=binding_name,
            failure=denial.message,
            of=request.display_name,
        )
    if "Deny" in actions:
        raise _denial_error(request, policy, binding, denial.message, denial.reason)
    if "Warn" not in actions:
        return []
    return [
        f"Validation failed for ValidatingAdmissionPolicy '{name}'"
        f" with binding '{binding_name}': {denial.message}"
    ]


def _denial_error(
    request: AdmissionAttributes,
    policy: Any,
    binding: Any,
    detail: str,
    reason: Reason = Reason.INVALID,
) -> ApiError:
    denial_text = (
        f"ValidatingAdmissionPolicy '{policy.metadata.name}' with binding "
        f"'{binding.metadata.name}' denied request: {detail}"
    )
    cause = Cause(CauseReason.INVALID, "", denial_text)
    message = f"{request.display_name} is forbidden: {denial_text}"
    return ApiError(reason, message, request.kind.kind, request.name, (cause,))
