"""Tracks the configured admission webhooks, matches them to writes, and calls them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import structlog

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.control import cel
from holdfast.control.admission import matching, policies, reviews
from holdfast.control.admission.expressions import PolicyEnvironment
from holdfast.control.admission.request import AdmissionAttributes
from holdfast.control.audit import recording
from holdfast.control.cache import Cache
from holdfast.control.registry.admission import bypass
from holdfast.control.registry.admission.costs import within_budget
from holdfast.control.registry.admission.history import AdmissionHistory, webhook_id
from holdfast.control.registry.admission.transport import WebhookCallError, WebhookTransport
from holdfast.control.store.commands import Key

MUTATING = "mutatingwebhookconfigurations.admissionregistration.k8s.io"
VALIDATING = "validatingwebhookconfigurations.admissionregistration.k8s.io"
KINDS_MAX = 4096
"""The most (kind, operation, subresource) combinations whose matching webhooks are cached."""
ANNOTATION_CHARACTERS_MAX = 10 * 1024

log = structlog.get_logger()


class AdmissionWebhook(NamedTuple):
    """One webhook of a webhook configuration."""

    id: str
    """Unique among all webhooks."""
    spec: Any

    @property
    def configuration(self) -> Key:
        """The key of the configuration that has it."""
        resource, name, _ = self.id.split("/", 2)
        return Key(resource, "", name)


class AdmissionWebhooks:
    """All mutating or all validating webhooks, kept current from the cache.

    If no webhook is configured, a write costs nothing extra.
    """

    def __init__(self, cache: Cache, resource: str) -> None:
        self._cache, self._resource = cache, resource
        self._all: tuple[AdmissionWebhook, ...] | None = None
        self._candidates: dict[tuple[Kind, str, str], tuple[AdmissionWebhook, ...]] = {}
        for watched in (resource, CRD_RESOURCE):
            cache.subscribe(watched, lambda _: self._invalidate())
        cache.on_reset(self._invalidate)

    def _invalidate(self) -> None:
        self._all = None
        self._candidates.clear()

    @property
    def all(self) -> tuple[AdmissionWebhook, ...]:
        """All webhooks, in the order of their configurations' names."""
        if self._all is None:
            self._all = tuple(
                AdmissionWebhook(webhook_id(entry.key, webhook.name), webhook)
                for entry in self._cache.list(self._resource)
                for webhook in entry.message.Webhooks
            )
        return self._all

    def candidates(
        self, kind: Kind, operation: str, subresource: str
    ) -> tuple[AdmissionWebhook, ...]:
        """Return the webhooks whose rules match the kind, operation and subresource.

        The object is not needed for this, so it does not have to be converted to JSON first.
        """
        if not self.all or kind.resource in matching.EXEMPT:
            return ()
        key = (kind, operation, subresource)
        webhooks = self._candidates.get(key)
        if webhooks is None:
            if len(self._candidates) >= KINDS_MAX:
                self._candidates.clear()
            webhooks = self._candidates[key] = tuple(
                webhook
                for webhook in self.all
                if _matching_version(webhook.spec, kind, operation, subresource)
            )
        return webhooks


def _matching_version(spec: Any, kind: Kind, operation: str, subresource: str) -> str:
    """Return the API version in which a webhook's rules match a request, or "" if they do not."""
    equivalent = spec.matchPolicy != "Exact"
    return matching.matching_version(
        spec.rules, operation, kind, subresource, equivalent=equivalent
    )


