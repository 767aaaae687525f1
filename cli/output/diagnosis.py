"""Ask the control node why an object is not working, and format the diagnosis.

`why` prints it, and `wait` and `rollout status` add it when they time out. Logs are read here with
the user's own credentials, so only a user who may read a log sees its lines.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from types import MappingProxyType
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind
    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest

LOG_LINES = 5
LOG_BYTES_MAX = 16 << 10
LINE_MAX = 300
"""The maximum number of characters shown of one log line."""
LOG_TIMEOUT_S = 5.0
EXPLAIN_TIMEOUT_S = 10.0
"""How long a command that has already timed out may spend on requesting the diagnosis."""
_WHY = "/holdfast.api.rpc.v1.Planning/Why"
_WHY_CONNECTION = "/holdfast.api.rpc.v1.Planning/WhyConnection"
_WHY_URL = "/holdfast.api.rpc.v1.Planning/WhyUrl"
_VERBS = {
    "were unschedulable": ("is cordoned", "are cordoned"),
    "were": ("is", "are"),
    "had": ("has", "have"),
    "didn't": ("does not", "do not"),
    "did not": ("does not", "do not"),
    "exceed": ("exceeds", "exceed"),
}
"""Maps the first words of the scheduler's reasons to their present tense, singular and plural."""

LogExcerpts = Mapping[bytes, Sequence[str]]
"""The lines to show for each log that a diagnosis refers to, keyed by serialized reference."""


async def request_diagnosis(client: Client, kind: Kind, namespace: str, name: str) -> wire.WhyReply:
    """Request the diagnosis of an object from the control node. Raises ApiError."""
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    request = wire.WhyRequest(resource=kind.resource, namespace=namespace, name=name)
    reply: wire.WhyReply = await client.unary(_WHY, request, wire.WhyReply.FromString)
    return reply


async def request_connection(
    client: Client, request: wire.ConnectionRequest
) -> wire.ConnectionReply:
    """Ask the control node whether a network connection would work, and why. Raises ApiError."""
    return await _request_explanation(client, _WHY_CONNECTION, request, "why connection")


async def request_url(client: Client, request: wire.UrlRequest) -> wire.ConnectionReply:
    """Ask the control node how the gateway would answer a request. Raises ApiError."""
    return await _request_explanation(client, _WHY_URL, request, "why URL")


async def _request_explanation(
    client: Client, method: str, request: wire.ConnectionRequest | wire.UrlRequest, command: str
) -> wire.ConnectionReply:
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    return await session.call(client, method, request, wire.ConnectionReply, command)


async def explain(client: Client, kind: Kind, namespace: str, name: str) -> list[str]:
    """Return the output of `holdfast why` for an object, or [] if it has no problem.

    Errors also give [], because the calling command has an error of its own to report.
    """
    try:
        async with concurrency.timeout(EXPLAIN_TIMEOUT_S):
            reply = await request_diagnosis(client, kind, namespace, name)
    except (ApiError, TimeoutError):
        return []
    if not reply.troubles:
        return []
    return [
        *format_diagnosis(f"{kind.singular}/{name}", reply, await fetch_log_excerpts(client, reply))
    ]


async def fetch_log_excerpts(client: Client, reply: wire.WhyReply) -> LogExcerpts:
    """Read the last lines of each container log that the diagnosis refers to."""
    logs = [log for problem in reply.troubles for log in problem.logs]
    jobs = [problem.job_log for problem in reply.troubles if problem.HasField("job_log")]
    excerpts = await asyncio.gather(
        *(_excerpt(client, log) for log in logs), *(_job_excerpt(client, job) for job in jobs)
    )
    keys = [log.SerializeToString() for log in logs] + [job.SerializeToString() for job in jobs]
    return dict(zip(keys, excerpts, strict=True))


async def _job_excerpt(client: Client, job: wire.JobLog) -> list[str]:
    from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest

    request = LogSearchRequest(
        namespace=job.namespace,
        resource="jobs.batch",
        name=job.name,
        since_time=job.since_time,
        tail_lines=LOG_LINES,
    )
    command = f"holdfast logs job/{job.name} --search -n {job.namespace}"
    return await search_excerpt(client, request, command)


async def search_excerpt(
    client: Client,
    request: LogSearchRequest,
    command: str,
    if_empty: str = "its pods are gone, and no log of them was found",
) -> list[str]:
    """Return the end of the log of pods that are gone. `command` shows all of it."""
    from holdfast.cli import streams

    async def read() -> bytes:
        return b"\n".join(line.text for line in await streams.read_matches(client, request))

    return await _last_lines(read(), command, if_empty, request.tail_lines or LOG_LINES)


async def _excerpt(client: Client, log: wire.ContainerLog) -> list[str]:
    from holdfast.api.rpc.v1 import sessions_pb2
    from holdfast.cli import streams

    request = sessions_pb2.LogsRequest(
        namespace=log.namespace,
        pod=log.pod,
        container=log.container,
        previous=log.previous,
        tail_lines=LOG_LINES,
        limit_bytes=LOG_BYTES_MAX,
    )
    command = f"holdfast logs {log.pod} -c {log.container} -n {log.namespace}"
    command += " --previous" if log.previous else ""
    subject = f"container {log.container}"

    async def read() -> bytes:
        return b"".join([piece async for piece in streams.logs(client, request)])

    return await _last_lines(read(), command, f"{subject} wrote nothing to its log")


