"""Request and format the list of problems, for `holdfast why` without arguments."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api import grpc_status
from holdfast.api.advice.recovery_steps import repair_step
from holdfast.api.errors import Reason, tolerating
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.api.rpc.v1 import overview_pb2_grpc
from holdfast.api.transport.status import RpcError
from holdfast.cli.output.diagnosis import sanitize_line
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.planning_pb2 import Proposal

SHOWN_MAX = 200
TIMEOUT_S = 60.0
CONNECT_S = 3.0
"""How long each of two attempts to connect to the leader may take."""


async def request_problems(client: Client, namespace: str) -> wire.ProblemsReply:
    """Return the problems of a namespace, or of all for "". Raises ApiError."""
    request = wire.OverviewRequest(namespace=namespace, limit=SHOWN_MAX)
    if await _reach_leader(client) or await _reach_leader(client):  # It may just have changed.
        reply = await first_reply(client, request)
    else:
        reply = await _ask_follower(client, request)
    if namespace and not reply.total:
        await _require_namespace(client, namespace)
    return reply


async def _reach_leader(client: Client) -> bool:
    await client.find_leader()
    with contextlib.suppress(TimeoutError, RpcError):
        async with concurrency.timeout(CONNECT_S):
            await client.channel.connect()
            return True
    return False


async def _ask_follower(client: Client, request: wire.OverviewRequest) -> wire.ProblemsReply:
    """Return what a follower knows, after the problem that the leader cannot be reached."""
    address, leader = client.address, (await client.status()).leader
    request.stale = bool(leader) and client.address != address
    reply = await first_reply(client, request)
    if request.stale:
        add_unreachable_leader(reply, leader, address)
    return reply


def add_unreachable_leader(reply: wire.ProblemsReply, leader: str, address: str) -> None:
    """Add to a follower's list that the leader accepts no connection, and what that hides."""
    cause = (
        f"it leads the control nodes, but accepts no connection from here at {address}, "
        "probably because of a firewall"
    )
    subject = wire.ObjectHealth(resource="cluster", kind="Cluster", name=leader)
    row = wire.ObjectProblem(object=subject, cause=cause)
    row.problem.reason, row.problem.state, row.problem.cause = "LeaderUnreachable", "Lasting", cause
    row.problem.object.resource, row.problem.object.name = subject.resource, leader
    step = repair_step(leader, "open the cluster's ports")
    row.problem.steps.add(text=step.sentence, lines=step.commands, machine=leader)
    reply.problems.insert(0, row)
    reply.total += 1
    summary = "a follower made this list, without the requests and replication that the leader sees"
    reply.unknown.add(resource="cluster", kind="Cluster", name="measurements", summary=summary)


async def first_reply(client: Client, request: wire.OverviewRequest) -> wire.ProblemsReply:
    """Ask the control node to which the client is connected. Raises ApiError."""
    stub = overview_pb2_grpc.OverviewStub(client.channel)
    call = stub.Problems(request, metadata=client.metadata(), timeout=TIMEOUT_S)
    try:
        reply = await call.read()
    except RpcError as error:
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
    """Return what `steps_of` does, on one line."""
    return "; or ".join(steps_of(problem))


def steps_of(problem: wire.ObjectProblem) -> list[str]:
    """Return a line for each way to end a problem, the safest first.

    A hint is included only if there are no steps, and no object to ask `why` about.
    """
    hints = [problem.problem.step] if problem.object.resource == "cluster" else []
    return [format_step(step) for step in problem.problem.steps or hints if step.text]


def format_step(step: Proposal) -> str:
    """Return a step and its commands on one line. Its text names its machine and its loss."""
    commands = ", then ".join(f"`{line}`" for line in step.lines)
    return sanitize_line(f"{step.text}: {commands}" if commands else step.text)


def format_problems(reply: wire.ProblemsReply, namespace: str) -> Iterator[str]:
    """Yield a line for each problem. Without a `namespace`, each line names its object's."""
    if not reply.total and not reply.unknown:
        scope = f"namespace {namespace}" if namespace else "any namespace that you may read"
        yield f"no problems found in {scope}"
    for problem in reply.problems:
        yield sanitize_line(f"{_name_of(problem.object, namespace)}: {problem.cause}")
        if problem.affected:
            more = problem.affected_count - len(problem.affected)
            names = ", ".join(problem.affected) + (f" and {more} more" if more > 0 else "")
            yield sanitize_line(f"  this affects {names}")
        for index, step in enumerate(steps_of(problem)):
            yield f"  or {step}" if index else f"  {step}"
    if omitted := reply.total - len(reply.problems):
        yield f"and {omitted} more"
    for subject in reply.unknown:
        yield sanitize_line(f"{_name_of(subject, namespace)}: unknown: {subject.summary}")


def _name_of(subject: wire.ObjectHealth, namespace: str) -> str:
    prefix = f"{subject.namespace}/" if subject.namespace and not namespace else ""
    return f"{prefix}{subject.kind.lower()}/{subject.name}"
