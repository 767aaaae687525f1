"""The checks that give the objects of a kind their own rows in `holdfast check`.

The control node's health rules decide what is a problem. A feature only names its resources and
words the rows.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from holdfast.api.errors import Reason
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.objects import read_health
from holdfast.cli.checks.results import CheckResult, CheckStatus


class CheckedObject(NamedTuple):
    """An object and its first problem."""

    word: str
    """What a command line calls its kind."""
    message: Any
    problem: str = ""
    """The detail of the problem, or "" if it has none."""

    @property
    def name(self) -> str:
        """The object's name."""
        return str(self.message.metadata.name)

    @property
    def namespace(self) -> str:
        """The object's namespace, or ""."""
        return str(self.message.metadata.namespace)

    @property
    def arguments(self) -> str:
        """The object as the arguments of a command."""
        return f"{self.word}/{self.name}" + (self.namespace and f" -n {self.namespace}")


@dataclass(frozen=True, slots=True)
class KindCheck:
    """A check of all objects of some resources. `CheckRegistry.add_kind` adds it."""

    name: str
    description: str
    resources: Mapping[str, str]
    """The resources, by `CheckedObject.word`."""
    evaluate: Callable[[Sequence[CheckedObject]], Sequence[CheckResult]]
    """Returns the rows. It is also called if there are no objects."""
    reason: str = ""
    """If set, only problems with this reason code count."""
    absent: Collection[Reason] = tuple(Reason)
    """The errors of a list that mean "no objects". Any other one skips the check."""

    async def collect(self, scope: CheckScope) -> list[CheckedObject] | None:
        """Return the objects, or None if there is no cluster. Raises ApiError."""
        if scope.endpoint is None:
            return None
        return [
            CheckedObject(word, message, problem)
            for word, resource in self.resources.items()
            for message, problem in await read_health(scope, resource, self.reason, self.absent)
        ]


def problem_rows(
    objects: Iterable[CheckedObject],
    text: Callable[[CheckedObject], str],
    status: CheckStatus = CheckStatus.WARNING,
    fix: str = "",
) -> list[CheckResult]:
    """Return a row for each object that has a problem. The default fix is to ask `holdfast why`."""
    return [
        CheckResult(status, text(item), fix or f"`holdfast why {item.arguments}`")
        for item in objects
        if item.problem
    ]
