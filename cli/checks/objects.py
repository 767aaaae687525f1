"""Reads the health of objects for `holdfast check`. The control node's rules decide it."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.cli.checks.results import CheckResult, ok, skipped, warning
from holdfast.cli.output import problems
from holdfast.cli.output.diagnosis import sanitize_line

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.planning_pb2 import ProblemDetail
    from holdfast.cli.checks.collectors.scope import CheckScope

NOTICE = "Notice"
TERMINATING = "Terminating"
STATUS_TIMEOUT_S = 3.0
PATIENT_TIMEOUT_S = 8.0
"""How long a control node on a busy machine may take to answer."""


@dataclass(frozen=True, slots=True)
class ObjectsFact:
    """The lasting problems of the cluster's objects, as `holdfast why -A` lists them."""

    problems: Sequence[wire.ObjectProblem]
    unknown: Sequence[wire.ObjectHealth] = ()
    """What the leader could not measure."""
    omitted: int = 0
    """The number of further problems."""


async def read_problems(client: Client, resource: str) -> list[ProblemDetail]:
    """Return all problems of a resource's objects, except for deletions. Raises ApiError.

    It needs no leader. The client must have made a call, so that its control node responds.
    """
    reply = await problems.first_reply(client, wire.OverviewRequest(resource=resource))
    return [problem for problem in reply.examined.problems if problem.reason != TERMINATING]


async def read_health(
    scope: CheckScope, resource: str, reason: str = "", absent: Collection[Reason] = tuple(Reason)
) -> list[tuple[Any, str]]:
    """Return each object of a resource with the detail of its first problem, or with "".

    Notices do not count, and with a `reason`, only that one does. If the list fails for a reason in
    `absent`, there are no objects. Raises ApiError otherwise.
    """
    if scope.endpoint is None:
        return []
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            listed = (await client.list(resource, stale=True)).objects
        except ApiError as error:
            if error.reason not in absent:
                raise
            return []
        reported = await read_problems(client, resource) if listed else []
    details = {
        (problem.object.namespace, problem.object.name): problem.detail
        for problem in reversed(reported)
        if problem.state != NOTICE and reason in ("", problem.reason)
    }
    return [
        (item, details.get((item.metadata.namespace, item.metadata.name), "")) for item in listed
    ]


async def collect_objects(scope: CheckScope) -> ObjectsFact | None:
    """Collect the leader's list of problems. Raises ApiError if there is no leader to ask."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        if not any(member.leader for member in (await client.status(PATIENT_TIMEOUT_S)).members):
            raise ApiError(Reason.UNAVAILABLE, "there is no leader, so the problems are not known")
        reply = await problems.request_problems(client, "")
    return ObjectsFact(reply.problems, reply.unknown, reply.total - len(reply.problems))


def check_objects(covered: Collection[str], fact: ObjectsFact) -> list[CheckResult]:
    """Warn of each problem, unless its resource or reason is among those `covered`."""
    results = []
    for listed in fact.problems:
        subject, reason = listed.object, listed.problem.reason
        if reason in covered or (subject.resource in covered and reason != TERMINATING):
            continue
        name = _name_of(subject)
        target = "-A" if subject.resource == "cluster" else name
        fix = problems.step_of(listed) or f"`holdfast why {target}`"
        results.append(warning(sanitize_line(f"{name}: {listed.cause}"), fix))
    if fact.omitted:
        results.append(warning(f"and {fact.omitted} more", "run `holdfast why` in each namespace"))
    results += (
        skipped(sanitize_line(f"{_name_of(item)}: {item.summary}")) for item in fact.unknown
    )
    return results or [ok("no object has a lasting problem")]


def _name_of(subject: wire.ObjectHealth) -> str:
    return f"{subject.kind.lower()}/{subject.name}" + (
        subject.namespace and f" -n {subject.namespace}"
    )
