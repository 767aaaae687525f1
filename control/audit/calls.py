"""One request on its way, and what each part tells of it.

The door that takes a request opens its call; whoever learns more says so by the functions below,
which do nothing where no call is open: there is no audit log, or the work is the control node's
own. A call belongs to the task that answers the request, and to those that it starts.
"""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Protocol, TypeVar

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.rpc.v1.resources_pb2 import BatchReply, BatchRequest
from holdfast.api.wire import parse_refusal
from holdfast.control.audit.policy import Asked, Level, Stage, Wanted

ANNOTATIONS_MAX = 64
"""Of one request."""
POLICY_FAILURE = "validation.policy.admission.k8s.io/validation_failure"
"""The annotation whose values are JSON objects, and are written as one list."""
Reply = TypeVar("Reply")
_BATCH_VERBS = {
    resources_pb2.CREATE: "create",
    resources_pb2.UPDATE: "update",
    resources_pb2.DELETE: "delete",
}


class Keeper(Protocol):
    """Who judges and writes down."""

    def judge(self, call: Call) -> Wanted: ...

    def keep(self, call: Call, stage: Stage) -> None: ...


@dataclass(slots=True, eq=False)
class Call:
    """What is known by now. method: of HTTP, in lower case. caller, acting_as: who it is, and whom
    he acts as. sent, reply: the messages, as long as they are wanted. code: the HTTP status, 0 =
    that of the error, or success."""

    keeper: Keeper
    id: str
    received_at: float
    uri: str
    method: str = "post"
    address: str = ""
    agent: str = ""
    caller: Identity | None = None
    acting_as: Identity | None = None
    asked: Asked | None = None
    sent: Any = None
    reply: Any = None
    error: ApiError | None = None
    code: int = 0
    annotations: tuple[tuple[str, str], ...] = ()
    wanted: Wanted | None = None
    _stages: set[Stage] = field(default_factory=set)

    def begin(self, asked: Asked | None = None, sent: Any = None) -> None:
        """What it is about is known; without it, it is about its path. Only the first time
        counts."""
        if self.wanted is not None:
            return
        self.asked = asked or Asked(self.method, self.uri.partition("?")[0])
        self.wanted = self.keeper.judge(self)
        if self.wanted.level >= Level.METADATA:
            self.sent = sent
        self._tell(Stage.RECEIVED)

    def start(self) -> None:
        """An answer that lasts has begun."""
        self.begin()
        self._tell(Stage.STARTED)

    def end(self) -> None:
        """It was answered. What another control node does is in the log of that one."""
        if self.error is not None and self.error.reason is Reason.NOT_LEADER and not self.code:
            return
        self.begin()
        self._tell(Stage.COMPLETE)

    def _tell(self, stage: Stage) -> None:
        wanted = self.wanted
        if wanted and wanted.level and stage not in wanted.omitted and stage not in self._stages:
            self._stages.add(stage)
            self.keeper.keep(self, stage)


_OPEN: ContextVar[Call | None] = ContextVar("open_call", default=None)


def open_(call: Call) -> None:
    """From now on this task answers that request."""
    _OPEN.set(call)


def is_open() -> bool:
    """Whether this task answers a request of which the audit log is told."""
    return _OPEN.get() is not None


def identified(caller: Identity, acting_as: Identity | None) -> None:
    """It is known who calls."""
    if (call := _OPEN.get()) is not None:
        call.caller, call.acting_as = caller, acting_as


def about(verb: str, request: Any, subresource: str = "") -> None:
    """It is known what for. request: a message that names a resource, or a pod."""
    if (call := _OPEN.get()) is not None:
        call.begin(asked_by(verb, request, subresource), request)


def handed_on(asked: Asked) -> None:
    """It is for another server, whose bodies are not looked into."""
    if (call := _OPEN.get()) is not None:
        call.begin(asked)


def annotated(key: str, value: str) -> None:
    """Admission has something to note. A write that is tried again says it again."""
    call = _OPEN.get()
    if call and len(call.annotations) < ANNOTATIONS_MAX and (key, value) not in call.annotations:
        call.annotations += ((key, value),)  # a new tuple: the journal's thread may read the old


def started() -> None:
    """What lasts has begun."""
    if (call := _OPEN.get()) is not None:
        call.start()


def replied(reply: Reply) -> Reply:
    """It was done; the answer, once more."""
    call = _OPEN.get()
    if call is not None and call.wanted and call.wanted.level is Level.REQUEST_RESPONSE:
        call.reply = reply
    return reply


def batched(request: BatchRequest, reply: BatchReply, identity: Identity) -> BatchReply:
    """Many writes were done, each of which is a request of its own; the answer, once more."""
    whole = _OPEN.get()
    if whole is None:
        return reply
    whole.wanted = whole.wanted or Wanted()  # it is told write by write
    for number, (write, outcome) in enumerate(zip(request.writes, reply.outcomes, strict=True)):
        part = Call(
            whole.keeper, f"{whole.id}-{number}", whole.received_at, whole.uri, whole.method,
            whole.address, whole.agent, whole.caller or identity, whole.acting_as,
        )  # fmt: skip
        part.begin(asked_by(_BATCH_VERBS.get(write.verb, ""), write), write)
        if outcome.refusal and part.wanted and part.wanted.level:
            part.error = parse_refusal(outcome.refusal)
        part.end()
    return reply


def refused(error: ApiError) -> None:
    """It was not."""
    if (call := _OPEN.get()) is not None:
        call.error = error


def asked_by(verb: str, request: Any, subresource: str = "") -> Asked:
    """What a request of the wire is about."""
    message_type: Any = type(request)
    named, of_pod, has_resource, has_part = _fields(message_type)
    plural, _, group = (request.resource if has_resource else "pods").partition(".")
    name = request.pod if of_pod else request.name if named else ""
    part = subresource or (request.subresource if has_part else "")
    return Asked(verb, "", group, plural, request.namespace, name, part)


@cache
def _fields(message_type: Any) -> tuple[bool, ...]:
    """Which of these a message has."""
    fields = message_type.DESCRIPTOR.fields_by_name
    return tuple(name in fields for name in ("name", "pod", "resource", "subresource"))
