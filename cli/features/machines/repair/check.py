"""The check that shows what `holdfast repair` would find on this machine."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import NamedTuple

from holdfast.cli.checks.collectors.runner import in_daemon_thread
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.results import CheckResult, HealthCheck, failure, problems_or
from holdfast.cli.features.machines import layout, releases


class InstallationFact(NamedTuple):
    """What is damaged on an installed machine."""

    problems: tuple[str, ...]


async def collect(scope: CheckScope) -> InstallationFact | None:
    """Examine the machine, if it is installed with this release and the user is root."""
    is_other = releases.current() not in ("", Path(sys.prefix).resolve().name)
    if (
        os.geteuid()
        or scope.up
        or scope.preflight
        or scope.settings.data_dir != layout.DATA
        or is_other
    ):
        return None
    from holdfast.cli.features.machines.repair import finders
    from holdfast.cli.features.machines.repair.repairs import RepairOptions

    if not finders.is_installed():
        return None
    found = await in_daemon_thread(lambda: finders.find_damage(RepairOptions()))
    return InstallationFact(tuple(repair.problem for repair in found))


def _evaluate(fact: InstallationFact) -> list[CheckResult]:
    failures = (failure(problem, "run `holdfast repair` here") for problem in fact.problems)
    return problems_or("this machine has its address, its files and its units", failures)


CHECK = HealthCheck(
    "installation", "the address, files and units of this machine", InstallationFact, _evaluate
)
