"""Evaluate TokenReviews, SubjectAccessReviews and their self, local and rules variants.

Clients create reviews like objects, but nothing is stored, so every control node can serve them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from holdfast.api import kinds, selectors
from holdfast.api.authentication.v1 import authentication_pb2 as authentication
from holdfast.api.authorization.v1 import authorization_pb2 as authorization
from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.identity import Identity, with_authenticated_group
from holdfast.api.kinds import Kind
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.access import authorize, decide
from holdfast.control.access.attributes import AuthorizerCache
from holdfast.control.access.oidc.authenticator import OidcAuthenticator
from holdfast.control.access.rbac.authorizer import rules_for
from holdfast.control.access.service_accounts import ISSUER, ServiceAccountTokens
from holdfast.control.verbs.decoding import decode
from holdfast.control.verbs.requests import scoped_namespace

_AUTHENTICATION, _AUTHORIZATION = "authentication.k8s.io", "authorization.k8s.io"


class ReviewHandler:
    """Evaluates reviews.

    `accounts` verifies service account tokens, and `logins` verifies OpenID Connect tokens. Without
    `accounts`, a TokenReview authenticates no token at all.
    """

    def __init__(
        self,
        view: AuthorizerCache,
        accounts: ServiceAccountTokens | None,
        logins: OidcAuthenticator | None,
    ) -> None:
        self._logins = logins
        self._view = view
        self._accounts = accounts
        self._handlers: Mapping[str, Callable[[Any, Identity], Awaitable[None] | None]] = {
            f"selfsubjectreviews.{_AUTHENTICATION}": _self_subject_review,
            f"tokenreviews.{_AUTHENTICATION}": self._token_review,
            f"selfsubjectaccessreviews.{_AUTHORIZATION}": self._self_access_review,
            f"selfsubjectrulesreviews.{_AUTHORIZATION}": self._rules_review,
            f"subjectaccessreviews.{_AUTHORIZATION}": self._access_review,
            f"localsubjectaccessreviews.{_AUTHORIZATION}": self._local_access_review,
        }

    def handles(self, request: resources_pb2.CreateRequest) -> bool:
        """Return whether a create request is for a review."""
        return request.resource in self._handlers and not request.subresource

    async def create(
        self, request: resources_pb2.CreateRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Return the review with the result in its status. Raises ApiError."""
        kind = kinds.by_resource(request.resource)
        message = decode(kind.message, request.object)
        requested = scoped_namespace(kind, request.namespace, message)
        namespace = requested or message.metadata.namespace
        authorize(identity, "create", request.resource, namespace=namespace, view=self._view)
        _check_namespace(kind, requested, message.metadata)
        message.ClearField("status")
        if (pending := self._handlers[request.resource](message, identity)) is not None:
            await pending
        return resources_pb2.ObjectReply(object=message.SerializeToString())

    def _self_access_review(
        self, review: authorization.SelfSubjectAccessReview, caller: Identity
    ) -> None:
        _check(review.spec, FieldErrors(), review)
        self._evaluate(review, caller)

    def _access_review(self, review: authorization.SubjectAccessReview, _caller: Identity) -> None:
        spec = review.spec
        _check(spec, _check_subject(spec), review)
        extra = tuple(sorted((key, tuple(value.items)) for key, value in spec.extra.items()))
        self._evaluate(review, Identity(spec.user, tuple(spec.groups), spec.uid, extra))

    def _local_access_review(
        self, review: authorization.LocalSubjectAccessReview, caller: Identity
    ) -> None:
        errors, spec = _check_subject(review.spec), review.spec
        if spec.HasField("nonResourceAttributes"):
            path = spec.nonResourceAttributes.path
            errors.invalid("spec.nonResourceAttributes", path, "disallowed on this kind of request")
        elif spec.resourceAttributes.namespace != review.metadata.namespace:
            spec_namespace = spec.resourceAttributes.namespace
            errors.invalid(
                "spec.resourceAttributes.namespace", spec_namespace, "must match metadata.namespace"
            )
        _check(spec, errors, review)
        self._access_review(review, caller)  # type: ignore[arg-type] # the same fields

    def _evaluate(self, review: Any, subject: Identity) -> None:
        """Authorize the request that a review describes, and record the decision in its status."""
        spec = review.spec
        if spec.HasField("nonResourceAttributes"):
            attributes = spec.nonResourceAttributes
            decision = decide(
                subject, attributes.verb, "", path=attributes.path or "/", view=self._view
            )
        else:
            resource_attributes = spec.resourceAttributes
            plural, group = resource_attributes.resource, resource_attributes.group
            resource = f"{plural}.{group}" if group else plural
            decision = decide(
                subject,
                resource_attributes.verb,
                resource,
                group=resource_attributes.group,
                namespace=resource_attributes.namespace,
                name=resource_attributes.name,
                subresource=resource_attributes.subresource,
                fields_required=_required_fields(resource_attributes, resource),
                view=self._view,
            )
        review.status.allowed = decision.allowed
        review.status.reason = decision.reason if decision.allowed else decision.why

    def _rules_review(self, review: authorization.SelfSubjectRulesReview, caller: Identity) -> None:
        if not review.spec.namespace:
            raise ApiError(Reason.BAD_REQUEST, "spec.namespace is required")
        status = review.status
        for rule in rules_for(self._view, caller, review.spec.namespace):
            verbs = sorted(rule.verbs)
            if rule.resources:
                status.resourceRules.add(
                    verbs=verbs,
                    apiGroups=sorted(rule.groups),
                    resources=sorted(rule.resources),
                    resourceNames=sorted(rule.names),
                )
            if rule.urls:
                status.nonResourceRules.add(verbs=verbs, nonResourceURLs=sorted(rule.urls))
        status.incomplete = bool(caller.node)
        if caller.node:
            status.evaluationError = (
                "a node's permissions depend on the object: review a specific one"
            )

    async def _token_review(self, review: authentication.TokenReview, _caller: Identity) -> None:
        if not review.spec.token:
            raise ApiError(Reason.BAD_REQUEST, "spec.token is required")
        status = review.status
        status.SetInParent()
        if self._accounts is None:
            return
        token, audiences = review.spec.token, tuple(review.spec.audiences)
        try:
            if self._logins is None or not self._logins.knows(token):
                account = self._accounts.identify(token, audiences)
                identity, audiences = account.identity, account.audiences
            elif audiences and ISSUER not in audiences:
                raise ApiError(Reason.UNAUTHORIZED, f'OIDC tokens are only for "{ISSUER}"')
            else:
                identity = with_authenticated_group(await self._logins.identify(token))
                audiences = (ISSUER,)
        except ApiError as error:
            status.error = error.message
            return
        status.authenticated = True
        status.audiences.extend(audiences)
        _fill_user_info(status.user, identity)


