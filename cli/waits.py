"""Parse duration flags, and watch a single object while a command waits for it.

A broken watch is reopened, so a restarting control node does not end the wait.
"""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk.batching import BulkKey

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from holdfast.api.client import Client

_INT32_MAX = 2**31 - 1


def parse_duration(text: str) -> float:
    """Parse "90s", "1m30s", "1.5h", "2d" or a bare number into seconds, as a click type.

    Raises click.BadParameter for an invalid or negative duration.
    """
    seconds = _seconds(text)
    if seconds < 0:
        raise click.BadParameter(f'"{text}" must not be negative')
    return seconds


duration_option = partial(click.option, type=parse_duration, metavar="DURATION")
"""Like `click.option`, for a duration that the command receives in seconds."""


def parse_timeout(text: str) -> float | None:
    """Parse a timeout into seconds. A negative timeout returns None, which means no limit."""
    seconds = _seconds(text)
    return None if seconds < 0 else seconds


def parse_whole_seconds(text: str, minimum_s: int = 0, *, needs_unit: bool = False) -> int:
    """Parse a duration for an int32 field of seconds, rounding up. Raises click.BadParameter."""
    seconds = _seconds(text, needs_unit=needs_unit)
    if not minimum_s - 1 < seconds <= _INT32_MAX:
        raise click.BadParameter(f'"{text}" is out of range')
    return math.ceil(seconds)


def _seconds(text: str, *, needs_unit: bool = False) -> float:
    from holdfast.api.values import times

    try:
        return (times.parse_field_duration_s if needs_unit else times.parse_flag_duration_s)(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


async def watch_object(
    client: Client, resource: str, name: str, namespace: str
) -> AsyncIterator[Any]:
    """Yield the object now and after each change, or None while it does not exist. Never returns.

    Raises ApiError if the control plane is unreachable for about ten seconds.
    """
    from holdfast.api.bulk import object_watch

    async for _key, message in object_watch.watch_objects(
        client, [BulkKey(resource, namespace, name)]
    ):
        yield message
