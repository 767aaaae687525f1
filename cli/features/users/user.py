"""`holdfast user`: give a person or a CI job a kubeconfig, and take the access away again."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import codec, identity, kubeconfig, names, times, users
from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestSpec
from holdfast.api.bulk.calls import write_together
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.core.v1.core_pb2 import Namespace, ServiceAccount
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kubeconfig import files
from holdfast.cli import session, waits
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rbac.v1.rbac_pb2 import ClusterRoleBinding, RoleBinding, Subject

    Binding = RoleBinding | ClusterRoleBinding

DURATION_S_MIN, DURATION_S_MAX = 600, 3650 * 86400
_ACCOUNTS = "serviceaccounts"


@click.group("user")
def command() -> None:
    """Add, list or remove people and CI jobs. Each is a service account in kube-system."""


@command.command("add")
@click.argument("name")
@click.option(
    "--role", default="edit", show_default=True, help="ClusterRole to grant, such as view or admin."
)
@click.option(
    "-A",
    "--all-namespaces",
    "everywhere",
    is_flag=True,
    help="Grant the role in the whole cluster.",
)
@click.option(
    "--file", "file", help="Kubeconfig to write, or - to print it. Defaults to NAME.kubeconfig."
)
@waits.duration_option(
    "--duration", default="365d", show_default=True, help="How long the kubeconfig works."
)
@session.connected
async def add(client: Client, target: ClusterTarget, name: str, role: str, **opts: Any) -> None:
    """Give the user NAME a role in the namespace of -n, and write a kubeconfig for them.

    A namespace that does not exist is created, with the Pod Security level baseline. Run it again
    for another role or a new kubeconfig.
    """
    scope, path = target.namespace_flag or "", Path(opts["file"] or f"{name}.kubeconfig")
    if problem := names.subdomain(name):
        raise click.UsageError(f"NAME: {problem}")
    if bool(scope) == opts["everywhere"]:
        raise click.UsageError("give either -n NAMESPACE or --all-namespaces")
    if not DURATION_S_MIN <= opts["duration"] <= DURATION_S_MAX:
        raise click.UsageError("--duration must be from 10m to 3650d")
    if not (prints := opts["file"] == "-"):
        _check_destination(path, name)
    await client.get("clusterroles.rbac.authorization.k8s.io", role)
    writes = await _missing_objects(client, name, role, scope)
    if scope:
        await _prepare_namespace(client, scope, name, role)
    elif role in ("edit", "admin"):
        session.warn(f"{name} can edit kube-system, and so become root and any other user")
    if writes:
        await write_together(client, writes)
    spec = TokenRequestSpec(expirationSeconds=int(opts["duration"]))
    status = await client.account_token(name, users.HOME, spec)
    tree = kubeconfig.for_token(_cluster_entry(target), name, status.token, scope)
    click.echo(f"{name} has the role {role} in {scope or 'all namespaces'}", err=prints)
    if prints:
        click.echo(codec.dump_yaml(tree), nl=False)
        return
    files.save(path, tree)
    click.echo(
        f"wrote {path}, which works until {times.time_text(status.expirationTimestamp.seconds)}"
    )


def _check_destination(path: Path, name: str) -> None:
    if not os.access(path.parent, os.W_OK):
        raise ApiError(
            Reason.BAD_REQUEST, f"cannot write to {path.absolute().parent}: give another --file"
        )
    if path.exists() and set(kubeconfig.read((path,)).users) != {name}:
        raise ApiError(
            Reason.ALREADY_EXISTS, f"{path} is not {name}'s kubeconfig: give another --file"
        )


def _cluster_entry(target: ClusterTarget) -> dict[str, Any]:
    endpoint = target.endpoint
    addresses = kubeconfig.addresses(target.config, target.context)
    server = kubeconfig.server_url(target.config, target.context)
    if server.startswith(("https://127.", "https://localhost", "https://[::1]")):
        session.warn(f"{server} works only on this machine: for another, give --server")
    return kubeconfig.cluster_entry(replace(endpoint, addresses=addresses), server)


async def _missing_objects(client: Client, name: str, role: str, scope: str) -> list[Write]:
    account, bindings = await _find(client, name)
    # A component's account, or a binding that awaits one, would give away its permissions.
    if (account or bindings) and not _is_user(name, account, bindings):
        message = f'the name "{name}" belongs to a service account in {users.HOME}: choose another'
        raise ApiError(Reason.ALREADY_EXISTS, message)
    writes = []
    if account is None:
        account = ServiceAccount()
        account.metadata.name = name
        account.metadata.labels.update({users.LABEL: "true"})
        writes.append(Write(WriteVerb.CREATE, _ACCOUNTS, account, users.HOME))
    others = [
        each for each in bindings if (each.roleRef.name, each.metadata.namespace) != (role, scope)
    ]
    if others:
        session.warn(f"{name} keeps these roles: {_roles(others)}")
    if others == bindings:
        writes.append(users.grant((users.ACCOUNT, users.HOME, name), role, scope))
    return writes


async def _prepare_namespace(client: Client, scope: str, name: str, role: str) -> None:
    with tolerating(Reason.NOT_FOUND):
        found = users.root_access(name, await client.get("namespaces", scope))
        if found and role in users.POD_ROLES:
            session.warn(f"{found[0]}. To prevent that, run: {found[1]}")
        return
    namespace = Namespace()
    namespace.metadata.name = scope
    namespace.metadata.labels.update({users.ENFORCE: "baseline"})
    await client.create("namespaces", namespace)
    click.echo(f"namespace/{scope} created, with the Pod Security level baseline", err=True)


@command.command("list")
@session.connected
async def list_users(client: Client, _target: ClusterTarget) -> None:
    """List the users that were added with `user add` or in the dashboard, and their roles."""
    bindings, rows = await _bindings_by_account(client), []
    for account in (await client.list(_ACCOUNTS, users.HOME)).objects:
        name = account.metadata.name
        if _is_user(name, account, own := bindings.get(name, [])):
            rows.append([name, _roles(own) or "<none>"])
    if rows:
        click.echo("\n".join(format_table(["NAME", "ROLES"], rows)))
    else:
        click.echo("No users found. Add one with `holdfast user add`.", err=True)


@command.command("remove")
@click.argument("name")
@session.connected
async def remove(client: Client, target: ClusterTarget, name: str) -> None:
    """End all kubeconfigs, sessions and roles of the user NAME. Their workloads keep running."""
    if target.namespace_flag:
        raise click.UsageError("a user is removed from all namespaces, so omit -n")
    account, bindings = await _find(client, name)
    if not _is_user(name, account, bindings):
        raise ApiError(Reason.NOT_FOUND, f'there is no user "{name}": see `holdfast user list`')
    caller = (await session.review_self(client)).status.userInfo.username
    if caller == identity.for_service_account(users.HOME, name).name:
        raise ApiError(Reason.BAD_REQUEST, "you would lock yourself out: ask another administrator")
    writes = [Write(WriteVerb.DELETE, _ACCOUNTS, None, users.HOME, name)] if account else []
    for binding in bindings:
        scope = binding.metadata.namespace
        resource = users.BINDINGS if scope else users.CLUSTER_BINDINGS
        others = [each for each in binding.subjects if _account_of(each, scope) != name]
        del binding.subjects[:]
        binding.subjects.extend(others)
        verb, message = (WriteVerb.UPDATE, binding) if others else (WriteVerb.DELETE, None)
        writes.append(Write(verb, resource, message, scope, binding.metadata.name))
    await write_together(client, writes)
    click.echo(f"user {name} removed")
    if any(each.roleRef.name in users.POD_ROLES for each in bindings):
        session.warn(
            f"Secrets and other service accounts' tokens that {name} has copied still work"
        )


async def _find(client: Client, name: str) -> tuple[ServiceAccount | None, list[Binding]]:
    account = None
    with tolerating(Reason.NOT_FOUND):
        account = await client.get(_ACCOUNTS, name, users.HOME)
    return account, (await _bindings_by_account(client)).get(name, [])


async def _bindings_by_account(client: Client) -> dict[str, list[Binding]]:
    found: dict[str, list[Binding]] = {}
    for resource in (users.CLUSTER_BINDINGS, users.BINDINGS):
        for binding in (await client.list(resource)).objects:
            for name in {
                _account_of(each, binding.metadata.namespace) for each in binding.subjects
            }:
                found.setdefault(name, []).append(binding)
    return found


def _account_of(subject: Subject, scope: str) -> str:
    is_ours = subject.kind == users.ACCOUNT and (subject.namespace or scope) == users.HOME
    return subject.name if is_ours else ""


def _is_user(name: str, account: ServiceAccount | None, bindings: Sequence[Binding]) -> bool:
    """Return whether an account is a user. The dashboard's are known by their bindings' names."""
    subject = users.ACCOUNT, users.HOME, name
    is_labelled = account is not None and users.LABEL in account.metadata.labels
    return is_labelled or any(
        each.metadata.name == users.binding_name(subject, each.roleRef.name) for each in bindings
    )


def _roles(bindings: Sequence[Binding]) -> str:
    return ", ".join(
        f"{each.roleRef.name} in {each.metadata.namespace or 'all namespaces'}" for each in bindings
    )
