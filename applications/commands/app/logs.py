"""`holdfast app logs`, and the printer that `compose logs` and `compose up` share with it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import json
import os
import re
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.operations.logs import LogSelection
from holdfast.cli.output import reports
from holdfast.cli.waits import parse_duration
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.log_search_pb2 import LogLine, LogSearchRequest
    from holdfast.applications.operations.client import ApplicationClient

TERMINAL_TAIL = 100
"""The default of --tail on a terminal."""
_COLORS = ("cyan", "yellow", "green", "magenta", "blue")


@dataclass(frozen=True, slots=True)
class LogFlags:
    """The flags that `app logs` and `compose logs` have in common."""

    follow: bool = False
    tail: str | None = None
    since: float | None = None
    timestamps: bool = False
    no_log_prefix: bool = False
    no_color: bool = False
    as_json: bool = False

    @property
    def tail_lines(self) -> int | None:
        """The number of --tail, or None for all lines."""
        return int(self.tail) if self.tail and self.tail != "all" else None

    def request(self, selection: LogSelection) -> LogSearchRequest:
        """Return the search that they select, apart from its tail."""
        request = selection.request()
        request.follow = self.follow
        request.since_time = max(0, time.time() - self.since) if self.since else 0
        return request


def flags(tail_help: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that adds the flags of `LogFlags`."""
    options = (
        click.option(
            "-f", "--follow", is_flag=True, help="Stream new log lines as they are written."
        ),
        click.option("--tail", callback=_check_tail, help=tail_help),
        click.option(
            "--since",
            type=seconds_ago,
            metavar="TIME",
            help="Print only logs newer than a duration, such as 5m, or than a time, such as"
            " 2026-11-21T13:05:00Z.",
        ),
        click.option("-t", "--timestamps", is_flag=True, help="Include a timestamp on each line."),
        click.option(
            "--no-log-prefix", is_flag=True, help="Do not print the service before each line."
        ),
        click.option("--no-color", is_flag=True, help="Do not color the names of services."),
        reports.flag,
    )

    def add(function: Callable[..., None]) -> Callable[..., None]:
        for option in reversed(options):
            function = option(function)
        return function

    return add


def seconds_ago(text: str) -> float:
    """Parse a duration, a time in ISO 8601 or a Unix time. Raises ValueError or BadParameter."""
    if re.fullmatch(r"[0-9]{10}(\.[0-9]+)?", text):
        return time.time() - float(text)
    if re.match("[0-9]{4}-", text):
        return time.time() - datetime.fromisoformat(text).timestamp()
    return parse_duration(text)


def _check_tail(
    _context: click.Context, _parameter: click.Parameter, text: str | None
) -> str | None:
    if text is not None and not re.fullmatch("all|[0-9]{1,9}", text):
        raise click.UsageError(f'--tail must be a number of lines or all, not "{text}"')
    return text


