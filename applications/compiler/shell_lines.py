"""Keep a shell from standing between the runtime and the program of a Procfile's line.

A shell hides the line's words from the image's entry point, which often prepares something for the
commands that it knows. A shell that stays in between also does not pass the stop signal on. So a
line runs without a shell if that gives the same words, and otherwise its last command replaces the
shell. Whatever this module does not understand is left to the shell unchanged.

Source: POSIX, "Shell Command Language".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

SHELL = ("/bin/sh", "-c")

_EXPANSION = r"""\$\([^()"'`\\]*+\) | \$\{[^{}"'`\\]*+\} | \$(?![({'"])"""
_TOKEN = re.compile(
    rf"""[ \t]*+(?: (?P<separator> && | \|\| | ; ) | (?P<word> (?!\#)(?:
        '[^']*+' | "(?: \\. | {_EXPANSION} | [^"\\$`] )*+" | \\. | {_EXPANSION} | [<>]&
        | [^\s'"\\$`;&|()]
    )++ ) )""",
    re.VERBOSE,
)
_ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=", re.ASCII)
_NEEDS_SHELL = re.compile(r"[!{]|\[\[|alias|case|for|function|if|time|trap|until|while")
"""After one of these, the last command may not be the last thing that the shell does."""
_BUILT_IN = re.compile(
    r"-.*|[.:[]|cd|command|echo|eval|exec|exit|export|false|kill|printf|pwd|read|set|source|test"
    r"|true|ulimit|umask|unset|wait"
)
_REFERENCE = r"""\$(?P<name>[A-Za-z_][A-Za-z0-9_]*+)
    | \$\{(?P<braced>[A-Za-z_][A-Za-z0-9_]*+)(?P<default>:-[\w./:-]*+)?\}"""
_BARE_PART = re.compile(
    rf"""(?P<text>[\w@%+=:,./-]++) | '(?P<single>[^']*+)' | "(?P<double>[^"\\]*+)"
    | {_REFERENCE}""",
    re.VERBOSE,
)
_QUOTED_PART = re.compile(rf"(?P<text>[^$`]++) | {_REFERENCE}", re.VERBOSE)
_ONE_FIELD = re.compile(rb"[^\s*?[\\]+")
"""A value that stays one word without quotes."""


class WordPart(NamedTuple):
    """A piece of a word: a text, or the name of a variable of the container."""

    text: str
    is_variable: bool = False


def words_of(line: str, variables: Mapping[str, bytes]) -> list[list[WordPart]] | None:
    """Return the words of a line that is one plain command, or None if it needs a shell.

    It does for a name that is not among the `variables`, because the image may set that.
    """
    commands = _commands(line)
    if len(commands) != 1:
        return None
    texts = [word["word"] for word in commands[0]]
    texts = texts[1:] if texts[0] == "exec" else texts
    if not texts or _ASSIGNMENT.match(texts[0]) or _BUILT_IN.fullmatch(texts[0]):
        return None
    words = [_parts(text, _BARE_PART, variables) for text in texts]
    return None if None in words else [word or [] for word in words]


def with_exec(line: str) -> str:
    """Return a line whose last command replaces the shell, if that changes nothing else."""
    commands = _commands(line)
    program = _program(commands[-1]) if commands else None
    if program is None or _BUILT_IN.fullmatch(program["word"]):
        return line
    offset = program.start("word")
    return f"{line[:offset]}exec {line[offset:]}"


def _commands(line: str) -> list[list[re.Match[str]]]:
    """Return the words of each command of a plain list, or [] if the line is anything else."""
    commands: list[list[re.Match[str]]] = [[]]
    offset = 0
    while token := _TOKEN.match(line, offset):
        offset = token.end()
        if token["word"]:
            commands[-1].append(token)
        else:
            commands.append([])
    programs = filter(None, map(_program, commands))
    is_plain = all(commands) and not any(_NEEDS_SHELL.fullmatch(each["word"]) for each in programs)
    return commands if is_plain and offset == len(line) else []


def _program(command: Sequence[re.Match[str]]) -> re.Match[str] | None:
    return next((word for word in command if not _ASSIGNMENT.match(word["word"])), None)


def _parts(
    text: str, pattern: re.Pattern[str], variables: Mapping[str, bytes]
) -> list[WordPart] | None:
    """Return the parts of a word, or of what it has in double quotes, if they are all plain."""
    parts: list[WordPart] = []
    offset = 0
    while match := pattern.match(text, offset):
        offset, found = match.end(), match.groupdict()
        if name := found["name"] or found["braced"]:
            value = variables.get(name)
            is_split = pattern is _BARE_PART and not _ONE_FIELD.fullmatch(value or b"")
            if value is None or is_split or (found["default"] and not value):
                return None
            parts.append(WordPart(name, is_variable=True))
        elif quoted := found.get("double"):
            if (inner := _parts(quoted, _QUOTED_PART, variables)) is None:
                return None
            parts += inner
        elif literal := found["text"] or found.get("single"):
            parts.append(WordPart(literal))
    return parts if offset == len(text) else None
