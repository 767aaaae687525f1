"""The `token` subresource of ServiceAccounts, which answers a TokenRequest with a signed token."""

from __future__ import annotations

from typing import Any

from holdfast.api.authentication.v1 import authentication_pb2
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import (
    ApiError,
    Cause,
    CauseReason,
    Reason,
    conflict,
    invalid,
    not_found,
)
from holdfast.api.identity import Identity
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.access import authorize
from holdfast.control.access.service_accounts import (
    BINDABLE_KINDS,
    ISSUER,
    LIFETIME_S_DEFAULT,
    LIFETIME_S_MAX,
    LIFETIME_S_MIN,
    BoundObject,
    ServiceAccountTokens,
)
from holdfast.control.cache import Cache
from holdfast.control.verbs.decoding import decode

RESOURCE = "serviceaccounts"
SUBRESOURCE = "token"


def is_token_request(request: resources_pb2.CreateRequest) -> bool:
    """Return whether a create request is a TokenRequest."""
    return (request.resource, request.subresource) == (RESOURCE, SUBRESOURCE)


def _validate(token_request: authentication_pb2.TokenRequest, namespace: str, name: str) -> None:
    """Raise ApiError Invalid with a cause for each invalid field, if there are any."""
    causes = []
    for field, actual, wanted in (
        ("name", token_request.metadata.name, name),
        ("namespace", token_request.metadata.namespace, namespace),
    ):
        if actual not in ("", wanted):
            message = f'Invalid value: "{actual}": must be that of the service account, "{wanted}"'
            causes.append(Cause(CauseReason.INVALID, f"metadata.{field}", message))
    lifetime_s = token_request.spec.expirationSeconds
    if not LIFETIME_S_MIN <= lifetime_s <= LIFETIME_S_MAX:
        message = f"Invalid value: {lifetime_s}: must be 10 minutes to 2^32 seconds"
        causes.append(Cause(CauseReason.INVALID, "spec.expirationSeconds", message))
    if causes:
        raise invalid("TokenRequest", name, causes)


class TokenRequestHandler:
    """Handles TokenRequests. Issued tokens are not stored."""

    def __init__(self, cache: Cache, tokens: ServiceAccountTokens) -> None:
        self._cache = cache
        self._tokens = tokens

    async def create(
        self, request: resources_pb2.CreateRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Issue a token for a service account. Raises ApiError."""
        token_request = decode(authentication_pb2.TokenRequest, request.object)
        namespace, name = request.namespace, request.name
        authorize(
            identity,
            "create",
            RESOURCE,
            namespace=namespace,
            name=name,
            subresource=SUBRESOURCE,
            new=token_request,
            view=self._cache,
        )
        account = self._get(RESOURCE, namespace, name)
        spec = token_request.spec
        if not spec.HasField("expirationSeconds"):
            spec.expirationSeconds = LIFETIME_S_DEFAULT
        if not spec.audiences:
            spec.audiences.append(ISSUER)
        _validate(token_request, namespace, name)
        is_bound = spec.HasField("boundObjectRef")
        bound_object = self._bound_object(spec.boundObjectRef, account) if is_bound else None
        audiences = tuple(spec.audiences)
        token, expires_at = await self._tokens.issue(
            account, audiences, spec.expirationSeconds, bound_object
        )
        token_request.metadata.name, token_request.metadata.namespace = name, namespace
        token_request.status.token = token
        token_request.status.expirationTimestamp.seconds = expires_at
        return resources_pb2.ObjectReply(
            object=token_request.SerializeToString(), revision=self._cache.revision
        )

    def _get(self, resource: str, namespace: str, name: str) -> Any:
        entry = self._cache.get(resource, namespace, name)
        if entry is None:
            raise not_found(resource, name)
        return entry.message

    def _bound_object(
        self, reference: authentication_pb2.BoundObjectReference, account: Any
    ) -> BoundObject:
        """Resolve and check the boundObjectRef: the object whose deletion invalidates the token."""
        resource = BINDABLE_KINDS.get(reference.kind)
        if resource is None or reference.apiVersion not in ("", "v1"):
            message = (
                f"cannot bind token to object of type {reference.apiVersion}, Kind={reference.kind}"
            )
            raise ApiError(Reason.BAD_REQUEST, message)
        namespace = "" if resource == "nodes" else account.metadata.namespace
        bound, node = self._get(resource, namespace, reference.name), None
        if reference.uID and reference.uID != bound.metadata.uid:
            detail = (
                f"its uid is {bound.metadata.uid}, not {reference.uID}: it was deleted and "
                "recreated"
            )
            raise conflict(resource, reference.name, detail)
        if resource == "pods":
            if (bound.spec.serviceAccountName or "default") != account.metadata.name:
                message = (
                    f'cannot bind a token of service account "{account.metadata.name}" to a pod '
                    f'that runs as "{bound.spec.serviceAccountName}"'
                )
                raise ApiError(Reason.BAD_REQUEST, message)
            node = self._node(bound.spec.nodeName)
        return BoundObject(reference.kind, bound, node)

    def _node(self, name: str) -> Any:
        """Return the Node called `name`, or None if `name` is empty (the pod is unscheduled).

        If the Node no longer exists, return a Node that has only its name.
        """
        entry = self._cache.get("nodes", "", name) if name else None
        if entry is not None:
            return entry.message
        return core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=name)) if name else None
