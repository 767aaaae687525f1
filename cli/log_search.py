"""Search the logs on all nodes for `holdfast logs --grep` and `--search`, and print the lines."""

from __future__ import annotations

import os
import re
import sys
import time
import zlib
from collections.abc import Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import click
import grpc

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.api.rpc.v1 import log_search_pb2_grpc
from holdfast.cli import terminal
from holdfast.cli.input import resource_args
from holdfast.cli.output.diagnosis import sanitize_line

if TYPE_CHECKING:
    from holdfast.api.client import Client

COLORS = ("green", "yellow", "blue", "magenta", "cyan", "bright_blue", "bright_magenta")
_UINT32_MAX = (1 << 32) - 1
_CONTROL = re.compile(r"(\x1b\[[0-9;]*m)|[\x00-\x08\x0a-\x1f\x7f-\x9f]")
"""A sequence that sets colors, or else a control character other than a tab."""


def build_request(word: str, namespace: str, opts: dict[str, Any]) -> wire.LogSearchRequest:
    """Return the request for the options of `holdfast logs`. `word` is POD, TYPE/NAME or ""."""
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
    is_terminal, timestamps = sys.stdout.isatty(), opts["timestamps"]
    color = is_terminal and not os.environ.get("NO_COLOR")
    await client.find_leader()
    call = log_search_pb2_grpc.LogSearchStub(client.channel).Search(
        request, metadata=client.metadata()
    )
    try:
        async for reply in call:
            for warning in reply.warnings:
                click.echo(f"Warning: {sanitize_line(warning)}", err=True)
            if text := format_lines(
                reply.lines, color=color, timestamps=timestamps, is_terminal=is_terminal
            ):
                await output.write(text[:bytes_left])
                if (bytes_left := bytes_left - len(text)) <= 0:
                    return
    except grpc.aio.AioRpcError as error:
        if error.code() is grpc.StatusCode.UNIMPLEMENTED:
            message = "the control node runs a release without log search: upgrade it"
            raise ApiError(Reason.NOT_BUILT, message) from None
        raise grpc_status.from_rpc_error(error) from None
    finally:
        call.cancel()


def format_lines(
    lines: Iterable[wire.LogLine], *, color: bool, timestamps: bool, is_terminal: bool = False
) -> bytes:
    """Return the lines as they are printed, each with its pod and container."""
    return b"".join(
        b"%s %s%s\n"
        % (
            _prefix(line.pod, line.container, color=color),
            _timestamp(line.time_ns) if timestamps else b"",
            _escape(line.text) if is_terminal else line.text,
        )
        for line in lines
    )


def _escape(data: bytes) -> bytes:
    """Return a line that cannot overwrite its prefix or other lines. Its colors end with it."""
    text = data.removesuffix(b"\r").decode(errors="backslashreplace")
    text = _CONTROL.sub(lambda match: match[1] or f"\\x{ord(match[0]):02x}", text)
    return (f"{text}\x1b[0m" if "\x1b" in text else text).encode()


@lru_cache(maxsize=4096)
def _prefix(pod: str, container: str, *, color: bool) -> bytes:
    prefix = sanitize_line(f"[pod/{pod}/{container}]")
    if color:
        prefix = click.style(prefix, fg=COLORS[zlib.crc32(pod.encode()) % len(COLORS)])
    return prefix.encode()


def _timestamp(time_ns: int) -> bytes:
    seconds, nanoseconds = divmod(time_ns, 10**9)
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(seconds))}.{nanoseconds:09}Z ".encode()
