"""The two ways in which a feature extends the command line.

The part `commands` adds commands to a `CommandTable`, and the part `extend_NAME` changes the
`ExtensibleCommand` of that name. They are separate so that a command loads only its own extensions.
Both run for `--help` and completion, so they import the client only inside functions.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

import click

from holdfast.api.feature_table import register_features
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget

CommandTable = dict[str, tuple[str, str]]
"""Each command's module and its line in --help, which is "" for a hidden command.

The module exports a click command called `command`, or the attribute that follows a colon.
"""


class ExtensibleCommand(click.Command):
    """A command to which features add options and variants, or subcommands if it is a group."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.variants: list[Callable[[ClusterTarget, dict[str, Any]], bool]] = []
        """Each gets the parsed parameters, and returns whether it has run in the command's place.

        The last one is asked first.
        """
        self._is_extended = False

    def extend(self) -> None:
        """Let the features register, unless they have already."""
        if not self._is_extended:
            self._is_extended = True
            register_features("cli", f"extend_{self.name}", self)

    def add_options(self, *options: click.Option, after: str) -> None:
        """Add options, which --help lists behind the parameter `after`."""
        position = [param.name for param in self.params].index(after) + 1
        self.params[position:position] = options

    def add_help(self, paragraph: str) -> None:
        """Add a paragraph to the command's description."""
        self.help = f"{inspect.cleandoc(self.help or '')}\n\n{paragraph}"

    def make_context(self, *args: Any, **kwargs: Any) -> click.Context:
        """Parse a command line, including the features' options."""
        self.extend()
        return super().make_context(*args, **kwargs)

    def invoke(self, ctx: click.Context) -> Any:
        """Run the variant that applies, or else the command itself."""
        for variant in reversed(self.variants):
            if ctx.invoke(variant, session.target_of(ctx), ctx.params):
                return None
        return super().invoke(ctx)


class ExtensibleGroup(ExtensibleCommand, click.Group):
    """A group to which features add subcommands."""
