"""Parse the conditions of `holdfast wait --for`, and evaluate them on an object's JSON.

The forms are kubectl's: `condition=NAME[=VALUE]`, `jsonpath={.path}[=VALUE]` (the braces are
optional), `create` and `delete`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import click

from holdfast.api.errors import ApiError, Reason

Predicate = Callable[[dict[str, Any] | None], bool]
"""A predicate on an object's JSON. The argument is None if the object does not exist."""

FORMS = "condition=NAME[=VALUE], jsonpath={.path}[=VALUE], create or delete"


@dataclass(frozen=True, slots=True)
class WaitCondition:
    """One --for condition."""

    text: str
    """The condition as the user wrote it."""
    holds: Predicate

    @property
    def is_deletion(self) -> bool:
        """Return whether the condition waits for the object's deletion."""
        return self.text.lower() == "delete"

    @property
    def allows_absence(self) -> bool:
        """Return whether the condition allows the object not to exist."""
        return self.text.lower() in ("create", "delete")


def parse(texts: Sequence[str]) -> list[WaitCondition]:
    """Parse the conditions into the order in which they must be met: `create` first, as in kubectl.

    Raises click.UsageError for an unknown form, and ApiError for an invalid JSONPath.
    """
    conditions = [WaitCondition(text, _predicate(text)) for text in texts]
    return sorted(conditions, key=lambda condition: condition.text.lower() != "create")


def count_met(conditions: Sequence[WaitCondition], tree: dict[str, Any] | None) -> int:
    """Return how many consecutive conditions the object meets, starting with the first."""
    for count, condition in enumerate(conditions):
        if not condition.holds(tree):
            return count
    return len(conditions)


def _predicate(text: str) -> Predicate:
    form, _, rest = text.partition("=")
    if text.lower() == "delete":
        return lambda tree: tree is None
    if text.lower() == "create":
        return lambda tree: tree is not None
    if form == "condition" and rest:
        name, _, value = rest.partition("=")
        return lambda tree: _condition_status(tree, name) == (value or "true").lower()
    if form == "jsonpath" and rest:
        return _jsonpath_predicate(rest)
    raise click.UsageError(f"--for={text} is not understood: write {FORMS}")


def _condition_status(tree: dict[str, Any] | None, name: str) -> str:
    """Return a condition's status in lower case, or "" if it is missing or out of date.

    A condition is out of date if its observedGeneration is lower than the object's generation.
    """
    status = (tree or {}).get("status") or {}
    for condition in status.get("conditions") or []:
        if condition.get("type", "").lower() == name.lower():
            generation = (tree or {}).get("metadata", {}).get("generation", 0)
            observed = condition.get(
                "observedGeneration", status.get("observedGeneration", generation)
            )
            return "" if observed < generation else str(condition.get("status", "")).lower()
    return ""


def _jsonpath_predicate(text: str) -> Predicate:
    from holdfast.api import jsonpath

    path, equals, wanted = _split(text)
    wanted = wanted.strip("'\"").strip()
    if equals and not wanted:
        raise click.UsageError(
            f"--for=jsonpath={text}: give a value after the last =, or leave out the ="
        )
    jsonpath.find_values(path, {})  # Fail early on an invalid path.

    def is_met(tree: dict[str, Any] | None) -> bool:
        values = [] if tree is None else jsonpath.find_values(path, tree)
        if not wanted or not values:
            return bool(values)
        if len(values) > 1 or isinstance(values[0], dict | list):
            message = f"--for=jsonpath={text}: the path must lead to one value to compare"
            raise ApiError(Reason.BAD_REQUEST, message)
        return jsonpath.format_value(values[0]).strip() == wanted

    return is_met


def _split(text: str) -> tuple[str, str, str]:
    """Split the text into path, "=" and value, skipping comparison operators in path filters."""
    position = 0
    while (position := text.find("=", position)) >= 0:
        if text.startswith("==", position):
            position += 2
        elif text[position - 1 : position] in ("!", "<", ">"):
            position += 1
        else:
            return text[:position], "=", text[position + 1 :]
    return text, "", ""
