"""The audit context of a request, and the functions that record facts in it.

The server that accepts a request opens its context, which belongs to the request's task and to the
tasks that it starts. The recording functions do nothing if no context is open, which is the case
when auditing is off or the work is the control node's own.
"""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Protocol, TypeVar

from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import parse_status
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.rpc.v1.resources_pb2 import BatchReply, BatchRequest
from holdfast.control.audit.policy import (
    AuditAttributes,
    AuditLevel,
    AuditStage,
    RequestAuditConfig,
)

ANNOTATIONS_MAX = 64
"""The limit on audit annotations per request."""
POLICY_FAILURE = "validation.policy.admission.k8s.io/validation_failure"
"""The annotation for failed validation policies. Its values, JSON objects, are logged as a list."""
Reply = TypeVar("Reply")
_BATCH_VERBS = {
    resources_pb2.CREATE: "create",
    resources_pb2.UPDATE: "update",
    resources_pb2.DELETE: "delete",
}


class AuditSink(Protocol):
    """The part of the auditor that a context uses: it evaluates the policy and logs events."""

    def evaluate(self, call: AuditContext) -> RequestAuditConfig: ...

    def emit(self, call: AuditContext, stage: AuditStage) -> None: ...


@dataclass(slots=True, eq=False)
class AuditContext:
    """The audit information collected so far for one request."""

    sink: AuditSink
    id: str
    received_at: float
    uri: str
    method: str = "post"
    """The HTTP method, in lowercase."""
    address: str = ""
    """The client's IP address."""
    agent: str = ""
    """The client's user agent."""
    caller: Identity | None = None
    """The authenticated user."""
    acting_as: Identity | None = None
    """The impersonated user, if any."""
    attributes: AuditAttributes | None = None
    sent: Any = None
    """The request message, if the audit level needs it."""
    reply: Any = None
    """The response message, if the audit level needs it."""
    error: ApiError | None = None
    code: int = 0
    """The HTTP status. If 0, it is derived from `error` or from the verb."""
    annotations: tuple[tuple[str, str], ...] = ()
    audit_config: RequestAuditConfig | None = None
    """The result of the audit policy, once it has been evaluated."""
    _stages: set[AuditStage] = field(default_factory=set)

    def begin(self, attributes: AuditAttributes | None = None, sent: Any = None) -> None:
        """Evaluate the policy and log the RequestReceived stage. Later calls do nothing.

        Without attributes, the request counts as a non-resource request for its path.
        """
        if self.audit_config is not None:
            return
        self.attributes = attributes or AuditAttributes(self.method, self.uri.partition("?")[0])
        self.audit_config = self.sink.evaluate(self)
        if self.audit_config.level >= AuditLevel.METADATA:
            self.sent = sent
        self._emit(AuditStage.RECEIVED)

    def start(self) -> None:
        """Log the ResponseStarted stage of a long-running request."""
        self.begin()
        self._emit(AuditStage.STARTED)

    def end(self) -> None:
        """Log the ResponseComplete stage, unless the request was redirected to the leader."""
        if self.error is not None and self.error.reason is Reason.NOT_LEADER and not self.code:
            return
        self.begin()
        self._emit(AuditStage.COMPLETE)

    def _emit(self, stage: AuditStage) -> None:
        config = self.audit_config
        is_logged = config and config.level and stage not in config.omit_stages
        if is_logged and stage not in self._stages:
            self._stages.add(stage)
            self.sink.emit(self, stage)


_CURRENT_CONTEXT: ContextVar[AuditContext | None] = ContextVar("open_call", default=None)


def set_context(call: AuditContext) -> None:
    """Make this the audit context of the current task."""
    _CURRENT_CONTEXT.set(call)


def is_open() -> bool:
    """Return whether the current task is serving an audited request."""
    return _CURRENT_CONTEXT.get() is not None


def record_user(caller: Identity, acting_as: Identity | None) -> None:
    """Record the authenticated user and the impersonated one."""
    if (call := _CURRENT_CONTEXT.get()) is not None:
        call.caller, call.acting_as = caller, acting_as


