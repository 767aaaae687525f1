"""The check for users who can leave their namespace, and for teams that can reach each other."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api import users
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.objects.network_policy import RESOURCE as POLICIES
from holdfast.api.objects.rbac_subjects import BINDINGS
from holdfast.api.podsecurity.levels import BASELINE, PRIVILEGED
from holdfast.api.users import bindings, operations
from holdfast.api.users.confinement import ENFORCE, POLICY_NAME, TeamNamespace
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.results import CheckResult, HealthCheck, problems_or, skipped, warning
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry

NAMESPACES_MAX = 100
"""The most namespaces whose workloads are read. Those that are not confined come first."""


def register(checks: CheckRegistry) -> None:
    """Add the feature's check."""
    title = "users who can become root on a node or reach another team"
    checks.add(
        HealthCheck("users", title, UsersFact, check_users), collect_users, after="federation"
    )


@dataclass(frozen=True, slots=True)
class UsersFact:
    """The namespaces in which users can run pods."""

    teams: tuple[TeamNamespace, ...]
    editors: dict[str, set[str]]
    """The names of those users, by namespace. It also has the namespaces that were not read."""


async def collect_users(scope: CheckScope) -> UsersFact | None:
    """Collect the fact, or None if there are no such users or the caller may not know."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            return await _read_teams(client)
        except ApiError:  # Other checks report an API that is down.
            return None


async def _read_teams(client: Client) -> UsersFact | None:
    editors: dict[str, set[str]] = {}
    for binding in await operations.pod_running_bindings(client, BINDINGS):
        for subject in bindings.subjects_of(binding):
            is_person = subject.namespace in ("", users.HOME)
            if is_person or bindings.is_user(subject, None, [binding]):
                editors.setdefault(binding.metadata.namespace, set()).add(subject.name)
    editors.pop(users.HOME, None)
    if not editors:
        return None
    listed = (await client.list("namespaces")).objects
    namespaces = [each for each in listed if each.metadata.name in editors]
    policies = (await client.list(POLICIES, fields=f"metadata.name={POLICY_NAME}")).objects
    isolated = {policy.metadata.namespace for policy in policies}
    namespaces.sort(key=lambda it: (ENFORCE in it.metadata.labels, it.metadata.name in isolated))
    cluster_bindings = await operations.pod_running_bindings(client)
    teams = [
        await operations.read_team(client, namespace, cluster_bindings)
        for namespace in namespaces[:NAMESPACES_MAX]
    ]
    return UsersFact(tuple(teams), editors)


def check_users(fact: UsersFact) -> list[CheckResult]:
    """Warn about each namespace that its users can leave, or that other teams can enter."""
    problems = [problem for team in fact.teams for problem in _problems(team, fact)]
    if len(fact.editors) > NAMESPACES_MAX:
        problems.append(
            skipped(f"only {NAMESPACES_MAX} of {len(fact.editors)} namespaces were read")
        )
    return problems_or("they are confined to their namespaces", problems)


def _problems(team: TeamNamespace, fact: UsersFact) -> Iterator[CheckResult]:
    who = join_first(sorted(fact.editors[team.name]), 3)
    danger = f'{who} can become root on a node from the namespace "{team.name}"'
    if team.level != PRIVILEGED:  # That level is the administrator's decision.
        if ways := team.ways_to_root():
            yield warning(f"{danger}, which has {ways}", team.root_remedy())
        elif not team.level:
            step = f"`{team.level_command(BASELINE)}`"
            yield warning(f"{danger}, which has no Pod Security level", step)
    if len(fact.editors) > 1 and not team.has_templates and (workloads := team.open_workloads()):
        problem = f'the pods of other teams can connect to {workloads} in "{team.name}"'
        yield warning(problem, f"`{team.isolate_command}`")
