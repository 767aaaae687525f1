"""Adds users, grants roles and removes users, with the permissions of the client's caller.

A namespace is confined before anybody gets a role that runs pods in it, and a name is cleared of
old roles before an account gets it. An interruption therefore never leaves too much access.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.bulk.calls import write_together
from holdfast.api.core.v1.core_pb2 import Namespace, ServiceAccount
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects.network_policy import RESOURCE as POLICIES
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES
from holdfast.api.podsecurity.levels import BASELINE, PRIVILEGED
from holdfast.api.users import HOME, LABEL, bindings, confinement
from holdfast.api.users.bindings import ACCOUNT, Binding, SubjectKey
from holdfast.api.users.confinement import ENFORCE, TeamNamespace

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.client.events import Write
    from holdfast.api.rbac.v1.rbac_pb2 import ClusterRole

ACCOUNTS = "serviceaccounts"


@dataclass(slots=True)
class GrantReport:
    """What the person who grants a role should know."""

    changes: list[str] = field(default_factory=list)
    """What else was changed, as lines such as "namespace/shop created"."""
    warnings: list[str] = field(default_factory=list)


async def add_user(
    client: Client,
    subject: SubjectKey,
    role: str,
    scope: str,
    *,
    may_exist: bool,
    along_with: Sequence[str] = (),
) -> GrantReport:
    """Create a service account with one role. With `may_exist`, an existing user gains the role.

    `scope` is a namespace, or "" for the whole cluster. `along_with` has the other namespaces in
    which the caller grants that role, which need no warning. Raises ApiError: AlreadyExists for a
    name that is taken, and otherwise as `grant_role` does.
    """
    account, own = await find_user(client, subject)
    # A program's account, or a binding that awaits one, would give away its permissions.
    if (account or own) and not bindings.is_user(subject, account, own):
        message = f'the name "{subject.name}" belongs to a service account in {subject.namespace}'
        raise ApiError(Reason.ALREADY_EXISTS, f"{message}: choose another")
    if account and not may_exist:
        message = f'the user "{subject.name}" already exists: choose another name'
        raise ApiError(Reason.ALREADY_EXISTS, message)
    binding = bindings.grant(subject, role, scope)
    others = [each for each in own if (each.roleRef.name, each.metadata.namespace) != (role, scope)]
    writes = [binding] if others == own else []
    if account is None:
        writes.append(_new_account(subject))
    report = await _prepare_grant(client, subject, role, scope, writes)
    kept = [
        it for it in others if it.roleRef.name != role or it.metadata.namespace not in along_with
    ]
    if account and kept:
        report.warnings.append(f"{subject.name} keeps these roles: {bindings.describe_roles(kept)}")
    if others and not account:
        await withdraw_roles(client, subject, others)
        roles = bindings.describe_roles(others)
        report.changes.append(f"the roles of an earlier {subject.name} were removed: {roles}")
    if writes:
        await write_together(client, writes)
    return report


def _new_account(subject: SubjectKey) -> Write:
    from holdfast.api.client.events import Write, WriteVerb

    account = ServiceAccount()
    account.metadata.name = subject.name
    account.metadata.labels.update({LABEL: "true"})
    return Write(WriteVerb.CREATE, ACCOUNTS, account, subject.namespace)


async def grant_role(client: Client, subject: SubjectKey, role: str, scope: str) -> GrantReport:
    """Bind a ClusterRole in a namespace, which is created if necessary, or in the whole cluster.

    Raises ApiError: NotFound for the role, AlreadyExists for the binding, and BadRequest if the
    role would make the subject root, and a Pod Security level cannot prevent that.
    """
    writes = [bindings.grant(subject, role, scope)]
    report = await _prepare_grant(client, subject, role, scope, writes)
    await write_together(client, writes)
    return report


async def _prepare_grant(
    client: Client, subject: SubjectKey, role_name: str, scope: str, writes: Sequence[Write]
) -> GrantReport:
    """Make the namespace ready for a role, unless the `writes` that grant it would be rejected."""
    report, role = GrantReport(), await _read_role(client, role_name)
    runs_pods = confinement.runs_pods(role) if role else role_name != "view"
    if scope in ("", HOME):
        if runs_pods:
            warning = f"{subject.name} can edit {HOME}, and so become root and any other user"
            report.warnings.append(warning)
        return report
    namespace = None
    with tolerating(Reason.NOT_FOUND):
        namespace = await client.get("namespaces", scope)
    if namespace is None:
        report.changes += await _create_namespace(client, scope)
    elif runs_pods:
        if writes:
            await write_together(client, writes, dry_run=True)
        team = await read_team(client, namespace, await pod_running_bindings(client))
        await _confine(client, team, subject.name, report)
    if role and confinement.may_write(role, ["namespaces"]):
        report.warnings.append(
            f"{subject.name} can change the Pod Security level of {scope}, and so become root"
        )
    return report


async def _read_role(client: Client, name: str) -> ClusterRole | None:
    """Return a ClusterRole, or None if the caller may not read it. Raises ApiError (NotFound)."""
    with tolerating(Reason.FORBIDDEN):
        role: ClusterRole = await client.get(CLUSTER_ROLES, name)
        return role
    return None


async def _create_namespace(client: Client, name: str) -> list[str]:
    namespace = Namespace()
    namespace.metadata.name = name
    namespace.metadata.labels.update({ENFORCE: BASELINE})
    await client.create("namespaces", namespace)
    created = f"namespace/{name} created, with the Pod Security level {BASELINE}"
    return [created, await isolate(client, name)]


async def _confine(client: Client, team: TeamNamespace, who: str, report: GrantReport) -> None:
    """Set the level of an existing namespace, and isolate it if that cuts no connection."""
    danger = f'{who} could become root on a node from the namespace "{team.name}"'
    if team.level == PRIVILEGED:
        report.warnings.append(f"{danger}, which has the Pod Security level {PRIVILEGED}")
    elif ways := team.ways_to_root():
        raise ApiError(Reason.BAD_REQUEST, f"{danger}, which has {ways}: {team.root_remedy()}")
    elif not team.level:
        patch = json.dumps({"metadata": {"labels": {ENFORCE: BASELINE}}}).encode()
        try:
            await client.patch("namespaces", team.name, "", "merge", patch)
        except ApiError as error:
            if error.reason is not Reason.FORBIDDEN:
                raise
            step = f"ask an administrator to run `{team.level_command(BASELINE)}`"
            raise ApiError(Reason.BAD_REQUEST, f"{danger}: {step}") from None
        report.changes.append(f"namespace/{team.name} now has the Pod Security level {BASELINE}")
    if team.has_default_policy or team.has_templates:
        return
    if workloads := team.open_workloads():
        report.warnings.append(
            f"the pods of all other namespaces can connect to {workloads}. To keep them out, run"
            f" `{team.isolate_command}`"
        )
    else:
        report.changes.append(await isolate(client, team.name))


async def isolate(client: Client, namespace: str) -> str:
    """Keep the pods of other namespaces out of one, and return a line that says so."""
    policy = confinement.isolating_policy(namespace)
    name = f"networkpolicy/{policy.metadata.name}"
    with tolerating(Reason.ALREADY_EXISTS):
        await client.create(POLICIES, policy, namespace)
        return f"{name} created, which keeps the pods of other namespaces out of {namespace}"
    return f"{name} already exists in {namespace}, and was not changed"


async def read_team(
    client: Client, namespace: Namespace, cluster_bindings: Sequence[Binding]
) -> TeamNamespace:
    """Read what runs in a namespace. `cluster_bindings` are the `pod_running_bindings`."""
    name = namespace.metadata.name
    resources = {kind.kind.lower(): kind.resource for kind in confinement.template_kinds()}
    objects = {
        kind: (await client.list(resource, name)).objects
        for kind, resource in (*resources.items(), ("pod", "pods"))
    }
    policies = (await client.list(POLICIES, name)).objects
    return TeamNamespace(namespace, confinement.pod_sources(objects), policies, cluster_bindings)


async def pod_running_bindings(client: Client, resource: str = CLUSTER_BINDINGS) -> list[Binding]:
    """Return the bindings of ClusterRoles that run pods, or none if the caller may not know."""
    with tolerating(Reason.FORBIDDEN):
        roles = (await client.list(CLUSTER_ROLES)).objects
        names = {
            ("ClusterRole", role.metadata.name) for role in filter(confinement.runs_pods, roles)
        }
        listed = (await client.list(resource)).objects
        return [each for each in listed if (each.roleRef.kind, each.roleRef.name) in names]
    return []


async def list_bindings(client: Client, namespace: str) -> list[Binding]:
    """Return all role bindings, or those of `namespace` if the caller may not list them all."""
    found: list[Binding] = []
    with tolerating(Reason.FORBIDDEN):
        found += (await client.list(CLUSTER_BINDINGS)).objects
    with tolerating(Reason.FORBIDDEN):
        return [*found, *(await client.list(BINDINGS)).objects]
    return [*found, *(await client.list(BINDINGS, namespace)).objects]


async def find_user(
    client: Client, subject: SubjectKey
) -> tuple[ServiceAccount | None, list[Binding]]:
    """Return a subject's service account, if it has one, and the bindings that name it."""
    account = None
    if subject.kind == ACCOUNT:
        with tolerating(Reason.NOT_FOUND):
            account = await client.get(ACCOUNTS, subject.name, subject.namespace)
    return account, list(filter(subject.is_in, await list_bindings(client, subject.namespace)))


async def remove_user(client: Client, subject: SubjectKey) -> list[Binding] | None:
    """Delete a user's account, take it out of all bindings, and return those. Raises ApiError.

    Returns None, and changes nothing, if the service account is not a user's.
    """
    account, own = await find_user(client, subject)
    if not bindings.is_user(subject, account, own):
        return None
    # The account goes first, because that ends its tokens.
    if account:
        await client.delete(ACCOUNTS, subject.name, subject.namespace)
    await withdraw_roles(client, subject, own)
    return own


async def withdraw_roles(client: Client, subject: SubjectKey, own: Sequence[Binding]) -> None:
    """Take a subject out of these bindings, and delete those that have no other subject.

    Raises ApiError, with the reason Conflict if a binding has changed since it was read.
    """
    for binding in own:
        scope, metadata = binding.metadata.namespace, binding.metadata
        resource = bindings.resource_of(scope)
        others = [it for it in binding.subjects if not subject.is_same(SubjectKey.of(it, scope))]
        if others:
            changed = copy.copy(binding)
            del changed.subjects[:]
            changed.subjects.extend(others)
            await client.update(resource, changed)
        else:
            version = metadata.resourceVersion
            await client.delete(resource, metadata.name, scope, resource_version=version)
