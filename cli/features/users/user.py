"""`holdfast user`: give a person or a CI job a kubeconfig, and take the access away again."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kubeconfig, users
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kubeconfig import files
from holdfast.api.values import names, times
from holdfast.cli import completers, session, waits
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestStatus
    from holdfast.api.client import Client
    from holdfast.api.users import bindings

DURATION_S_MIN, DURATION_S_MAX = 600, 3650 * 86400
_namespace_flag = click.option(
    "-n",
    "--namespace",
    "namespaces",
    multiple=True,
    help="Namespace of the team. May be repeated.",
    shell_complete=completers.names_of("namespaces"),
)


@click.group("user")
def command() -> None:
    """Add, list or remove people and CI jobs. Each is a service account in kube-system."""


@command.command("add")
@click.argument("name")
@_namespace_flag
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
@click.option(
    "--context-name",
    default="",
    help="Name of the context in the kubeconfig, for an environment whose `context` names it.",
)
@session.cluster_flags
def add(target: ClusterTarget, name: str, role: str, **opts: Any) -> None:
    """Give the user NAME a role in the namespaces of -n, and write a kubeconfig for them.

    A namespace that does not exist is created, closed to the pods of other namespaces. For a role
    that runs pods, the namespace gets the Pod Security level baseline, and the command refuses if
    its workloads need more. Run it again for another role or a new kubeconfig. Each kubeconfig
    works in all of the user's namespaces, and selects the first of -n.
    """
    from holdfast.api import codec
    from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestSpec
    from holdfast.api.users import operations

    scopes, context = _namespaces(target, opts["namespaces"]), opts["context_name"]
    path = Path(opts["file"] or f"{name}.kubeconfig")
    if problem := names.subdomain(name):
        raise click.UsageError(f"NAME: {problem}")
    if bool(scopes) == opts["everywhere"]:
        raise click.UsageError("give either -n NAMESPACE or --all-namespaces")
    if not DURATION_S_MIN <= opts["duration"] <= DURATION_S_MAX:
        raise click.UsageError("--duration must be from 10m to 3650d")
    if context and (problem := names.subdomain(context)):
        raise click.UsageError(f"--context-name: {problem}")
    if not (prints := opts["file"] == "-"):
        _check_destination(path, name, context)

    async def work(client: Client) -> TokenRequestStatus:
        for scope in scopes or [""]:
            report = await operations.add_user(
                client, _subject(name), role, scope, may_exist=True, along_with=scopes
            )
            for change in report.changes:
                click.echo(change, err=True)
            for warning in report.warnings:
                printer.warn(warning)
            click.echo(f"{name} has the role {role} in {scope or 'all namespaces'}", err=prints)
        spec = TokenRequestSpec(expirationSeconds=int(opts["duration"]))
        return await client.account_token(name, users.HOME, spec)

    printer = session.WarningPrinter()
    status, default = session.run(target, work), next(iter(scopes), "")
    tree = kubeconfig.for_token(_cluster_entry(target), name, status.token, default, context)
    if prints:
        click.echo(codec.dump_yaml(tree), nl=False)
        return
    files.save(path, tree)
    click.echo(
        f"wrote {path}, which works until {times.time_text(status.expirationTimestamp.seconds)}"
    )


def _namespaces(target: ClusterTarget, given: Sequence[str]) -> list[str]:
    """Return the namespaces of -n, which may also precede the command."""
    namespaces = [*dict.fromkeys(given or filter(None, [target.namespace_flag]))]
    for namespace in namespaces:
        if problem := names.label(namespace):
            hint = "repeat -n for each namespace" if "," in namespace else problem
            raise click.UsageError(f'-n "{namespace}": {hint}')
    return namespaces


def _check_destination(path: Path, name: str, context: str) -> None:
    if not os.access(path.parent, os.W_OK):
        raise ApiError(
            Reason.BAD_REQUEST, f"cannot write to {path.absolute().parent}: give another --file"
        )
    own = {name}, {kubeconfig.user_entry_name(name, context)}
    if path.exists() and set(kubeconfig.read((path,)).users) not in own:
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
@_namespace_flag
@session.cluster_flags
def isolate(target: ClusterTarget, namespaces: Sequence[str]) -> None:
    """Keep the pods of other namespaces out of each namespace of -n.

    It creates the NetworkPolicy that `user add` gives a new namespace. The namespace's own policies
    still decide for the pods that they select, and published ports stay reachable.
    """
    from holdfast.api.users import operations

    if not (scopes := _namespaces(target, namespaces)):
        raise click.UsageError("give -n NAMESPACE")

    async def work(client: Client) -> None:
        for scope in scopes:
            click.echo(await operations.isolate(client, scope))

    session.run(target, work)


@command.command("list")
@reports.flag
@session.connected
async def list_users(client: Client, _target: ClusterTarget, *, as_json: bool) -> None:
    """List the users that were added with `user add` or in the dashboard, and their roles.

    One whom a team has added in the dashboard is listed as NAMESPACE:NAME.
    """
    from holdfast.api.users import bindings, operations

    by_user: dict[str, list[bindings.Binding]] = {}
    for binding in await operations.list_bindings(client, users.HOME):
        for user in {subject.user for subject in bindings.subjects_of(binding)}:
            by_user.setdefault(user, []).append(binding)
    found: dict[str, list[bindings.Binding]] = {}
    accounts = (await client.list(operations.ACCOUNTS, users.HOME)).objects
    with tolerating(Reason.FORBIDDEN):
        labelled = (await client.list(operations.ACCOUNTS, labels=users.LABEL)).objects
        accounts += [each for each in labelled if each.metadata.namespace != users.HOME]
    for account in accounts:
        name = f"{account.metadata.namespace}:{account.metadata.name}"
        subject, name = _subject(name), name.removeprefix(f"{users.HOME}:")
        if bindings.is_user(subject, account, own := by_user.get(subject.user, [])):
            found[name] = own
    if as_json:
        reports.print_items([{"name": name, "roles": _roles_of(found[name])} for name in found])
    elif found:
        rows = [[name, bindings.describe_roles(own) or "<none>"] for name, own in found.items()]
        reports.print_table(["NAME", "ROLES"], rows)
    else:
        click.echo("No users found. Add one with `holdfast user add`.", err=True)


def _roles_of(own: Sequence[bindings.Binding]) -> list[dict[str, str | None]]:
    return [{"role": it.roleRef.name, "namespace": it.metadata.namespace or None} for it in own]


@command.command("remove")
@click.argument("name")
@session.connected
async def remove(client: Client, target: ClusterTarget, name: str) -> None:
    """End all kubeconfigs, sessions and roles of the user NAME. Their workloads keep running."""
    from holdfast.api.users import operations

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
    from holdfast.api.users import bindings

    namespace, _, name = name.rpartition(":")
    return bindings.SubjectKey(bindings.ACCOUNT, namespace or users.HOME, name)
