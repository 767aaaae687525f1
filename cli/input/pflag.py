"""Rewrite kubectl's flag syntax (Go's pflag) into the syntax that click parses.

kubectl accepts `-n=default`, `-ndefault`, `-lapp=web`, `-A=true`, `--force=false`, and `--wait`
before a name. Click would read `-n=default` as the namespace "=default". The whole command line is
rewritten once before click sees it. Unknown flags are left for click to report. The only side
effect of the rewrite is that it imports the subcommand, in order to read its flags.

The arguments of a program in a container are never rewritten. Commands in Docker's style read no
flags after their first argument, and those in kubectl's style are a `CommandWithProgram`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError

TRUE = ("1", "t", "T", "true", "TRUE", "True")
FALSE = ("0", "f", "F", "false", "FALSE", "False")


class KindGroup(click.Group):
    """A group whose subcommands are kinds and accept short names, as in `create ns` or `set sa`."""

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        """Return the subcommand with this name, or the one for the kind that the name refers to."""
        command = super().get_command(ctx, name)
        if command is not None:
            return command
        try:
            return super().get_command(ctx, kinds.by_word(name).singular)
        except ApiError:
            return None


class CommandWithProgram(click.Command):
    """A command whose flags may follow its argument, and which ends with a program's command line.

    Without "--" before the program, a later flag could be meant for either, and is refused.
    """

    def count_own_arguments(self, words: Sequence[str]) -> int:  # noqa: ARG002
        """Return how many arguments precede the program, given the words up to a flag."""
        return 1


class OptionalChoice(click.Choice[str]):
    """The type of a flag whose value may be left out, which then is the first choice.

    The next argument is its value only if it is one of the other choices.
    """


def normalize(command: click.Command, words: Sequence[str]) -> list[str]:
    """Return the arguments in click's syntax.

    Raises click.UsageError if a boolean flag has a value other than true or false, or if a flag may
    belong to a program.
    """
    flags = _flags(command)
    normalized: list[str] = []
    arguments: list[str] = []
    remaining = list(words)
    while remaining:
        word = remaining.pop(0)
        if isinstance(command, CommandWithProgram) and word.startswith("-") and word != "-":
            own_count = command.count_own_arguments([*normalized, word])
            _check_not_in_program(word, arguments[own_count:])
        if word == "--":
            return [*normalized, word, *remaining]
        if word.startswith("--"):
            _rewrite_long(flags, word, remaining, normalized)
        elif word.startswith("-") and len(word) > 1:
            _rewrite_short(flags, word, remaining, normalized)
        elif isinstance(command, click.Group):
            subcommand = command.get_command(click.Context(command), word)
            return [
                *normalized,
                word,
                *(remaining if subcommand is None else normalize(subcommand, remaining)),
            ]
        elif not command.context_settings.get("allow_interspersed_args", True):
            return [*normalized, word, *remaining]
        else:
            normalized.append(word)
            arguments.append(word)
    return normalized


def _check_not_in_program(flag: str, program: Sequence[str]) -> None:
    if program:
        name = flag.partition("=")[0]  # Its value may be a password.
        raise click.UsageError(
            f'{name} may be meant for {program[0]}: put "--" before {program[0]},'
            " and the flags of holdfast before that"
        )


def _flags(command: click.Command) -> dict[str, click.Option]:
    options = [param for param in command.params if isinstance(param, click.Option)]
    return {word: option for option in options for word in option.opts}


def _rewrite_long(
    flags: dict[str, click.Option], word: str, remaining: list[str], normalized: list[str]
) -> None:
    name, equals, value = word.partition("=")
    option = flags.get(name)
    if option is None:
        normalized.append(word)
    elif isinstance(option.type, OptionalChoice) and not equals:
        implied, *others = option.type.choices
        is_given = bool(remaining) and remaining[0] in others
        _emit_value(option, None if is_given else implied, remaining, normalized)
    elif not _is_boolean(option):
        _emit_value(option, value if equals else None, remaining, normalized)
    elif not equals and not option.is_flag and remaining[:1] in (["true"], ["false"]):
        _emit_boolean(
            option, name, remaining.pop(0), normalized
        )  # Also accept `--wait false`, which pflag does not.
    else:
        _emit_boolean(option, name, value if equals else "true", normalized)


def _rewrite_short(
    flags: dict[str, click.Option], word: str, remaining: list[str], normalized: list[str]
) -> None:
    """Rewrite short flags, such as `-it`, `-ndefault` or `-itn=default`.

    An argument holds any number of boolean flags, optionally followed by one flag with a value.
    """
    letters = word[1:]
    while letters:
        name, letters = f"-{letters[0]}", letters[1:]
        option = flags.get(name)
        if option is None:
            normalized.append(name + letters)
            return
        if not _is_boolean(option):
            _emit_value(
                option, letters.removeprefix("=") if letters else None, remaining, normalized
            )
            return
        value = "true"
        if letters.startswith("="):
            value, letters = letters[1:], ""
        _emit_boolean(option, name, value, normalized)


def _is_boolean(option: click.Option) -> bool:
    return option.is_flag or isinstance(option.type, click.types.BoolParamType)


def _emit_value(
    option: click.Option, value: str | None, remaining: list[str], normalized: list[str]
) -> None:
    """Emit a flag and its value, joined by "=" if it has a long name.

    If `value` is None, the next argument is the value.
    """
    name = max(option.opts, key=len)
    if value is None:
        if not remaining:
            normalized.append(name)  # Click reports the missing value.
            return
        value = remaining.pop(0)
    normalized += [f"{name}={value}"] if name.startswith("--") else [name, value]


def _emit_boolean(option: click.Option, name: str, value: str, normalized: list[str]) -> None:
    """Emit a boolean flag. The last occurrence wins."""
    if value not in (*TRUE, *FALSE):
        raise click.UsageError(f'{name} must be true or false, not "{value}"')
    is_true = value in TRUE
    if not option.is_flag:
        normalized.append(f"{max(option.opts, key=len)}={str(is_true).lower()}")
        return
    normalized[:] = [word for word in normalized if word not in option.opts]
    if is_true:
        normalized.append(name)
