"""Adapts mutating admission policies and mutating webhooks to one `Mutator` interface."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from holdfast.api import codec, patches
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.control import cel
from holdfast.control.admission import matching, policies
from holdfast.control.admission.mutations import MutationError, PolicyMutations
from holdfast.control.admission.request import (
    SUBRESOURCE_KINDS,
    AdmissionAttributes,
    Tree,
    from_version,
)
from holdfast.control.cache import Cache
from holdfast.control.registry.admission.bound_policies import (
    BoundPolicy,
    PolicyConfigurationError,
    params_of,
)
from holdfast.control.registry.admission.costs import within_budget
from holdfast.control.registry.admission.webhooks import AdmissionWebhook, WebhookDispatcher
from holdfast.control.validation import objects

IF_NEEDED = "IfNeeded"


class MutationResult(NamedTuple):
    """The result of one mutator."""

    tree: Tree | None
    """The object afterwards, defaulted and in the storage version."""
    warnings: tuple[str, ...] = ()


class Mutator(Protocol):
    """A mutating policy or webhook.

    `id` is unique among mutators. `reinvoke` says whether it wants to be reinvoked after later
    changes.
    """

    @property
    def id(self) -> str: ...

    @property
    def reinvoke(self) -> bool: ...

    async def mutate(self, request: AdmissionAttributes) -> MutationResult | None:
        """Return the mutated object, or None if the mutator does not match the request.

        Raises ApiError if the write is denied.
        """


class WebhookMutator:
    """A mutator that calls one webhook."""

    def __init__(self, webhook: AdmissionWebhook, dispatcher: WebhookDispatcher) -> None:
        self.id = webhook.id
        self.reinvoke = webhook.spec.reinvocationPolicy == IF_NEEDED
        self._webhook, self._dispatcher = webhook, dispatcher

    async def mutate(self, request: AdmissionAttributes) -> MutationResult | None:
        """Call the webhook and apply its JSON patch. See `Mutator.mutate`."""
        matched = await self._dispatcher.match(self._webhook, request)
        if matched is None:
            return None
        response = await self._dispatcher.call(self._webhook, matched, mutating=True)
        if response is None:
            return MutationResult(request.new)
        if not response.patch:
            return MutationResult(request.new, response.warnings)
        name = self._webhook.spec.name
        if matched.new is None:
            raise unsupported_patch_error(name)
        try:
            tree = patches.json_patch(matched.new, response.patch)
        except ApiError as error:
            raise _internal_error(error.message) from None
        if not isinstance(tree, dict):
            raise _internal_error(
                f'admission webhook "{name}" returned a patch that yields no object'
            )
        return MutationResult(to_storage_form(matched, tree), response.warnings)


class BoundPolicyMutator:
    """A mutator that evaluates one policy with one binding and one parameter object.

    `access` is the authorization function behind CEL's `authorizer` variable.
    """

    def __init__(self, policy: Any, binding: Any, params: Tree | None, access: Any) -> None:
        self._policy, self._binding = policy, binding
        metadata = (params or {}).get("metadata") or {}
        params_name = f"{metadata.get('namespace', '')}/{metadata.get('name', '')}"
        self.id = f"{policy.metadata.name}/{binding.metadata.name}/{params_name}"
        self.reinvoke = policy.spec.reinvocationPolicy == IF_NEEDED
        self._mutations = PolicyMutations(policy, access, params)

    async def mutate(self, request: AdmissionAttributes) -> MutationResult | None:
        """Apply the policy's mutations in order. See `Mutator.mutate`."""
        version = matching.matches(self._policy.spec.matchConstraints, request)
        versioned = request.in_version(version)
        if not await self._evaluate(lambda budget: self._mutations.matches(versioned, budget)):
            return None
        for index in range(len(self._mutations)):
            versioned = request.in_version(version)
            tree = await self._evaluate(
                lambda budget: self._mutations.apply(index, versioned, budget)  # noqa: B023
            )
            if tree is not None:
                request = replace(request, new=to_storage_form(versioned, tree, strict=True))
        return MutationResult(request.new)

    async def _evaluate(self, evaluate: Callable[[cel.CostBudget], Any]) -> Any:
        """Run a CEL evaluation and return its result.

        If it fails, raise ApiError, or return None if the policy's failurePolicy is Ignore.
        """
        try:
            return await within_budget(evaluate)
        except (MutationError, cel.BudgetError) as error:
            if self._policy.spec.failurePolicy == policies.IGNORE:
                return None
            raise _denial_error(self._policy, self._binding, str(error)) from None


def policy_mutators(
    bound_policies: Sequence[BoundPolicy], request: AdmissionAttributes, cache: Cache, access: Any
) -> Iterator[BoundPolicyMutator]:
    """Yield a mutator for each matching policy, binding and parameter object.

    Raises ApiError for a misconfigured binding, unless the policy's failurePolicy is Ignore.
    """
    for policy, bindings in bound_policies:
        if request.new is None or not matching.matches(policy.spec.matchConstraints, request):
            continue
        for binding in bindings:
            resources = binding.spec.matchResources
            if binding.spec.HasField("matchResources") and not matching.matches(resources, request):
                continue
            try:
                params = params_of(policy.spec, binding, request, cache)
            except PolicyConfigurationError as error:
                if policy.spec.failurePolicy != policies.IGNORE:
                    raise _denial_error(
                        policy, binding, f"failed to configure binding: {error}"
                    ) from None
                continue
            for param in params:
                yield BoundPolicyMutator(policy, binding, param, access)


def to_storage_form(request: AdmissionAttributes, tree: Tree, *, strict: bool = False) -> Tree:
    """Return a mutated object converted to the storage version and defaulted."""
    if request.subresource in SUBRESOURCE_KINDS:
        return tree
    kind = request.kind
    if request.version and request.version != kind.version:
        tree = from_version(tree, kind, request.version)
    message = decode(kind, tree, strict=strict)
    objects.default(kind, message)
    return codec.to_json(message, kind)


def decode(kind: Kind, tree: Tree, *, strict: bool = False) -> Any:
    """Decode a mutated object, dropping unknown fields.

    With `strict`, unknown fields are errors instead. Policies set it, because they are written for
    specific kinds.
    """
    message, causes = codec.decode_as(kind, tree)
    errors = [cause for cause in causes if strict or not codec.is_unknown(cause)]
    if errors:
        raise _internal_error(", ".join(map(str, errors)))
    return message


def unsupported_patch_error(webhook: str) -> ApiError:
    """Return the error for a webhook that patched a request that has no object to modify."""
    message = (
        f'admission webhook "{webhook}" attempted to modify the object,'
        " which is not supported for this operation"
    )
    return _internal_error(message)


def _denial_error(policy: Any, binding: Any, message: str) -> ApiError:
    names = f"policy '{policy.metadata.name}' with binding '{binding.metadata.name}'"
    return ApiError(Reason.INVALID, f"{names} denied request: {message}")


def _internal_error(message: str) -> ApiError:
    return ApiError(Reason.INTERNAL, f"Internal error occurred: {message}")
