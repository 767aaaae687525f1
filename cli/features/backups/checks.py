"""The checks of backups, of restores and of standbys."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.client import Client
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.backups import backups, coverage, restores, standbys
from holdfast.api.kinds.cells import duration
from holdfast.api.objects import conditions, load_balancer_pool
from holdfast.api.objects.storage import claims
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.kinds import CheckedObject, KindCheck, problem_rows
from holdfast.cli.checks.objects import NOTICE, read_problems
from holdfast.cli.checks.results import (
    CheckResult,
    CheckStatus,
    HealthCheck,
    ok,
    problems_or,
    warning,
)
from holdfast.cli.features.backups import last_backup
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.cli.checks.table import CheckRegistry

NAMED_MAX = 5


def register(checks: CheckRegistry) -> None:
    """Add the feature's checks."""
    backup = HealthCheck("backup", "age of the last backup", BackupFact, check_backup)
    checks.add(backup, collect_backup, after="tokens")
    restore = KindCheck(
        "restores",
        "claims that are filled from backups",
        {"pvc": claims.CLAIMS},
        _check_restores,
        reason="RestoreFailed",
        absent=(),
    )
    checks.add_kind(restore, after="volume moves")
    standby = KindCheck(
        "standby",
        "the backups that standbys hold",
        {"standby": standbys.RESOURCE},
        _check_standbys,
        absent=(Reason.NOT_FOUND,),
    )
    checks.add_kind(standby)


@dataclass(frozen=True, slots=True)
class BackupFact:
    """The age of the last backup."""

    age_s: float | None
    """None if the cluster has no record of a backup."""
    cluster_age_s: float
    problems: tuple[tuple[str, str], ...] = ()
    """Each failing repository or schedule, as TYPE/NAME, and what is wrong with it."""
    age_matters: bool = True
    """False if backups are waived, or if an active schedule determines when one is due."""
    unsaved: tuple[str, ...] = ()
    """The namespaces with data that is in no good backup, or only in an old one."""


async def collect_backup(scope: CheckScope) -> BackupFact | None:
    """Collect the age of the last backup, of either kind, and the problems of scheduled backups."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        # This is the kube-system namespace, which has the backup's time in an annotation.
        namespace = await client.get("namespaces", load_balancer_pool.NAMESPACE, stale=True)
        backup_time, problems = await survey(client, namespace)
        age_matters = not backups.are_waived(namespace)
        unsaved: tuple[str, ...] = ()
        with tolerating(Reason.FORBIDDEN):
            schedules = (await client.list(backups.SCHEDULES, stale=True)).objects
            age_matters &= all(item.spec.suspend or backups.team_of(item) for item in schedules)
            if not backups.are_waived(namespace):
                unsaved = await _unsaved_namespaces(client, namespace.metadata.uid, schedules)
    now = time.time()
    created_at = namespace.metadata.creationTimestamp.seconds
    age_s = None if backup_time is None else now - backup_time
    return BackupFact(age_s, now - created_at, problems, age_matters, unsaved)


async def _unsaved_namespaces(
    client: Client, cluster: str, schedules: Sequence[BackupSchedule]
) -> tuple[str, ...]:
    """Return `BackupFact.unsaved`. Raises ApiError."""
    resources = ("namespaces", claims.CLAIMS, backups.BACKUPS, *coverage.WORKLOADS)
    listed = {name: (await client.list(name, stale=True)).objects for name in resources}
    found = coverage.survey(
        listed["namespaces"],
        listed[claims.CLAIMS],
        {resource: listed[resource] for resource in coverage.WORKLOADS},
        (item for item in listed[backups.BACKUPS] if item.status.cluster == cluster),
    )
    return tuple(
        data.namespace
        for data in found
        if not data.saved_at
        or (time.time() > data.due_at and not coverage.is_scheduled(data.namespace, schedules))
    )


async def survey(
    client: Client, namespace: core.Namespace
) -> tuple[float | None, tuple[tuple[str, str], ...]]:
    """Return the time of this cluster's newest backup of either kind, and `BackupFact.problems`."""
    listed: dict[str, list[Any]] = {}
    for resource in (backups.REPOSITORIES, backups.SCHEDULES, backups.BACKUPS):
        listed[resource] = []
        # The user may only see the time of `backup save`.
        with tolerating(Reason.FORBIDDEN):
            listed[resource] = (await client.list(resource, stale=True)).objects
    good = {item.metadata.name: item for item in listed[backups.BACKUPS] if backups.is_usable(item)}
    problems: dict[str, str] = {}
    newest = {
        item.metadata.name: good.get(item.status.lastSuccessfulBackup)
        for item in listed[backups.SCHEDULES]
    }
    for resource in (backups.REPOSITORIES, backups.SCHEDULES):
        if not listed[resource]:
            continue
        for problem in await read_problems(client, resource):
            name = f"{kinds.by_resource(resource).singular}/{problem.object.name}"
            if problem.state != NOTICE:
                problems.setdefault(name, problem.detail)
            elif problem.reason == "BackupWarning" and (backup := newest.get(problem.object.name)):
                problems.setdefault(name, f"in its newest backup, {backups.summary(backup)}")
    own = (
        item
        for item in good.values()
        if item.status.cluster == namespace.metadata.uid and not backups.team_of(item)
    )
    taken = (last_backup.recorded_time(namespace), *map(backups.taken_at, own))
    return max(filter(None, taken), default=None), tuple(problems.items())


def check_backup(fact: BackupFact) -> list[CheckResult]:
    """Check that the data and the objects have a recent backup, and that schedules work."""
    if fact.problems:
        failing = (
            warning(f"{name}: {text}", f"`holdfast why {name}`") for name, text in fact.problems
        )
        return problems_or("", failing)
    if fact.unsaved:
        names = phrases.join_first(fact.unsaved, NAMED_MAX)
        fix = "`holdfast backup create` and `schedule`; a file of `backup save` has no volume data"
        return [warning(f"the data in {names} is in no recent good backup", fix)]
    fix = "`holdfast backup schedule`, or `holdfast backup save FILE` daily to another machine"
    if fact.age_s is None:
        if fact.cluster_age_s < backups.FIRST_S:
            return [ok("no backup yet, but the cluster is new")]
        if not fact.age_matters:
            return [ok("there is no backup, and none is due")]
        age = duration(fact.cluster_age_s)
        return [warning(f"there is no backup, and the cluster is {age} old", fix)]
    newest = f"the newest is {duration(fact.age_s)} old"
    is_old = fact.age_matters and fact.age_s > backups.OLD_S
    return [warning(newest, fix)] if is_old else [ok(newest)]


def _check_restores(objects: Sequence[CheckedObject]) -> list[CheckResult]:
    def text(claim: CheckedObject) -> str:
        status = conditions.condition(claim.message.status.conditions, restores.CONDITION)
        cause = status.message if status else claim.problem
        return f"claim {claim.namespace}/{claim.name} cannot be restored: {cause}"

    incomplete = sum(restores.is_incomplete(claim.message) for claim in objects)
    problems = problem_rows(objects, text, CheckStatus.FAILURE)
    return problems_or(f"{incomplete} in progress" if incomplete else "none pending", problems)


def _check_standbys(objects: Sequence[CheckedObject]) -> list[CheckResult]:
    rows = problem_rows(objects, lambda it: f"standby {it.name}: {it.problem}", CheckStatus.FAILURE)
    healthy = (standby for standby in objects if not standby.problem)
    rows += (ok(f"{it.name}: {standbys.summary(it.message, time.time())}") for it in healthy)
    return rows or [ok("none")]