def record_request(verb: str, request: Any, subresource: str = "") -> None:
    """Record the verb and target. `request` is a message that names a resource or a pod."""
    if (call := _CURRENT_CONTEXT.get()) is not None:
        call.begin(request_attributes(verb, request, subresource), request)


def record_proxied(attributes: AuditAttributes) -> None:
    """Record a request that is proxied to another server. Its bodies are not logged."""
    if (call := _CURRENT_CONTEXT.get()) is not None:
        call.begin(attributes)


def record_read(verb: str, resource: str, namespace: str = "", name: str = "") -> None:
    """Record a request for facts about objects, such as their history. Its bodies are not logged.

    `resource` is a name such as "deployments.apps", or "" for objects of several kinds.
    """
    plural, _, group = resource.partition(".")
    record_proxied(AuditAttributes(verb, "", group, plural or "*", namespace, name))


def record_annotation(key: str, value: str) -> None:
    """Record an audit annotation from admission. Duplicates from retried writes are ignored."""
    call = _CURRENT_CONTEXT.get()
    if call and len(call.annotations) < ANNOTATIONS_MAX and (key, value) not in call.annotations:
        # a new tuple: the writer thread may be reading the old one
        call.annotations += ((key, value),)


def record_started() -> None:
    """Record that a long-running response has started."""
    if (call := _CURRENT_CONTEXT.get()) is not None:
        call.start()


def record_response(reply: Reply) -> Reply:
    """Record the response of a successful request, and return it unchanged."""
    call = _CURRENT_CONTEXT.get()
    if call and call.audit_config and call.audit_config.level is AuditLevel.REQUEST_RESPONSE:
        call.reply = reply
    return reply


def record_batch(request: BatchRequest, reply: BatchReply, identity: Identity) -> BatchReply:
    """Log each write of a batch as a separate request, and return `reply` unchanged.

    A batch is one gRPC call with many writes. An outcome's `refusal` is the encoded Status of a
    write that failed. `identity` is the user to log if the call recorded none.
    """
    batch_context = _CURRENT_CONTEXT.get()
    if batch_context is None:
        return reply
    # The batch itself is not logged.
    batch_context.audit_config = batch_context.audit_config or RequestAuditConfig()
    for number, (write, outcome) in enumerate(zip(request.writes, reply.outcomes, strict=True)):
        write_context = AuditContext(
            batch_context.sink,
            f"{batch_context.id}-{number}",
            batch_context.received_at,
            batch_context.uri,
            batch_context.method,
            batch_context.address,
            batch_context.agent,
            batch_context.caller or identity,
            batch_context.acting_as,
        )
        write_context.begin(request_attributes(_BATCH_VERBS.get(write.verb, ""), write), write)
        if outcome.refusal and write_context.audit_config and write_context.audit_config.level:
            write_context.error = parse_status(outcome.refusal)
        write_context.end()
    return reply


def record_error(error: ApiError) -> None:
    """Record the error with which the request failed."""
    if (call := _CURRENT_CONTEXT.get()) is not None:
        call.error = error


def request_attributes(verb: str, request: Any, subresource: str = "") -> AuditAttributes:
    """Return the audit attributes of a gRPC request message."""
    message_type: Any = type(request)
    has_name, has_pod, has_resource, has_subresource = _has_fields(message_type)
    plural, _, group = (request.resource if has_resource else "pods").partition(".")
    name = request.pod if has_pod else request.name if has_name else ""
    subresource_name = subresource or (request.subresource if has_subresource else "")
    return AuditAttributes(verb, "", group, plural, request.namespace, name, subresource_name)


@cache
def _has_fields(message_type: Any) -> tuple[bool, ...]:
    """Return whether a message type has the fields name, pod, resource and subresource."""
    fields = message_type.DESCRIPTOR.fields_by_name
    return tuple(name in fields for name in ("name", "pod", "resource", "subresource"))