async def _last_lines(
    log: Awaitable[bytes], command: str, if_empty: str, count: int = LOG_LINES
) -> list[str]:
    """Return the lines that show the end of a log, or that say why it could not be read."""
    try:
        async with concurrency.timeout(LOG_TIMEOUT_S):
            data = await log
    except TimeoutError:
        return [f"its log did not arrive within {LOG_TIMEOUT_S:g} s; try `{command}`"]
    except ApiError as error:
        if error.reason is Reason.FORBIDDEN:
            return ["its log may show the cause, but you may not read it"]
        return [f"its log could not be read ({error.message}); try `{command}`"]
    last_lines = data.decode(errors="replace").splitlines()[-count:]
    if not last_lines:
        return [if_empty]
    truncated = (line if len(line) <= LINE_MAX else f"{line[:LINE_MAX]}…" for line in last_lines)
    return [f"the end of its log (`{command}`):", *(f"  | {line}" for line in truncated)]


def format_diagnosis(
    subject: str, reply: wire.WhyReply, logs: LogExcerpts = MappingProxyType({})
) -> Iterator[str]:
    """Yield the diagnosis as lines of text. `subject` names the object, as in "pod/web"."""
    if not reply.troubles:
        state = f"; {reply.summary}" if reply.summary else "; everything that should run is ready"
        yield sanitize_line(f"{subject}: no problems found{state}")
    yield from map(sanitize_line, _format_chain(reply.chain))
    for index, problem in enumerate(reply.troubles):
        if index:
            yield ""
        yield from map(sanitize_line, _format_problem(subject, problem, logs))
    if reply.others:
        yield f"\n{reply.others} more pods have other problems: ask about them individually"


def format_connection(subject: str, reply: wire.ConnectionReply) -> Iterator[str]:
    """Yield the output of `holdfast why connection` and `holdfast why URL`.

    From the first "---" on, the lines are manifests of policies that would allow the connection.
    """
    lines = [f"{subject}: {reply.summary}", *(f"  {sentence}" for sentence in reply.sentences)]
    lines += _hints(reply.hints)
    if reply.manifests:
        policies = "These policies" if len(reply.manifests) > 1 else "This policy"
        lines.append(f"{policies} would allow it:")
    for manifest in reply.manifests:
        lines += ["---", *manifest.splitlines()]
    return map(sanitize_line, lines)


def sanitize_line(text: str) -> str:
    """Return untrusted text as one line without control characters, safe to print to a terminal."""
    return "".join(letter if letter.isprintable() else " " for letter in text).rstrip()


def format_time(timestamp: float, now: float) -> str:
    """Return Unix seconds as local time, with the date unless it is the same as that of `now`."""
    moment = time.localtime(timestamp)
    is_today = moment[:3] == time.localtime(now)[:3]
    return time.strftime("%H:%M:%S" if is_today else "%Y-%m-%d %H:%M:%S", moment)


def format_utc(timestamp: float) -> str:
    """Return Unix seconds in RFC 3339, for `-o json`."""
    moment = datetime.fromtimestamp(timestamp, UTC)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _format_chain(chain: Sequence[wire.CauseStep]) -> Iterator[str]:
    """Yield the changes that probably led to the problems, which are printed next."""
    if chain:
        yield "What probably led to this:"
        now = time.time()
        for index, step in enumerate(chain):
            yield f"  {'→' if index else ' '} {format_time(step.time, now)} {step.text}"
        yield ""


def _format_problem(subject: str, problem: wire.Trouble, logs: LogExcerpts) -> Iterator[str]:
    """Yield the lines for one problem: its cause, log excerpts and suggested fixes."""
    for sentence in problem.sentences[:1]:
        yield f"{_subject(subject, problem)}: {sentence}"
    yield from (f"  {_obstacle(obstacle)}" for obstacle in problem.obstacles)
    yield from (f"  {sentence}" for sentence in problem.sentences[1:])
    for log in problem.logs:
        yield from (f"  {line}" for line in logs.get(log.SerializeToString(), ()))
    yield from (f"  {line}" for line in logs.get(problem.job_log.SerializeToString(), ()))
    yield from _proposals(problem.proposals)
    yield from _hints(problem.hints)


def _hints(hints: Sequence[wire.Proposal]) -> Iterator[str]:
    if hints:
        yield "What you can do:"
    for hint in hints:
        yield f"  - {hint.text}"
        yield from (f"      {line}" for line in hint.lines)


def _subject(subject: str, problem: wire.Trouble) -> str:
    """Return the names of the pods that have the problem, or `subject` if it needs no such list."""
    if not problem.count or subject.startswith("pod/"):
        return subject
    return f"pod{'s' if problem.count > 1 else ''} {_abbreviate_names(problem.pods, problem.count)}"


def _abbreviate_names(names: Sequence[str], count: int) -> str:
    """Join `names`, and add "and N more" if they are fewer than the total `count`."""
    omitted = count - len(names)
    return ", ".join(names) + (f" and {omitted} more" if omitted else "")


def _obstacle(obstacle: wire.Obstacle) -> str:
    """Format one of the scheduler's reasons for rejecting nodes, with the nodes it applies to."""
    is_plural = obstacle.nodes > 1
    nodes = f"{obstacle.nodes} node{'s' if is_plural else ''}"
    node_list = f" [{_abbreviate_names(obstacle.names, obstacle.nodes)}]" if obstacle.names else ""
    for past_tense, present in _VERBS.items():
        if obstacle.reason.startswith(past_tense):
            return (
                f"{nodes} {present[is_plural]}{obstacle.reason.removeprefix(past_tense)}{node_list}"
            )
    return f"{nodes}: {obstacle.reason}{node_list}"


def _proposals(proposals: Iterable[wire.Proposal]) -> Iterator[str]:
    """Yield the numbered changes that would each make a pending pod schedulable."""
    if proposals:
        yield "Each of these would let it start:"
    for number, proposal in enumerate(proposals, 1):
        yield f"  {number}. {proposal.text}"
        yield from (f"       {line}" for line in proposal.lines)
