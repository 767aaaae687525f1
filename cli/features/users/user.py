"""`holdfast user`: give a person or a CI job a kubeconfig, and take the access away again."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import codec, kubeconfig, names, times, users
from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestSpec
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kubeconfig import files
from holdfast.api.users import bindings, operations
from holdfast.cli import session, waits
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

DURATION_S_MIN, DURATION_S_MAX = 600, 3650 * 86400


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

    A namespace that does not exist is created, closed to the pods of other namespaces. For a role
    that runs pods, the namespace gets the Pod Security level baseline, and the command refuses if
    its workloads need more. Run it again for another role or a new kubeconfig.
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
    report = await operations.add_user(client, _subject(name), role, scope, may_exist=True)
    for change in report.changes:
        click.echo(change, err=True)
    for warning in report.warnings:
        session.warn(warning)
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


@command.command("isolate")
@session.connected
async def isolate(client: Client, target: ClusterTarget) -> None:
    """Keep the pods of other namespaces out of the namespace of -n.

    It creates the NetworkPolicy that `user add` gives a new namespace. The namespace's own policies
    still decide for the pods that they select, and published ports stay reachable.
    """
    if not target.namespace_flag:
        raise click.UsageError("give -n NAMESPACE")
    click.echo(await operations.isolate(client, target.namespace_flag))


@command.command("list")
@session.connected
async def list_users(client: Client, _target: ClusterTarget) -> None:
    """List the users that were added with `user add` or in the dashboard, and their roles.

    One whom a team has added in the dashboard is listed as NAMESPACE:NAME.
    """
    by_user: dict[str, list[bindings.Binding]] = {}
    for binding in await operations.list_bindings(client, users.HOME):
        for user in {subject.user for subject in bindings.subjects_of(binding)}:
            by_user.setdefault(user, []).append(binding)
    rows = []
    accounts = (await client.list(operations.ACCOUNTS, users.HOME)).objects
    with tolerating(Reason.FORBIDDEN):
        labelled = (await client.list(operations.ACCOUNTS, labels=users.LABEL)).objects
        accounts += [each for each in labelled if each.metadata.namespace != users.HOME]
    for account in accounts:
        name = f"{account.metadata.namespace}:{account.metadata.name}"
        subject, name = _subject(name), name.removeprefix(f"{users.HOME}:")
        if bindings.is_user(subject, account, own := by_user.get(subject.user, [])):
            rows.append([name, bindings.describe_roles(own) or "<none>"])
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
    subject = _subject(name)
    if (await session.review_self(client)).status.userInfo.username == subject.user:
        raise ApiError(Reason.BAD_REQUEST, "you would lock yourself out: ask another administrator")
    removed = await operations.remove_user(client, subject)
    if removed is None:
        raise ApiError(Reason.NOT_FOUND, f'there is no user "{name}": see `holdfast user list`')
    click.echo(f"user {name} removed")
    if any(binding.roleRef.name != "view" for binding in removed):
        session.warn(
            f"Secrets and other service accounts' tokens that {name} has copied still work"
        )


def _subject(name: str) -> bindings.SubjectKey:
    namespace, _, name = name.rpartition(":")
    return bindings.SubjectKey(bindings.ACCOUNT, namespace or users.HOME, name)
