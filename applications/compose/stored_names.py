"""Choose the stored variable that holds each value of a service's env file.

It has the variable's own name, unless that name stands for something else in the project. A stored
variable reaches every `${NAME}`, so `PORT` of `db.env` is then stored as `PORT.db.env`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple


class FileValue(NamedTuple):
    """One value of an env file that is to be stored."""

    path: str
    name: str
    value: str
    earlier: str = ""
    """The stored variable that has held it so far, if any."""


def assign(
    values: Collection[FileValue],
    stored: Mapping[str, str],
    referred: Mapping[str, str | None],
    written: Mapping[str, Collection[str]],
) -> dict[FileValue, str]:
    """Return the stored variable for each value.

    `referred` has what is to be stored under each name that the files refer to, which may be
    nothing. `written` has the values that the services get for a name in other ways.
    """
    found = {each: each.earlier for each in values if each.earlier not in ("", each.name)}
    rivals: dict[str, set[str]] = {}
    for each in (each for each in values if each not in found):
        rivals.setdefault(each.name, set()).add(each.value)
    for each in (each for each in values if each not in found):
        name = each.name
        if name in referred:
            is_plain = referred[name] == each.value
        elif name in stored:
            is_plain = stored[name] == each.value or len(rivals[name]) == 1
        else:
            is_plain = len({*rivals[name], *written.get(name, ())}) == 1
        found[each] = name if is_plain else _qualified(each)
    return found


def _qualified(value: FileValue) -> str:
    path = re.sub(r"[^\w.-]", "_", value.path.removeprefix("."), flags=re.ASCII)
    return f"{value.name}.{path}"
