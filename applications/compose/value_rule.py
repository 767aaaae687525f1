"""The one rule that decides each value of a deploy (I23).

A value can come from the cluster, from a file that Git tracks, from the shell, or from another env
file. Only the first two are the same on every machine. If the others disagree with the cluster,
the deploy stops until its author has chosen a side.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.system.text import phrases

KEEP_FLAG, REPLACE_FLAG = "--keep-variables", "--replace-variables"
_NAMED_MAX = 20


class ValueAnswer(StrEnum):
    """Which side counts where this machine and the cluster disagree."""

    KEEP = "keep"
    """The cluster's."""
    REPLACE = "replace"
    """This machine's."""


class ValueOrigin(StrEnum):
    """Where a chosen value comes from."""

    NOWHERE = "Nowhere"
    CLUSTER = "Cluster"
    TRACKED = "Tracked"
    SHELL = "Shell"
    """It counts for one release."""
    UNTRACKED = "Untracked"
    """It is stored."""


class Objection(StrEnum):
    """Why a deploy stops. The value is its sentence."""

    CONTRADICTS = "the shell contradicts the stored {names}"
    ADDS = "{path} would add {names}"
    CHANGES = "{path} would change {names}"
    REMOVES = "{path} would remove {names}"
    MISSING = "the last release had {names} from the shell, and this one would not"
    REPLACES = "Git does not track {names}, and the last release had other contents"


class ValueSources(NamedTuple):
    """What each source has for one name, as a template, or None."""

    stored: str | None = None
    shell: str | None = None
    tracked: str | None = None
    untracked: str | None = None
    is_dropped: bool = False
    """Whether the env file from which it was stored is here, and no longer has it."""
    last_shell: str | None = None
    """What the last release had from the shell."""


class ValueChoice(NamedTuple):
    """The result of `decide`."""

    template: str | None = None
    origin: ValueOrigin = ValueOrigin.NOWHERE
    objection: Objection | None = None
    """How the sources disagree. Without an answer, the value serves only to read the project."""


class Disagreement(NamedTuple):
    """One variable over which a deploy stops."""

    objection: Objection
    path: str
    """The env file, or ""."""
    name: str


def decide(sources: ValueSources, answer: ValueAnswer | None, *, is_first: bool) -> ValueChoice:
    """Return the value of one name. `is_first` says that the application was never deployed."""
    stored, shell, tracked, untracked, is_dropped, last_shell = sources

    def either(objection: Objection, kept: ValueChoice, replaced: ValueChoice) -> ValueChoice:
        keeps = answer is ValueAnswer.KEEP or (answer is None and kept.template is not None)
        return (kept if keeps else replaced)._replace(objection=objection)

    cluster = ValueChoice(stored, ValueOrigin.CLUSTER)
    # A shell that has read the env file, as with direnv, says nothing of its own.
    if shell not in (None, untracked):
        local = ValueChoice(shell, ValueOrigin.SHELL)
        if stored is None:
            return local
        return cluster if stored == shell else either(Objection.CONTRADICTS, cluster, local)
    if untracked not in (None, stored):
        local = ValueChoice(untracked, ValueOrigin.UNTRACKED)
        if stored is not None:
            return either(Objection.CHANGES, cluster, local)
        without = decide(ValueSources(last_shell=last_shell), answer, is_first=is_first)
        return local if is_first else either(Objection.ADDS, without, local)
    shipped = ValueChoice() if tracked is None else ValueChoice(tracked, ValueOrigin.TRACKED)
    if stored is not None:
        return either(Objection.REMOVES, cluster, shipped) if is_dropped else cluster
    if tracked is None and last_shell is not None:
        return either(Objection.MISSING, ValueChoice(last_shell, ValueOrigin.SHELL), shipped)
    return shipped


def describe(disagreements: Iterable[Disagreement]) -> str:
    """Return the lines that name the variables. They have no value."""
    groups: dict[tuple[str, Objection], list[str]] = {}
    for objection, path, name in sorted(set(disagreements)):
        groups.setdefault((path, objection), []).append(name)
    lines = (
        objection.format(path=path, names=phrases.join_first(names, _NAMED_MAX))
        for (path, objection), names in groups.items()
    )
    return "\n  ".join(("this machine and the cluster disagree about values:", *lines))


def rejection(disagreements: Iterable[Disagreement]) -> ApiError:
    """Return the error for a deploy whose author has given no answer."""
    advice = f"Add {KEEP_FLAG} for the cluster's values, or {REPLACE_FLAG} for this machine's."
    return ApiError(Reason.BAD_REQUEST, f"{describe(disagreements)}\n{advice}")
