"""The strategies (kind-specific steps of a write) of admission policies and their bindings.

A policy reads parameter objects on its author's behalf, so the author must be allowed to read them.
Otherwise a policy's messages could reveal the contents of any Secret.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from typing import Any

from holdfast.api.errors import ApiError, Cause, CauseReason, invalid
from holdfast.api.identity import ADMINS
from holdfast.api.kinds import Kind
from holdfast.control.access.authorization import decide
from holdfast.control.admission import typechecking
from holdfast.control.cache.served_kinds import by_kind, by_resource
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy

ANY = "*"


class PolicyStrategy(Strategy):
    """Requires that a caller who sets `paramKind` may read every object of that kind."""

    checks_permissions = True

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        """Raise ApiError Invalid if the caller may not read every object of `paramKind`."""
        param_kind = new.spec.paramKind
        if not new.spec.HasField("paramKind") or (
            old is not None and old.spec.paramKind == param_kind
        ):
            return
        if not _caller_may(context, "get", _resource(param_kind, context), ANY, ANY):
            param_text = f"(kind={param_kind.kind}, apiVersion={param_kind.apiVersion})"
            message = (
                'must have "get" permission on all objects of the referenced paramKind '
                f"{param_text}"
            )
            raise _forbidden_field(new, "spec.paramKind", message, context)


class ValidatingPolicyStrategy(PolicyStrategy):
    """Also writes type-checking warnings into a validating policy's status, in the same write."""

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        """Check the caller's permission, and type-check the expressions if the spec has changed."""
        super().admit(new, old, context)
        if old is not None and not self.spec_changed(new, old):
            return
        new.status.observedGeneration = 1 if old is None else old.metadata.generation + 1
        new.status.ClearField("typeChecking")
        view, param_kind_ref = context.view, new.spec.paramKind

        def find(group: str, version: str, plural: str) -> Kind | None:
            try:
                return by_resource(view, f"{plural}.{group}" if group else plural, version)
            except ApiError:
                return None

        parameter_kind = None
        if param_kind_ref.kind:
            with contextlib.suppress(ApiError):
                parameter_kind = by_kind(view, param_kind_ref.apiVersion, param_kind_ref.kind)
        new.status.typeChecking.SetInParent()
        for path, warning in typechecking.warnings(new, find, parameter_kind):
            new.status.typeChecking.expressionWarnings.add(fieldRef=path, warning=warning)


class PolicyBindingStrategy(Strategy):
    """Requires that a caller who sets `paramRef` may read the objects that it refers to.

    `policies` is the resource of the policies that are bound.
    """

    checks_permissions = True

    def __init__(self, policies: str) -> None:
        self._policies = policies

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        """Raise ApiError Invalid if the caller may not read the objects that `paramRef` selects."""
        spec = new.spec
        if not spec.HasField("paramRef"):
            return
        if old is not None and (old.spec.paramRef, old.spec.policyName) == (
            spec.paramRef,
            spec.policyName,
        ):
            return
        policy = context.view.get(self._policies, "", spec.policyName)
        has_param_kind = policy is not None and policy.message.spec.HasField("paramKind")
        resource = (
            _resource(policy.message.spec.paramKind, context) if policy and has_param_kind else ANY
        )
        verb, ref = "get" if spec.paramRef.name else "list", spec.paramRef
        if not _caller_may(context, verb, resource, ref.namespace, ref.name):
            message = f'does not have "{verb}" permission on the object referenced by paramRef'
            raise _forbidden_field(new, "spec.paramRef", message, context)


def _caller_may(
    context: RequestContext, verb: str, resource: str, namespace: str, name: str
) -> bool:
    caller, view = context.caller, context.view
    if ADMINS in caller.groups:
        return True
    return decide(caller, verb, resource, namespace=namespace, name=name, view=view).allowed


def _resource(kind: Any, context: RequestContext) -> str:
    """Return the resource of a `paramKind`, or "*" for all resources if the kind is unknown."""
    try:
        return by_kind(context.view, kind.apiVersion, kind.kind).resource
    except ApiError:
        return ANY


def _forbidden_field(new: Any, path: str, message: str, context: RequestContext) -> ApiError:
    detail = f"Forbidden: user {context.caller.name} {message}"
    cause = Cause(CauseReason.FORBIDDEN, path, detail)
    return invalid(type(new).__name__, new.metadata.name, [cause])


STRATEGIES = {
    "mutatingadmissionpolicies.admissionregistration.k8s.io": PolicyStrategy(),
    "mutatingadmissionpolicybindings.admissionregistration.k8s.io": PolicyBindingStrategy(
        "mutatingadmissionpolicies.admissionregistration.k8s.io"
    ),
    "validatingadmissionpolicies.admissionregistration.k8s.io": ValidatingPolicyStrategy(),
    "validatingadmissionpolicybindings.admissionregistration.k8s.io": PolicyBindingStrategy(
        "validatingadmissionpolicies.admissionregistration.k8s.io"
    ),
}