def _self_subject_review(review: authentication.SelfSubjectReview, caller: Identity) -> None:
    _fill_user_info(review.status.userInfo, caller)


def _fill_user_info(user: authentication.UserInfo, identity: Identity) -> None:
    user.username, user.uid = identity.name, identity.uid
    user.groups.extend(identity.groups)
    for key, values in identity.extra:
        user.extra.get_or_create(key).items.extend(values)


def _required_fields(attributes: authorization.ResourceAttributes, resource: str) -> dict[str, str]:
    """Return the equality terms of the review's field selector. An invalid selector has none."""
    selector = attributes.fieldSelector
    if not selector.rawSelector:
        return {
            term.key: term.values[0]
            for term in selector.requirements
            if term.operator == "In" and len(term.values) == 1
        }
    try:
        return dict(
            selectors.parse_fields(selector.rawSelector, kinds.by_resource(resource)).required
        )
    except ApiError:
        return {}


def _check_namespace(kind: Kind, namespace: str, metadata: Any) -> None:
    if kind.namespaced is not bool(namespace or metadata.namespace):
        problem = "needs a namespace" if kind.namespaced else "has no namespace"
        raise ApiError(Reason.BAD_REQUEST, f"a {kind.kind} {problem}", kind.kind)
    if namespace and metadata.namespace not in ("", namespace):
        message = f'metadata.namespace is "{metadata.namespace}", not "{namespace}"'
        raise ApiError(Reason.BAD_REQUEST, message, kind.kind)
    if kind.namespaced:
        metadata.namespace = namespace or metadata.namespace


def _check_subject(spec: authorization.SubjectAccessReviewSpec) -> FieldErrors:
    errors = FieldErrors()
    if not spec.user and not spec.groups:
        errors.invalid("spec.user", "", "at least one of user or group must be specified")
    return errors


def _check(spec: Any, errors: FieldErrors, review: Any) -> None:
    """Check that a review sets exactly one of resourceAttributes and nonResourceAttributes.

    `errors` holds the errors found so far. Raises ApiError Invalid if there are any in the end.
    """
    has_attributes = spec.HasField("resourceAttributes"), spec.HasField("nonResourceAttributes")
    if all(has_attributes):
        message = "cannot be specified in combination with resourceAttributes"
        errors.invalid("spec.nonResourceAttributes", spec.nonResourceAttributes.path, message)
    elif not any(has_attributes):
        message = "exactly one of nonResourceAttributes or resourceAttributes must be specified"
        errors.invalid("spec.resourceAttributes", "", message)
    if errors:
        raise invalid(review.DESCRIPTOR.name, "", errors)
