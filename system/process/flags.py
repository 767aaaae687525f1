"""Command-line parsing that the node agent, netproxy and the gateway share.

These programs are click commands that also accept any unambiguous prefix of a long flag, such as
`--cred` for `--credentials`. Installed service units may rely on such prefixes.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace

import click

PATH = click.Path(path_type=Path, readable=False)
"""The type of a flag that takes a path. The program checks the path itself when it opens it."""
SETTINGS = {"help_option_names": ["-h", "--help"], "max_content_width": 100}
"""The click context settings of a program."""

_VALUE = re.compile(r"(?!-).*|-|-\d+|-\d*\.\d+|.* .*", re.DOTALL)
"""Matches an argument that cannot be mistaken for a flag. Negative numbers are values."""


class ProgramCommand(click.Command):
    """A click command whose long flags may be abbreviated."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Expand abbreviated flags, then parse the arguments.

        A flag whose value is missing is a usage error; it does not consume the next flag.
        """
        takes_value = {
            name: not option.is_flag
            for option in self.get_params(ctx)
            if isinstance(option, click.Option)
            for name in option.opts
        }
        expanded: list[str] = []
        remaining = iter(args)
        for argument in remaining:
            prefix, equals, value = argument.partition("=")
            name = _expand(ctx, prefix, list(takes_value))
            expanded.append(name + equals + value)
            if takes_value.get(name) and not equals:
                value = next(remaining, "--")
                if not _VALUE.fullmatch(value):
                    raise click.UsageError(f"Option '{name}' requires an argument.", ctx)
                expanded.append(value)
        return super().parse_args(ctx, expanded)

    def parse(self, arguments: Sequence[str]) -> SimpleNamespace:
        """Return the values of the flags without running the program.

        Raises `click.UsageError` if the arguments cannot be parsed.
        """
        return SimpleNamespace(**self._context(arguments).params)

    def run(self, arguments: Sequence[str]) -> int:
        """Run the program and return its exit code, which is 2 for a usage error."""
        try:
            with self._context(arguments) as context:
                self.invoke(context)
        except click.UsageError as error:
            error.show()
            return error.exit_code
        except click.exceptions.Exit as end:
            return end.exit_code
        return 0

    def _context(self, arguments: Sequence[str]) -> click.Context:
        return self.make_context(f"holdfast {self.name}", list(arguments))


def _expand(context: click.Context, prefix: str, names: list[str]) -> str:
    """Return the flag that `prefix` abbreviates, or `prefix` itself if it abbreviates none."""
    if prefix in names or not prefix.startswith("--"):
        return prefix
    matches = [name for name in names if name.startswith(prefix)]
    if len(matches) > 1:
        raise click.UsageError(f"Option '{prefix}' is ambiguous: {', '.join(matches)}.", context)
    return matches[0] if matches else prefix
