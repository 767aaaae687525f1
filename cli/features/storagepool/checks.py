"""Adds the health of the storage pool to `holdfast check`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.client import Client
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.storagepool import describe, progress
from holdfast.api.features.storagepool.client import find_pool
from holdfast.api.objects.storage import replicated
from holdfast.cli.checks.objects import NOTICE, read_problems
from holdfast.cli.checks.results import CheckResult, HealthCheck, failure, problems_or, warning
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.planning_pb2 import ProblemDetail
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.cli.checks.collectors.scope import CheckScope
    from holdfast.cli.checks.table import CheckRegistry

_FAILURES = ("PoolUnavailable", "PoolFull", "FileServerDown")


def register(checks: CheckRegistry) -> None:
    """Add the check."""
    subject = "the copies, disks and free space of replicated volumes"
    check = HealthCheck("storage pool", subject, StoragePoolFact, _evaluate)
    checks.add(check, _collect, after="volume moves")


@dataclass(frozen=True, slots=True)
class StoragePoolFact:
    """The pool and its problems."""

    pool: StoragePool
    problems: Sequence[ProblemDetail]


async def _collect(scope: CheckScope) -> StoragePoolFact | None:
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        pool = None
        with tolerating(*Reason):  # Other checks report a cluster that does not respond.
            pool = await find_pool(client, stale=True)
        return (
            StoragePoolFact(pool, await read_problems(client, replicated.POOLS)) if pool else None
        )


def _evaluate(fact: StoragePoolFact) -> list[CheckResult]:
    results = (
        (failure if problem.reason in _FAILURES else warning)(
            printable(problem.cause), step_text(problem) or "`holdfast storage status`"
        )
        for problem in fact.problems
        if problem.state != NOTICE
    )
    pool = fact.pool
    return problems_or(f"{progress.data_state(pool)}; {describe.space_text(pool)}", results)


def step_text(problem: ProblemDetail) -> str:
    """Return a problem's proposed step and its command on one line."""
    return ": ".join([problem.step.text, *(f"`{line}`" for line in problem.step.lines)])
