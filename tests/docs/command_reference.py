"""Generate the reference of commands and flags from the click objects that parse them."""

from __future__ import annotations

import importlib
import inspect
import os
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import click

import holdfast
from holdfast.cli.main import cli
from holdfast.runtime.images.__main__ import command as image_program
from tests.docs.markup import GENERATED, code, document, prose, table

SOURCE = GENERATED.format(source="the definitions that `--help` prints")
COMMON_USES_MIN = 8
"""A flag is common if this many commands define it in the same words."""
COMMON = "[Common flags](#common-flags)"


class _Flag(NamedTuple):
    """A flag's shortest name, its full syntax and its description, all as Markdown."""

    name: str
    syntax: str
    description: str


def commands_text() -> str:
    """Return the page of the command line's verbs."""
    root = click.Context(cli, info_name="holdfast")
    verbs = [verb for verb in _subcommands(root) if not _is_program(str(verb.info_name))]
    commands = {
        command: [flag for flag in _flags(command) if flag not in _flags(root)]
        for command in _with_subcommands(verbs)
    }
    uses = Counter(flag for flags in commands.values() for flag in flags)
    common = [flag for flag, count in uses.items() if count >= COMMON_USES_MIN]
    assert len({flag.name for flag in common}) == len(common), "a common flag has two meanings"
    introduction = (
        "[Using the command line](../guides/cli.md) explains input, output and exit codes."
        " `holdfast control`, `node`, `netproxy` and `gateway` are"
        " [on their own page](programs.md)."
    )
    blocks = [
        *("# Commands", SOURCE, introduction, ", ".join(map(_link, verbs))),
        "## Global flags",
        "Every command that connects to a cluster accepts these flags, before or after the verb.",
        _table([flag for flag in _flags(root) if "--version" not in flag.name]),
        "## Common flags",
        "Each command below names the common flags that it accepts.",
        _table(common),
    ]
    described = dict.fromkeys(common, COMMON)
    for command, flags in commands.items():
        blocks += [*_synopsis(command), *_flag_blocks(flags, described)]
        described = dict.fromkeys(flags, f"As in {_link(command)}") | described
    return document(blocks)


def programs_text() -> str:
    """Return the page of the long-running programs."""
    root = click.Context(cli, info_name="holdfast")
    programs = [
        click.Context(importlib.import_module(f"holdfast.{name}.__main__").command, root, name)
        for name in cli.list_commands(root)
        if _is_program(name)
    ]
    introduction = (
        "`holdfast up` and the Ansible playbooks start these programs for you."
        " [Another page](../guides/manual-install.md) shows how to start"
        " them by hand."
    )
    blocks = ["# Programs", SOURCE, introduction]
    for program in _with_subcommands(programs):
        blocks += [*_synopsis(program), _table(_flags(program))]
    return document(blocks)


def _is_program(name: str) -> bool:
    return (Path(holdfast.__file__).parent / name / "__main__.py").exists()


def _subcommands(context: click.Context) -> Iterator[click.Context]:
    if isinstance(context.command, click.Group):
        for name in context.command.list_commands(context):
            command = context.command.get_command(context, name)
            if context.info_name == "image" and command and not command.add_help_option:
                # These commands pass their arguments on to the program that defines the flags.
                command = image_program.commands[name]
            if command is not None and not command.hidden:
                yield click.Context(command, context, name)


def _title(context: click.Context) -> str:
    return f"{_title(context.parent)} {context.info_name}" if context.parent else "holdfast"


def _with_subcommands(commands: Iterable[click.Context]) -> Iterator[click.Context]:
    for command in commands:
        yield command
        yield from _with_subcommands(_subcommands(command))


def _link(context: click.Context) -> str:
    title = _title(context)
    return f"[{title.removeprefix('holdfast ')}](#{title.replace(' ', '-')})"


def _synopsis(context: click.Context) -> Iterator[str]:
    """Yield a command's heading, its arguments if it has any, and its help text."""
    command, title = context.command, _title(context)
    yield f"{'##' if context.parent is context.find_root() else '###'} {title}"
    arguments = [piece for param in command.params for piece in param.get_usage_pieces(context)]
    if arguments:
        yield f"Arguments: `{' '.join(arguments)}`"
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        # In click, a paragraph that starts with \b is not rewrapped.
        is_verbatim = paragraph.startswith("\b")
        yield f"```{paragraph[1:]}\n```" if is_verbatim else prose(paragraph)


def _flag_blocks(flags: Sequence[_Flag], described: dict[_Flag, str]) -> Iterator[str]:
    """Yield a table of a command's own flags, and references to those described earlier.

    `described` maps a flag to the reference to its description. One or two flags of another
    command are repeated, because they are quicker to read than to look up.
    """
    by_place = defaultdict[str, list[_Flag]](list)
    for flag in flags:
        if flag in described:
            by_place[described[flag]].append(flag)
    shared = {place: same for place, same in by_place.items() if place == COMMON or len(same) > 2}
    yield _table(flag for flag in flags if described.get(flag) not in shared)
    yield " ".join(
        f"{place}: {', '.join(flag.name for flag in same)}." for place, same in shared.items()
    )


def _table(flags: Iterable[_Flag]) -> str:
    return table(("Flag", "Description"), ((flag.syntax, flag.description) for flag in flags))


def _flags(context: click.Context) -> list[_Flag]:
    return [
        _Flag(_option_name(option), _option_syntax(option, context), _description(option))
        for option in context.command.params
        if isinstance(option, click.Option) and not option.hidden and "--help" not in option.opts
    ]


def _option_name(option: click.Option) -> str:
    """Return the shortest name of a flag, with its value if it has only one."""
    choices = option.type.choices if isinstance(option.type, click.Choice) else ()
    name = min(option.opts, key=len)
    return code(f"{name} {choices[0]}" if len(choices) == 1 else name)


def _option_syntax(option: click.Option, context: click.Context) -> str:
    names = ", ".join([*sorted(option.opts, key=len), *option.secondary_opts])
    if option.is_flag:
        return code(names)
    if isinstance(option.type, click.Choice) and not option.metavar:
        return code(f"{names} {{{','.join(map(str, option.type.choices))}}}")
    return code(f"{names} {option.make_metavar(context).removesuffix(' RANGE')}")


def _description(option: click.Option) -> str:
    sentences = [
        option.help or "",
        f"Default: {default}." if (default := _default(option)) else "",
        "Required." if option.required else "",
        "May be repeated." if option.multiple and "repeat" not in (option.help or "") else "",
        f"Environment variable: `{option.envvar}`." if option.envvar else "",
    ]
    return prose(" ".join(sentences))


def _default(option: click.Option) -> str:
    """Return the default that `--help` shows. Computed defaults depend on the machine."""
    if isinstance(option.show_default, str):
        return option.show_default
    values = option.default if isinstance(option.default, tuple | list) else [option.default]
    defaults = [
        str(value) for value in values if isinstance(value, str | int | float | os.PathLike)
    ]
    return ", ".join(f"`{value}`" for value in defaults if value) if option.show_default else ""
