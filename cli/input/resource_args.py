"""Parse resource arguments such as `pods`, `pod web-1`, `deploy/web svc/web`, `pods,svc` and `all`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

import click

from holdfast.api import kinds
from holdfast.api.kinds import Kind
from holdfast.cli.input import discovery


class ResourceArgument(NamedTuple):
    """A kind and the names of the requested objects."""

    kind: Kind
    names: tuple[str, ...] = ()
    """If empty, all objects of the kind are meant."""
    namespace: str = ""
    """The namespace from a manifest, or "" for the command's namespace."""


def parse(words: tuple[str, ...]) -> list[ResourceArgument]:
    """Parse the arguments of commands such as `get`, `delete` and `describe`.

    Raises ApiError for an unknown or unsupported kind, and click.UsageError if the forms TYPE NAME…
    and TYPE/NAME are mixed.
    """
    if not words:
        raise click.UsageError("specify objects as TYPE [NAME…] or TYPE/NAME: `pod/web`")
    if any("/" in word for word in words):
        return [_parse_type_name(word) for word in words]
    first, *names = words
    named_kinds = [kind for word in first.split(",") if word for kind in _kinds(word)]
    if names and len(named_kinds) > 1:
        raise click.UsageError(
            f'"{first}" is several types: give names with one type, or write TYPE/NAME'
        )
    return [ResourceArgument(kind, tuple(names)) for kind in named_kinds]


def parse_one(words: tuple[str, ...]) -> tuple[Kind, str]:
    """Parse `TYPE NAME` or `TYPE/NAME`.

    Raises click.UsageError unless it names exactly one object.
    """
    arguments = parse(words)
    if len(arguments) != 1 or len(arguments[0].names) != 1:
        text = " ".join(words)
        raise click.UsageError(f'name one object, as TYPE/NAME or TYPE NAME, not "{text}"')
    return arguments[0].kind, arguments[0].names[0]


def _parse_type_name(word: str) -> ResourceArgument:
    kind, slash, name = word.partition("/")
    if not slash or not kind or not name or "/" in name:
        raise click.UsageError(f'"{word}" is not TYPE/NAME like the other arguments')
    return ResourceArgument(_resolve_kind(kind), (name,))


def _kinds(word: str) -> tuple[Kind, ...]:
    if word == "all":
        return discovery.by_category("all")
    return (_resolve_kind(word),)


def _resolve_kind(word: str) -> Kind:
    """Return the kind that a word names. Raises ApiError if Holdfast does not implement it."""
    kind = discovery.by_word(word)
    return kinds.require_built(kind)
