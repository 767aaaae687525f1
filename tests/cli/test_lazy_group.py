"""The tables of subcommands agree with the commands that they name."""

from __future__ import annotations

import click
import pytest

from holdfast.applications.commands.app import app
from holdfast.applications.commands.compose import compose
from holdfast.cli.lazy_group import LazyGroup


@pytest.mark.parametrize("group", [app.command, compose.command], ids=lambda group: group.name)
def test_help_lists_the_subcommands_as_they_describe_themselves(group: LazyGroup) -> None:
    context = click.Context(group)
    from_table, from_commands = click.HelpFormatter(width=200), click.HelpFormatter(width=200)
    group.format_commands(context, from_table)
    click.Group.format_commands(group, context, from_commands)
    assert from_table.getvalue() == from_commands.getvalue()


def test_app_suggests_a_subcommand_with_a_similar_name() -> None:
    with pytest.raises(click.UsageError) as caught:
        app.command.resolve_command(click.Context(app.command), ["statue"])
    assert "'status'" in caught.value.format_message()
