"""The machines from which people deploy, and what the model expects of their values (I23)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

REFERRED = ("COLOR", "PASSWORD")
"""The variables of .env to which the Compose file refers. BANNER counts only with `env_file`."""
RESET_DEFAULT = "no"


class Clone(NamedTuple):
    """What one machine has beside the commit."""

    dotenv: Mapping[str, str] | None
    """The file .env, which Git does not track, or None if it is missing."""
    shell: Mapping[str, str]


class Values(NamedTuple):
    """What a deploy does about values."""

    references: dict[str, str]
    """What the names in the files stand for, unless the stored ones change before its turn."""
    storing: dict[str, str | None]
    shell: dict[str, str]
    """The values that count for this release only."""


def disputed(
    clone: Clone, store: Mapping[str, str], last_shell: Mapping[str, str], names: tuple[str, ...]
) -> set[str]:
    """Return the names over which a deploy of a project that has stored its .env must stop."""
    found = {
        name for name in clone.shell if store.get(name, clone.shell[name]) != clone.shell[name]
    }
    if clone.dotenv is not None:
        found.update(name for name in names if clone.dotenv.get(name) != store.get(name))
    if "RESET" not in clone.shell and last_shell.get("RESET", RESET_DEFAULT) != RESET_DEFAULT:
        found.add("RESET")
    return found


def replacing(clone: Clone, store: Mapping[str, str], names: tuple[str, ...]) -> Values:
    """Return the values of a deploy with --replace-variables."""
    source = store if clone.dotenv is None else clone.dotenv
    storing = {name: source.get(name) for name in names if source.get(name) != store.get(name)}
    shell = {name: value for name, value in clone.shell.items() if value != store.get(name)}
    return Values({name: source[name] for name in names if name in source}, storing, shell)


def keeping(
    clone: Clone, store: Mapping[str, str], last_shell: Mapping[str, str], names: tuple[str, ...]
) -> Values:
    """Return the values of a deploy with --keep-variables."""
    shell = {n: value for n, value in {**last_shell, **clone.shell}.items() if n not in store}
    return Values({name: store[name] for name in names if name in store}, {}, shell)
