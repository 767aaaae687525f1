"""A group of commands that imports only the one that runs."""

from __future__ import annotations

import importlib
from typing import Any

import click

from holdfast.cli.extensions import CommandTable


class LazyGroup(click.Group):
    """A group whose subcommands are listed in a table, with modules relative to `package`.

    Each line for --help is the first sentence of the command's docstring, which a test checks.
    With `suggests_names`, the error for an unknown subcommand lists those with similar names.
    """

    def __init__(
        self,
        *args: Any,
        package: str,
        table: CommandTable,
        suggests_names: bool = False,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        self._package = package
        self._table = table
        self._summaries = {name: click.Command(name, help=row[1]) for name, row in table.items()}
        if suggests_names:
            self.commands = self._summaries  # Click takes its suggestions from these keys.

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """Return the sorted names of the subcommands."""
        return sorted(self._table)

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:  # noqa: ARG002
        """Import and return a subcommand, or return None if there is none of that name."""
        if name not in self._table:
            return None
        path, _, attribute = self._table[name][0].partition(":")
        module = importlib.import_module(f"{self._package}.{path}")
        subcommand: click.Command = getattr(module, attribute or "command")
        return subcommand

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the list of subcommands without importing any of them."""
        click.Group(commands=self._summaries).format_commands(ctx, formatter)