class WebhookDispatcher:
    """Calls admission webhooks, and applies their failure policies.

    `access` is the authorization function behind CEL's `authorizer` variable. `uid` generates the
    UID of each AdmissionReview. `caller` is the transport that sends the requests. It is None if no
    webhook is to be called, as in the simulation that the `holdfast plan` command runs.
    """

    def __init__(
        self,
        access: Callable[..., Any],
        uid: Callable[[], str],
        caller: WebhookTransport | None,
        history: AdmissionHistory | None = None,
    ) -> None:
        self._history = history or AdmissionHistory()
        self.caller = caller
        self._access = access
        self._uid = uid
        self._breaker = bypass.WebhookCircuitBreaker()

    async def match(
        self, webhook: AdmissionWebhook, request: AdmissionAttributes
    ) -> AdmissionAttributes | None:
        """Return the request in the webhook's version, or None if the webhook does not match.

        Raises ApiError if a match condition fails to evaluate, unless failurePolicy is Ignore.
        """
        spec, kind = webhook.spec, request.kind
        version = _matching_version(spec, kind, request.operation, request.subresource)
        if not version or not matching.is_selected(spec, request):
            return None
        request = request.in_version(version)
        if not spec.matchConditions:
            return request

        def evaluate(budget: cel.CostBudget) -> bool:
            activation = policies.PolicyActivation(request, self._access, None, budget)
            return policies.conditions_match(spec.matchConditions, PolicyEnvironment(), activation)

        try:
            return request if await within_budget(evaluate) else None
        except (cel.BudgetError, cel.CompileError, cel.EvaluationError) as error:
            if spec.failurePolicy == policies.IGNORE:
                return None
            message = f"{request.display_name} is forbidden: {error}"
            raise ApiError(Reason.FORBIDDEN, message, kind.kind, request.name) from None

    async def call(
        self, webhook: AdmissionWebhook, request: AdmissionAttributes, *, mutating: bool = False
    ) -> reviews.AdmissionResponse | None:
        """Call a webhook with the request that `match` returned, and return its response.

        Returns None if the call failed and the failure may be ignored. Raises ApiError if the write
        is denied.
        """
        name = webhook.spec.name
        if request.dry_run and webhook.spec.sideEffects not in ("None", "NoneOnDryRun"):
            message = f'admission webhook "{name}" does not support dry run'
            raise ApiError(Reason.BAD_REQUEST, message)
        try:
            response = await self._call(webhook, request, mutating=mutating)
        except (WebhookCallError, reviews.ReviewError) as error:
            summary = "received invalid webhook response"
            if isinstance(error, WebhookCallError):
                summary = "failed to call webhook"
            error_text = f'failed calling webhook "{name}": {summary}: {error}'
            ignorable = webhook.spec.failurePolicy == policies.IGNORE
            if ignorable or bypass.may_bypass(request, webhook.spec.clientConfig):
                log.warning("ignoring failed webhook call", of=request.display_name, why=error_text)
                return None
            self._history.record_call(webhook.id, f"{summary}: {error}")
            raise ApiError(Reason.INTERNAL, f"Internal error occurred: {error_text}") from None
        self._history.record_call(webhook.id, "")
        for key, value in response.audit_annotations.items():
            annotation_key, text = f"{name}/{key}", value[:ANNOTATION_CHARACTERS_MAX]
            recording.record_annotation(annotation_key, text)
            log.info("admission", note=annotation_key, value=text, of=request.display_name)
        if not response.allowed:
            denial = reviews.denial_error(name, response.status, request)
            self._history.record_decision(webhook.configuration, request, denial.message, name)
            raise denial
        self._history.record_decision(webhook.configuration, request, webhook=name)
        return response

    async def _call(
        self, webhook: AdmissionWebhook, request: AdmissionAttributes, *, mutating: bool
    ) -> reviews.AdmissionResponse:
        spec, clock = webhook.spec, asyncio.get_running_loop().time
        timeout_s = float(spec.timeoutSeconds)
        if request.caller.is_system_component:
            if not self._breaker.may_call(webhook.id, clock()):
                raise WebhookCallError("skipped because it recently failed to respond")
            if bypass.may_bypass(request, spec.clientConfig):
                timeout_s = min(timeout_s, bypass.TIMEOUT_S)
        assert self.caller is not None, "callers check that webhooks are enabled"
        uid, started_at = self._uid(), clock()
        uses_older_review = "v1" not in spec.admissionReviewVersions
        body = reviews.encode_request(request, uid, older=uses_older_review)
        try:
            response = await self.caller.call(spec.clientConfig, body, timeout_s)
        except WebhookCallError:
            if clock() - started_at >= bypass.SLOW_FAILURE_S:
                self._breaker.record_failure(webhook.id, clock())
            raise
        self._breaker.record_success(webhook.id)
        return reviews.decode_response(response, uid, mutating=mutating, older=uses_older_review)

    async def validate(
        self, webhooks: Sequence[AdmissionWebhook], request: AdmissionAttributes
    ) -> tuple[str, ...]:
        """Call validating webhooks concurrently and return their warnings.

        Raises ApiError if one of them denies the request.
        """
        matched = [(webhook, await self.match(webhook, request)) for webhook in webhooks]
        calls = [
            self.call(webhook, versioned) for webhook, versioned in matched if versioned is not None
        ]
        responses = await asyncio.gather(*calls, return_exceptions=True)
        warnings: tuple[str, ...] = ()
        for response in responses:
            if isinstance(response, BaseException):
                raise response
            warnings += response.warnings if response else ()
        return warnings
