"""Every flag that takes a duration accepts days."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click
import pytest

from holdfast.cli import waits
from holdfast.cli.main import cli

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.mark.parametrize(("text", "hours"), [("2d", 48), ("1.5d", 36), ("1d12h30m", 36.5)])
def test_a_day_has_24_hours(text: str, hours: float) -> None:
    assert waits.parse_duration(text) == hours * 3600


@pytest.mark.parametrize("text", ["d", "-1d", "1d-1h", "1d2", "1y", "9" * 400 + "d"])
def test_an_invalid_duration_is_refused(text: str) -> None:
    with pytest.raises(click.BadParameter):
        waits.parse_duration(text)


def _flags(command: click.Command | None) -> Iterator[tuple[click.Context, click.Parameter]]:
    assert command is not None
    context = click.Context(command)
    yield from ((context, flag) for flag in command.params if flag.expose_value)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            yield from _flags(command.get_command(context, name))


def test_each_flag_that_takes_hours_takes_days() -> None:
    checked = set()
    for context, flag in _flags(cli):
        try:
            seconds = flag.process_value(context, "12h")
        except click.UsageError:
            continue
        if seconds == 12 * 3600:
            assert flag.process_value(context, "0.5d") == seconds
            checked.add(flag.name)
    assert checked >= {"since", "ttl", "timeout", "deadline", "keep_for"}
