"""The types of a check and its results, and the function that evaluates all checks.

Each check of `holdfast check` evaluates one fact: a value collected from the machine or the
cluster, such as its free memory.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Generic, NamedTuple, TypeVar

from holdfast.api.advice.recovery_steps import RecoveryStep

Fact = TypeVar("Fact")
SHOWN_MAX = 5
"""How many problems one check reports individually. Further ones are only counted."""


class CheckStatus(StrEnum):
    """The status of a check, from least to most severe."""

    OK = "ok"
    SKIPPED = "skipped"
    WARNING = "warning"
    FAILURE = "failure"


class CheckResult(NamedTuple):
    """One observation of a check."""

    status: CheckStatus
    message: str
    """What was observed."""
    fix: str = ""
    """What to do about it, or "" if nothing needs to be done."""


def ok(message: str) -> CheckResult:
    """Return a result that reports no problem. `message` says what was observed."""
    return CheckResult(CheckStatus.OK, message)


def skipped(reason: str) -> CheckResult:
    """Return a result for a check whose information could not be collected."""
    return CheckResult(CheckStatus.SKIPPED, reason)


def warning(message: str, fix: str) -> CheckResult:
    """Return a result for something that works but needs attention."""
    return CheckResult(CheckStatus.WARNING, message, fix)


def failure(message: str, fix: str) -> CheckResult:
    """Return a result for something broken, about to break or insecure."""
    return CheckResult(CheckStatus.FAILURE, message, fix)


def fix_of(steps: Iterable[RecoveryStep]) -> str:
    """Return alternative steps as the fix of a result."""
    return "; or ".join(map(_describe, steps))


def _describe(step: RecoveryStep) -> str:
    commands = ", then ".join(f"`{line}`" for line in step.commands)
    return f"{step.sentence}: {commands}" if commands else step.sentence


def problems_or(ok_message: str, problems: Iterable[CheckResult]) -> list[CheckResult]:
    """Return up to SHOWN_MAX problems, the most severe first.

    If there are none, return one OK result with the message `ok_message`.
    """
    order = list(CheckStatus)
    ordered = sorted(problems, key=lambda problem: -order.index(problem.status))
    shown, rest = ordered[:SHOWN_MAX], ordered[SHOWN_MAX:]
    if rest:
        shown.append(CheckResult(rest[0].status, f"and {len(rest)} more like these", rest[0].fix))
    return shown or [ok(ok_message)]


@dataclass(frozen=True, slots=True)
class HealthCheck(Generic[Fact]):
    """A named check: the fact that it needs and the function that evaluates the fact."""

    name: str
    description: str
    """A short description of what the check covers."""
    fact: type[Fact] | str
    """The key of the fact: its type, or a name if several facts have that type."""
    evaluate: Callable[[Fact], Sequence[CheckResult]]


class UnknownFact(NamedTuple):
    """A placeholder for a fact that could not be collected."""

    why: str
    """The reason as a full clause, such as "only root may read …"."""


FactKey = type | str
Facts = Mapping[FactKey, Any]
"""The facts or their placeholders, by `HealthCheck.fact`. An absent one does not apply here."""


class NamedCheckResult(NamedTuple):
    """A result together with the name of its check."""

    check: str
    result: CheckResult


def evaluate_checks(checks: Iterable[HealthCheck[Any]], facts: Facts) -> Iterator[NamedCheckResult]:
    """Evaluate the checks in order and yield their results."""
    for check in checks:
        fact = facts.get(check.fact)
        if isinstance(fact, UnknownFact):
            yield NamedCheckResult(check.name, skipped(fact.why))
        elif fact is not None:
            for check_result in check.evaluate(fact):
                yield NamedCheckResult(check.name, check_result)
