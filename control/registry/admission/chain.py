"""Runs the admission steps for the writes of one commit, in order, and collects their results.

An intent is one requested write, and a draft is that write prepared for the store. Results are
keyed by a write's position in its request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from holdfast.api.errors import ApiError
from holdfast.api.kinds import Kind
from holdfast.control.access.authorization import decide
from holdfast.control.admission.request import AdmissionAttributes
from holdfast.control.audit import recording
from holdfast.control.cache import Cache, served_kinds
from holdfast.control.registry.admission import pod_security
from holdfast.control.registry.admission.attributes import (
    needs_admission,
    operation_of,
    operations_of,
    request_of,
    subresource_of,
)
from holdfast.control.registry.admission.bound_policies import (
    MUTATING_BINDINGS,
    MUTATING_POLICIES,
    BoundPolicies,
)
from holdfast.control.registry.admission.history import AdmissionHistory
from holdfast.control.registry.admission.mutation import MutatedIntent, MutationRun
from holdfast.control.registry.admission.mutators import (
    Mutator,
    WebhookMutator,
    policy_mutators,
    unsupported_patch_error,
)
from holdfast.control.registry.admission.transport import WebhookTransport
from holdfast.control.registry.admission.validating_policies import ValidatingPolicies
from holdfast.control.registry.admission.webhooks import (
    MUTATING,
    VALIDATING,
    AdmissionWebhook,
    AdmissionWebhooks,
    WebhookDispatcher,
)
from holdfast.control.registry.drafts import Draft, RequestContext
from holdfast.control.registry.intents import Intent
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import SLICE_S


class AdmissionChain:
    """The admission chain: Pod Security, and mutating and validating policies and webhooks.

    `uid` generates the UID of each AdmissionReview. `caller` is the transport that sends requests
    to webhooks, or None if no webhooks are to be called.
    """

    def __init__(
        self,
        cache: Cache,
        uid: Callable[[], str],
        caller: WebhookTransport | None,
        history: AdmissionHistory | None = None,
    ) -> None:
        self._cache = cache
        self._policies = ValidatingPolicies(cache, self._authorize, history)
        self._mutating_policies = BoundPolicies(cache, MUTATING_POLICIES, MUTATING_BINDINGS)
        self._mutating = AdmissionWebhooks(cache, MUTATING)
        self._validating = AdmissionWebhooks(cache, VALIDATING)
        self.dispatcher = WebhookDispatcher(self._authorize, uid, caller, history)

    @property
    def has_webhooks(self) -> bool:
        """Whether any webhook is configured and this chain has a transport for calling it."""
        return self.dispatcher.caller is not None and bool(
            self._mutating.all or self._validating.all
        )

    def needs_webhook(self, intent: Intent) -> bool:
        """Return whether a webhook may be called for an intent.

        Such an intent is committed separately, so that a slow webhook delays no other write.
        """
        return self._matches(self._mutating, intent) or self._matches(self._validating, intent)

    def _matches(self, webhooks: AdmissionWebhooks, intent: Intent) -> bool:
        """Return whether a webhook's rules match the intent, without looking at the object."""
        kind = self._kind(intent.resource) if webhooks.all else None
        return kind is not None and any(
            webhooks.candidates(kind, operation, subresource_of(intent))
            for operation in operations_of(intent)
        )

    @property
    def has_mutators(self) -> bool:
        """Whether any mutating policy or webhook is in effect."""
        return bool(self._mutating_policies.all) or (self.has_webhooks and bool(self._mutating.all))

    async def mutate(
        self, intents: Mapping[int, tuple[Intent, Key]], context: RequestContext, *, dry_run: bool
    ) -> dict[int, MutatedIntent | ApiError]:
        """Run mutating admission, and return the result or error for each affected position.

        Intents that need a webhook run concurrently, and the others one by one.
        """
        results: dict[int, MutatedIntent | ApiError] = {}
        webhook_runs: dict[int, MutationRun] = {}
        loop = asyncio.get_running_loop()
        slice_ends_at = loop.time() + SLICE_S
        for position, (intent, key) in intents.items():
            if loop.time() > slice_ends_at:
                await asyncio.sleep(0)
                slice_ends_at = loop.time() + SLICE_S
            kind, subresource = self._kind(intent.resource), subresource_of(intent)
            needs_webhook = self.has_webhooks and self._matches(self._mutating, intent)
            if not needs_webhook and not any(
                self._mutating_policies.candidates(kind, operation, subresource)
                for operation in operations_of(intent)
            ):
                continue
            mutation = MutationRun(self._mutators, context.for_intent(intent), dry_run=dry_run)
            if needs_webhook:
                # Create no coroutine yet, because this task may be cancelled before awaiting it.
                webhook_runs[position] = mutation
            else:
                results[position] = await self._run_mutation(mutation, intent, key)
        calls = (
            self._run_mutation(mutation, *intents[position])
            for position, mutation in webhook_runs.items()
        )
        results.update(zip(webhook_runs, await asyncio.gather(*calls), strict=True))
        return results

    async def _run_mutation(
        self, mutation: MutationRun, intent: Intent, key: Key
    ) -> MutatedIntent | ApiError:
        try:
            return await mutation.run(intent, key)
        except ApiError as error:
            return error.with_traceback(None)

    def _mutators(self, request: AdmissionAttributes) -> Iterator[Mutator]:
        """Yield the mutators for a request in order: policies, then webhooks. Raises ApiError."""
        match_key = (request.kind, request.operation, request.subresource)
        bound_policies = self._mutating_policies.candidates(*match_key)
        yield from policy_mutators(bound_policies, request, self._cache, self._authorize)
        if self.has_webhooks:
            for webhook in self._mutating.candidates(*match_key):
                yield WebhookMutator(webhook, self.dispatcher)

    async def validate(
        self,
        drafts: Sequence[Draft],
        intents: Sequence[Intent],
        context: RequestContext,
        *,
        dry_run: bool,
    ) -> list[tuple[int, ApiError]]:
        """Run validating admission, and return the position and error of each denied draft.

        Warnings are added to the drafts.
        """
        denials: list[tuple[int, ApiError]] = []
        calls: dict[int, tuple[AdmissionAttributes, Sequence[AdmissionWebhook]]] = {}
        has_validators = self._policies.any or self.has_webhooks
        loop = asyncio.get_running_loop()
        slice_ends_at = loop.time() + SLICE_S
        for position, (draft, intent) in enumerate(zip(drafts, intents, strict=True)):
            if loop.time() > slice_ends_at:
                await asyncio.sleep(0)
                slice_ends_at = loop.time() + SLICE_S
            if not needs_admission(draft):
                continue
            try:
                draft.warnings += pod_security.check(
                    draft, intent.subresource, self._cache, recording.record_annotation
                )
                if not has_validators:
                    continue
                kind = self._kind(draft.key.resource)
                match_key = (kind, operation_of(draft, intent), subresource_of(intent))
                bound_policies = self._policies.candidates(*match_key)
                webhooks = self._validating_webhooks(*match_key)
                if bound_policies or webhooks:
                    request = request_of(draft, intent, context.for_intent(intent), dry_run=dry_run)
                    draft.warnings += await self._policies.validate(bound_policies, request)
                    if webhooks:
                        calls[position] = request, webhooks
            except ApiError as error:
                denials.append((position, error))
        if calls:
            denials += await self._call_validating(drafts, calls)
        return denials

    async def _call_validating(
        self,
        drafts: Sequence[Draft],
        calls: Mapping[int, tuple[AdmissionAttributes, Sequence[AdmissionWebhook]]],
    ) -> list[tuple[int, ApiError]]:
        """Call the validating webhooks of all drafts concurrently, and return the denials."""

        async def call(
            draft: Draft, request: AdmissionAttributes, webhooks: Sequence[AdmissionWebhook]
        ) -> ApiError | None:
            try:
                draft.warnings += await self.dispatcher.validate(webhooks, request)
            except ApiError as error:
                return error.with_traceback(None)
            return None

        errors = await asyncio.gather(
            *(call(drafts[position], *arguments) for position, arguments in calls.items())
        )
        return [(position, error) for position, error in zip(calls, errors, strict=True) if error]

    async def connect(self, request: AdmissionAttributes) -> None:
        """Run admission for a CONNECT request to a pod. Raises ApiError if it is denied."""
        match_key = (request.kind, request.operation, request.subresource)
        await self._policies.validate(self._policies.candidates(*match_key), request)
        if self.has_webhooks:
            for webhook in self._mutating.candidates(*match_key):
                matched = await self.dispatcher.match(webhook, request)
                if matched is None:
                    continue
                response = await self.dispatcher.call(webhook, matched, mutating=True)
                if response is not None and response.patch:
                    raise unsupported_patch_error(webhook.spec.name)
            await self.dispatcher.validate(self._validating.candidates(*match_key), request)

    def _validating_webhooks(
        self, kind: Kind | None, operation: str, subresource: str
    ) -> Sequence[AdmissionWebhook]:
        if kind is None or not self.has_webhooks:
            return ()
        return self._validating.candidates(kind, operation, subresource)

    def _kind(self, resource: str) -> Kind | None:
        """Return the kind of a resource, or None if its CRD is being deleted."""
        try:
            return served_kinds.by_resource(self._cache, resource)
        except ApiError:
            return None

    def _authorize(self, *args: Any, **details: Any) -> Any:
        """Make an authorization decision, for the `authorizer` variable of CEL expressions."""
        return decide(*args, **details, view=self._cache)
