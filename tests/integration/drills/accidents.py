"""A generated accident, and how its outcome is decided."""

from __future__ import annotations

import time
from collections.abc import Callable, Set
from functools import partial
from typing import NamedTuple

from tests.integration.drills.drill import REPORT_S, Drill, DrillOutcome, ProblemReport
from tests.support.waiting import until


class NoEffectError(Exception):
    """The accident has changed nothing, so it must not be counted as survived."""


class Accident(NamedTuple):
    """Something that happens to one item of a cluster."""

    name: str
    """It is the same in every run, and unique among all operators."""
    cause: Callable[[], object]
    """Returns False if Holdfast has refused it. May raise NoEffectError."""
    is_back: Callable[[], bool]
    """Returns whether the item is as it should be again."""
    blames: tuple[str, ...]
    """The patterns for what may be reported, as in `Drill.recover`."""
    machine: str = ""
    """The machine on which `check` may find damage that has no symptom yet."""
    kept_rows: Callable[[], Set[int]] | None = None
    """If the database goes back in time, returns the rows that it had then."""
    clean_up: Callable[[], object] = lambda: None
    """Removes the test's own tools once the outcome is known."""


def shell(drill: Drill, machine: str, script: str) -> Callable[[], str]:
    """Return a function that runs a script, which must succeed."""
    return partial(drill.cluster.run, machine, "sh", "-ec", script)


def shell_test(drill: Drill, machine: str, script: str) -> Callable[[], bool]:
    """Return a function that says whether a script succeeds."""
    return lambda: not drill.cluster.attempt(machine, "sh", "-c", script).returncode


def survive(drill: Drill, accident: Accident) -> DrillOutcome:
    """Cause an accident, and follow Holdfast's advice. Raises AssertionError if that fails."""
    is_refused = accident.cause() is False
    if accident.kept_rows:
        outcome = _recover_from_rewind(drill, accident, accident.kept_rows())
    else:
        outcome = drill.recover(accident.blames)
    if outcome is not DrillOutcome.CURED and not is_refused:
        outcome = _look_closer(drill, accident, outcome)
    drill.observer.check_volumes()
    accident.clean_up()
    return outcome


def _look_closer(drill: Drill, accident: Accident, outcome: DrillOutcome) -> DrillOutcome:
    """Everything works, but it might not after a reboot."""
    if accident.is_back():
        return DrillOutcome.HEALED
    if accident.machine and (reports := drill.local_reports(accident.machine)):
        later = drill.recover(ask=partial(drill.local_reports, accident.machine), known=reports)
        return later if later is DrillOutcome.CURED else DrillOutcome.HEALED
    return outcome


def _recover_from_rewind(drill: Drill, accident: Accident, kept: Set[int]) -> DrillOutcome:
    """Rows that are newer than `kept` may be gone only if Holdfast says that it was rewound."""
    recent, deadline = drill.observer.rows - kept, time.monotonic() + REPORT_S
    drill.observer.rows -= recent
    outcome = drill.recover(accident.blames)
    if (lost := recent - drill.observer.users.stored_rows()) and not _has_rewind(drill.seen):
        description = f"a report that explains the loss of {len(lost)} acknowledged rows"
        until(lambda: _has_rewind(drill.reports()), description, deadline - time.monotonic(), 2)
        outcome = drill.recover(accident.blames)
    drill.observer.rows |= recent - lost
    return outcome


def _has_rewind(reports: list[ProblemReport]) -> bool:
    return any(report.reason.endswith("Rewound") for report in reports)
