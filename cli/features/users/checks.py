"""The check for users whose role in one namespace gives them the whole cluster."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api import users
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.phrases import join_first
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.results import CheckResult, HealthCheck, problems_or, warning

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry


def register(checks: CheckRegistry) -> None:
    """Add the feature's check."""
    check = HealthCheck("users", "users who can become root on a node", UsersFact, check_users)
    checks.add(check, collect_users, after="federation")


@dataclass(frozen=True, slots=True)
class UsersFact:
    """The namespaces in which users can create pods."""

    dangers: tuple[tuple[str, str], ...]
    """The result of `users.root_access` for each that has no Pod Security level."""


async def collect_users(scope: CheckScope) -> UsersFact | None:
    """Collect the fact, or None if there are no such users or the caller may not know."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            bindings = (await client.list(users.BINDINGS, stale=True)).objects
            namespaces = (await client.list("namespaces", stale=True)).objects
        except ApiError:  # Other checks report an API that is down.
            return None
    editors: dict[str, set[str]] = {}
    for binding in bindings:
        if binding.roleRef.name in users.POD_ROLES:
            for subject in binding.subjects:
                if subject.kind != users.ACCOUNT or subject.namespace == users.HOME:
                    editors.setdefault(binding.metadata.namespace, set()).add(subject.name)
    dangers = (
        users.root_access(join_first(sorted(editors[each.metadata.name]), 3), each)
        for each in namespaces
        # An explicit `privileged` is the administrator's decision.
        if each.metadata.name in editors and users.ENFORCE not in each.metadata.labels
    )
    return UsersFact(tuple(filter(None, dangers))) if editors else None


def check_users(fact: UsersFact) -> list[CheckResult]:
    """Warn about each namespace without a level."""
    problems = (warning(danger, f"`{cure}`") for danger, cure in fact.dangers)
    return problems_or("their namespaces have a Pod Security level", problems)
