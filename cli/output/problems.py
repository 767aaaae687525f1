"""Request and format the list of problems, for `holdfast why` without arguments."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import grpc

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.api.rpc.v1 import overview_pb2_grpc
from holdfast.cli.output.diagnosis import sanitize_line

if TYPE_CHECKING:
    from holdfast.api.client import Client

SHOWN_MAX = 200
TIMEOUT_S = 60.0


async def request_problems(client: Client, namespace: str) -> wire.ProblemsReply:
    """Return the problems of a namespace, or of all for "". Raises ApiError."""
    await client.find_leader()
    reply = await first_reply(client, wire.OverviewRequest(namespace=namespace, limit=SHOWN_MAX))
    if namespace and not reply.total:
        await _require_namespace(client, namespace)
    return reply


async def first_reply(client: Client, request: wire.OverviewRequest) -> wire.ProblemsReply:
    """Ask the control node to which the client is connected. Raises ApiError."""
    stub = overview_pb2_grpc.OverviewStub(client.channel)
    call = stub.Problems(request, metadata=client.metadata(), timeout=TIMEOUT_S)
    try:
        reply = await call.read()
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.UNIMPLEMENTED:
            message = (
                f"the control node at {client.address} runs a release that cannot list problems: "
                "name one object, as in `why deployment/web`"
            )
            raise ApiError(Reason.METHOD_NOT_ALLOWED, message) from None
        raise grpc_status.from_rpc_error(error) from None
    finally:
        call.cancel()
    assert isinstance(reply, wire.ProblemsReply), "a stream ends only with an error"
    return reply


async def _require_namespace(client: Client, namespace: str) -> None:
    """Raise ApiError if the namespace does not exist, so that a typo is not reported as healthy."""
    with tolerating(Reason.FORBIDDEN):
        await client.get("namespaces", namespace, "")


def step_of(problem: wire.ObjectProblem) -> str:
    """Return the proposed step of a problem that has no object to ask `why` about, or else ""."""
    step = problem.problem.step
    text = ": ".join([step.text, *(f"`{line}`" for line in step.lines)])
    return sanitize_line(text) if problem.object.resource == "cluster" else ""


def format_problems(reply: wire.ProblemsReply, namespace: str) -> Iterator[str]:
    """Yield a line for each problem. Without a `namespace`, each line names its object's."""
    if not reply.total:
        scope = f"namespace {namespace}" if namespace else "any namespace that you may read"
        yield f"no problems found in {scope}"
    for problem in reply.problems:
        subject = problem.object
        prefix = f"{subject.namespace}/" if subject.namespace and not namespace else ""
        yield sanitize_line(f"{prefix}{subject.kind.lower()}/{subject.name}: {problem.cause}")
        if step := step_of(problem):
            yield f"  {step}"
    if omitted := reply.total - len(reply.problems):
        yield f"and {omitted} more"
