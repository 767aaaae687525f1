"""Find the variables that Compose files refer to, for `compose config --variables`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from holdfast.applications.model import templates


class VariableUse(NamedTuple):
    """What the files say about a variable. The names of the fields are Compose's."""

    Name: str
    DefaultValue: str = ""
    PresenceValue: str = ""
    """What `${NAME:+...}` stands for if the variable is set."""
    Required: bool = False


def find(tree: object) -> list[VariableUse]:
    """Return the variables in the values of a tree, by name. Raises ValueError."""
    found: dict[str, VariableUse] = {}
    for text in _texts(tree):
        for name, operator, argument in templates.operations_in(text):
            use = found.get(name, VariableUse(name))
            found[name] = VariableUse(
                name,
                argument if operator == "-" else use.DefaultValue,
                argument if operator == "+" else use.PresenceValue,
                operator == "?" or use.Required,
            )
    return sorted(found.values())


def _texts(tree: object) -> Iterator[str]:
    if isinstance(tree, str):
        yield tree
    elif isinstance(tree, dict | list):
        for item in tree.values() if isinstance(tree, dict) else tree:
            yield from _texts(item)
