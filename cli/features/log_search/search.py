"""Search the logs on all nodes for `holdfast logs --grep` and `--search`, and print the lines."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import time
import zlib
from collections.abc import AsyncGenerator, Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.cli import session, terminal
from holdfast.cli.features.log_search.cursor import LogCursor
from holdfast.cli.output.diagnosis import sanitize_line
from holdfast.cli.streams import incomplete_logs, search_logs
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.client import Client


COLORS = ("green", "yellow", "blue", "magenta", "cyan", "bright_blue", "bright_magenta")
RETRY_S = 30.0
FOLLOW_RETRY_S = 300.0
"""How long a search tries to reach a leader again, without and with --follow."""
RETRY_PAUSE_S = 0.5
_INTERRUPTIONS = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.TIMEOUT)
_UINT32_MAX = (1 << 32) - 1


def build_request(word: str, namespace: str, opts: dict[str, Any]) -> wire.LogSearchRequest:
    """Return the request for the options of `holdfast logs`. `word` is POD, TYPE/NAME or ""."""
    from holdfast.cli.input import resource_args

    resource, name = "pods" if word else "", word
    if "/" in word:
        kind, name = resource_args.parse_one((word,))
        resource = kind.resource
    since = time.time() - float(opts["since"]) if opts["since"] else opts["since_time"] or 0
    return wire.LogSearchRequest(
        namespace=namespace,
        resource=resource,
        name=name,
        label_selector=opts["selector"],
        container=opts["container"],
        since_time=max(0, since),
        pattern=opts["grep"] or "",
        ignore_case=opts["ignore_case"],
        tail_lines=None if opts["tail"] is None else min(opts["tail"], _UINT32_MAX),
        follow=opts["follow"],
    )


async def print_matches(
    client: Client, request: wire.LogSearchRequest, opts: dict[str, Any]
) -> None:
    """Print a search's lines, and its warnings on standard error. Raises ApiError."""
    output, bytes_left = terminal.ThreadedWriter(sys.stdout), opts["limit_bytes"] or sys.maxsize
    is_terminal, timestamps, is_empty = sys.stdout.isatty(), opts["timestamps"], True
    color = is_terminal and not os.environ.get("NO_COLOR")
    async with contextlib.aclosing(batches(client, request)) as found:
        async for lines, _ in found:
            is_empty = False
            text = format_lines(lines, color=color, timestamps=timestamps, is_terminal=is_terminal)
            await output.write(text[:bytes_left])
            if (bytes_left := bytes_left - len(text)) <= 0:
                return
    if is_empty:
        container = f' of container "{request.container}"' if request.container else ""
        click.echo(f"No matching lines{container} found.", err=True)


class FoundLines(NamedTuple):
    """The next lines of a search."""

    lines: list[wire.LogLine]
    is_history: bool
    """Whether they were written before the search began."""


async def batches(
    client: Client, request: wire.LogSearchRequest, *, must_be_complete: bool = True
) -> AsyncGenerator[FoundLines]:
    """Yield the lines of a search, and continue it if the leader changes or restarts.

    Raises ApiError, with `must_be_complete` also at the end if a node's lines may be missing.
    """
    status = await client.status()
    client.learn([address for member in status.members for address in member.endpoints])
    cursor, broken_at, is_history = LogCursor(request, time.time_ns()), None, True
    while True:
        is_incomplete = False
        try:
            async with contextlib.aclosing(search_logs(client, request)) as replies:
                async for reply in replies:
                    if broken_at is not None:
                        click.echo("Reconnected.", err=True)
                        broken_at = None
                    for warning in reply.warnings:
                        session.warn(warning)
                    is_incomplete = reply.incomplete or is_incomplete
                    if lines := cursor.advance(reply.lines, caught_up=reply.caught_up):
                        yield FoundLines(lines, is_history)
                    is_history = is_history and not reply.caught_up
            break
        except ApiError as error:
            if error.reason not in _INTERRUPTIONS:
                raise
            if broken_at is None:
                broken_at = time.monotonic()
                session.warn("the search lost its connection to the leader; reconnecting")
            elif time.monotonic() - broken_at > (FOLLOW_RETRY_S if request.follow else RETRY_S):
                raise
        await asyncio.sleep(RETRY_PAUSE_S)
        request = cursor.resume(time.time_ns())
    if is_incomplete and must_be_complete:
        raise incomplete_logs()


def format_lines(
    lines: Iterable[wire.LogLine], *, color: bool, timestamps: bool, is_terminal: bool = False
) -> bytes:
    """Return the lines as they are printed, each with its pod and container."""
    return b"".join(
        b"%s %s%s\n"
        % (
            _prefix(line.pod, line.container, color=color),
            f"{format_timestamp(line.time_ns)} ".encode() if timestamps else b"",
            escapes.escape_log_line(line.text) if is_terminal else line.text,
        )
        for line in lines
    )


@lru_cache(maxsize=4096)
def _prefix(pod: str, container: str, *, color: bool) -> bytes:
    prefix = sanitize_line(f"[pod/{pod}/{container}]")
    if color:
        prefix = click.style(prefix, fg=COLORS[zlib.crc32(pod.encode()) % len(COLORS)])
    return prefix.encode()


def format_timestamp(time_ns: int) -> str:
    """Return the time of a line in RFC 3339, with nanoseconds."""
    seconds, nanoseconds = divmod(time_ns, 10**9)
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds))}.{nanoseconds:09}Z"