class LogPrinter:
    """Prints lines behind the names of their services, or as one JSON object each."""

    def __init__(
        self,
        selection: LogSelection,
        options: LogFlags,
        title_of: Callable[[str, str], str],
        suffix_width: int,
    ) -> None:
        """`title_of` gets a service and a pod, and usually adds `suffix_width` to the first."""
        from holdfast.cli import terminal

        self._selection, self._options, self._title_of = selection, options, title_of
        self._output, self._errors = terminal.LogWriter(sys.stdout), terminal.LogWriter(sys.stderr)
        self._turn = asyncio.Lock()  # Several searches may print.
        self._names = selection.service_names
        self._width = max(map(len, self._names), default=0) + suffix_width
        is_plain = options.no_color or os.environ.get("NO_COLOR")
        self._has_color = sys.stdout.isatty() and not is_plain

    async def print(self, lines: Sequence[LogLine], *, splits_streams: bool = False) -> bool:
        """Print the lines of the selected services, and return whether there were any."""
        pieces = [
            (splits_streams and line.stderr, self._format(line, service))
            for line in lines
            if (service := self._selection.service_of(line.pod, line.container)) is not None
        ]
        async with self._turn:
            for is_error, group in itertools.groupby(pieces, key=lambda piece: piece[0]):
                output = self._errors if is_error else self._output
                await output.write(b"".join(data for _, data in group))
        return bool(pieces)

    async def print_status(self, service: str, pod: str, text: str) -> None:
        """Print what has happened to a container, such as "exited with code 0"."""
        line = escapes.printable(f"{self._title_of(service, pod)} {text}")
        async with self._turn:
            await self._output.write(f"{line}\n".encode())

    def _format(self, line: LogLine, service: str) -> bytes:
        from holdfast.cli.features.log_search.search import format_timestamp

        options = self._options
        if options.as_json:
            fields = {
                "time": format_timestamp(line.time_ns),
                "service": service,
                "pod": line.pod,
                "stream": "stderr" if line.stderr else "stdout",
                "text": line.text.decode(errors="replace"),
            }
            return f"{json.dumps(fields)}\n".encode()
        prefix = "" if options.no_log_prefix else self._prefix(service, line.pod)
        prefix += f"{format_timestamp(line.time_ns)} " if options.timestamps else ""
        return b"%s%s\n" % (prefix.encode(), line.text)

    def _prefix(self, service: str, pod: str) -> str:
        title = escapes.printable(self._title_of(service, pod))
        self._width = max(self._width, len(title))
        text = f"{title:<{self._width}} | "
        if not self._has_color:
            return text
        index = self._names.index(service) if service in self._names else len(self._names)
        return click.style(text, fg=_COLORS[index % len(_COLORS)])


@click.command("logs")
@completers.services_argument
@flags(
    f"Number of recent lines, or all. Defaults to {TERMINAL_TAIL} on a terminal without --since or"
    " --grep, and otherwise to all."
)
@click.option(
    "--grep",
    default="",
    metavar="PATTERN",
    help="Print only the lines that match this regular expression (RE2).",
)
@click.option("-i", "--ignore-case", is_flag=True, help="Ignore case in the pattern of --grep.")
@with_application
async def command(
    application: ApplicationClient,
    wanted: Sequence[str],
    grep: str,
    *,
    ignore_case: bool,
    **given: Any,
) -> None:
    """Print the logs of the services in order of time.

    That includes pods that were replaced, release commands, scheduled tasks and `app run`.
    """
    from holdfast.api.rpc.v1.applications_pb2 import REPORT_PODS
    from holdfast.applications.operations import status
    from holdfast.cli.features.log_search import search

    if ignore_case and not grep:
        raise click.UsageError("--ignore-case needs --grep")
    # Reading logs needs no permission to list pods.
    report = await status.report(application, REPORT_PODS, services=wanted, omit_forbidden=True)
    chosen = {each.name for each in report.services if each.is_chosen} if wanted else None
    options, selection = LogFlags(**given), LogSelection(application, report, chosen)
    request = options.request(selection)
    request.pattern, request.ignore_case = grep, ignore_case
    if options.tail_lines is not None:
        request.tail_lines = options.tail_lines
    elif sys.stdout.isatty() and not (options.tail or options.since or grep):
        request.tail_lines = TERMINAL_TAIL
    title_of = functools.partial(_title_of, selection)
    printer, is_empty = LogPrinter(selection, options, title_of, len(".release")), True
    async with contextlib.aclosing(search.batches(application.client, request)) as batches:
        async for batch in batches:
            is_empty = not await printer.print(batch.lines) and is_empty
    if is_empty:
        click.echo("No matching lines found.", err=True)


def _title_of(selection: LogSelection, service: str, pod: str) -> str:
    """Return a title such as "web.x7k2p", which ends as the pod's name does, or "web.release"."""
    return f"{service}.{selection.purpose_of(pod) or pod[-5:]}"
