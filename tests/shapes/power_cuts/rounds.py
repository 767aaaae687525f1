"""The steps of a run. Each prints what it has seen, and collects the violations."""

# ruff: noqa: T201

from __future__ import annotations

import contextlib
import operator
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TypeVar

from tests.shapes.power_cuts import checks, lab
from tests.shapes.power_cuts.checks import SITE, LossPrediction
from tests.shapes.power_cuts.sites import DeployedSite
from tests.support.command_line import Result
from tests.support.waiting import eventually, until

TEAMS_AT_ONCE = 4
_POLL_S = 3.0
_REPLICATE = ("app", "replicate", "--yes")
_T = TypeVar("_T")


def say(text: str) -> None:
    """Print a line with the time of day, which the reports also have."""
    print(time.strftime("%T", time.gmtime()), text, flush=True)


class PowerCutRun:
    """Takes sites that are under load through the growth of their cluster and its power cuts."""

    def __init__(self, cluster: lab.GrowingCluster, sites: Sequence[DeployedSite]) -> None:
        self._cluster, self._sites = cluster, sites
        self.violations: dict[str, list[str]] = {site.name: [] for site in sites}

    def grow(self) -> None:
        """Do what `app replicate` asks for on one machine. No visit may fail meanwhile."""
        say("the cluster grows to three machines")
        self._require_steady()
        began_at = time.time()
        refusals = self._each(lambda site: site.account.holdfast(*_REPLICATE).require_failure(1))
        has_data = any(site.parts.stores for site in self._sites)
        for command in (lab.ADD_MEMBER, lab.ENABLE_POOL) if has_data else (lab.ADD_MEMBER,):
            advice = " ".join(("holdfast", *command))
            assert any(advice in each for each in refusals), f"no `{advice}` in:\n{refusals[0]}"
        self._cluster.grow()
        self._settle()
        for site in self._sites:
            failed = [each for each in site.samples(began_at)[SITE] if each.failure]
            found = [f"{len(failed)} visits failed: {failed[0].failure}"] if failed else []
            self._record(site, "growth", f"{len(failed)} visits failed", found)

    def replicate(self) -> None:
        """Give each project the command, after which it must not need any one machine."""
        say("each team runs `holdfast app replicate --yes`")

        def run(site: DeployedSite) -> tuple[float, Result, float]:
            return time.time(), site.account.holdfast(*_REPLICATE), time.time()

        results = self._each(run)
        self._settle()
        for site, (began_at, result, ended_at) in zip(self._sites, results, strict=True):
            took_s, found = ended_at - began_at, [str(result)] if result.code else []
            failed = [each.at for each in site.samples(began_at)[SITE] if each.failure]
            if failed and max(failed) > took_s:
                found.append(f"a visit failed {max(failed) - took_s:.0f} s after the command")
            found += checks.dependence(site.status(), lab.MACHINES)
            down_s = max(failed) - min(failed) if failed else 0
            seen = f"it took {took_s:.0f} s, and {len(failed)} visits failed within {down_s:.0f} s"
            planned = (line.strip() for line in result.lines if "Downtime" in line)
            self._record(site, "replicate", ". ".join((seen, *planned)), found)

    def cut(self, machine: str, stage: str) -> None:
        """Turn a machine off and on again, and compare each project with its prediction."""
        predictions = until(partial(self._predict, machine), "pods that stay", lab.SETTLE_S)
        cases = [*zip(self._sites, predictions, strict=True)]
        say(f"{machine} loses power {stage}")
        cut_at = self._cluster.switch_off(machine)
        while not all(
            checks.may_switch_on(site.parts, each, site.samples(cut_at), time.time() - cut_at)
            for site, each in cases
        ):
            time.sleep(_POLL_S)
        off_s = time.time() - cut_at
        say(f"{machine} is switched on after {off_s:.0f} s")
        self._cluster.switch_on(machine)
        self._settle()
        for site, prediction in cases:
            case = site.parts, prediction, site.samples(cut_at), off_s
            self._record(
                site, f"{machine} {stage}", checks.describe(*case), checks.violations(*case)
            )

    def _predict(self, machine: str) -> list[LossPrediction]:
        """Return each project's prediction, or none if pods have moved while they were read."""
        self._require_steady()
        since = time.time() - checks.STEADY_S
        statuses = self._each(DeployedSite.status)
        if any(site.has_moved(since) for site in self._sites):
            return []
        return [LossPrediction.of(status, machine) for status in statuses]

    def _settle(self) -> None:
        """Wait for the cluster, put its gateways into DNS, and give the sites time to recover."""
        cluster = self._cluster
        cluster.wait_until_whole()
        with contextlib.suppress(AssertionError):  # The checks name what is still down.
            for machine in lab.MACHINES:
                if machine not in cluster.in_dns:
                    serves = partial(self._serves, cluster.address(machine))
                    until(serves, f"the gateway of {machine}", lab.SETTLE_S, _POLL_S)
        cluster.in_dns = [*lab.MACHINES]
        with contextlib.suppress(AssertionError):
            self._require_steady()

    def _serves(self, gateway: str) -> bool:
        return not any(site.customers.visit(gateway).failure for site in self._sites)

    def _require_steady(self) -> None:
        def unsteady() -> list[str]:
            return [site.name for site in self._sites if not site.is_steady()]

        eventually(unsteady, operator.not_, "all projects work", lab.SETTLE_S, _POLL_S)

    def _record(self, site: DeployedSite, step: str, seen: str, found: list[str]) -> None:
        found = [*found, *site.losses()]
        print(f"  {site.name}: {seen}", *(f"FAILS: {each}" for each in found), sep="\n    ")
        self.violations[site.name] += (f"{step}: {each}" for each in found)

    def _each(self, work: Callable[[DeployedSite], _T]) -> list[_T]:
        with ThreadPoolExecutor(TEAMS_AT_ONCE) as pool:
            return [*pool.map(work, self._sites)]
