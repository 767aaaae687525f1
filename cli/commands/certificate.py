"""`holdfast certificate`: approve or deny certificate signing requests, and revoke certificates."""

from __future__ import annotations

import difflib
import time
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.cli import completers, session
from holdfast.cli.extensions import ExtensibleGroup
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import targets
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client

REQUESTS = "certificatesigningrequests.certificates.k8s.io"
APPROVED, DENIED = "Approved", "Denied"
_ADMIN = "holdfast-admin"
_RENEWAL_S = 15.0
"""How long a control node may take to replace its revoked kubeconfig."""


@click.group("certificate", cls=ExtensibleGroup)
def command() -> None:
    """Approve or deny certificate signing requests, and renew or revoke certificates."""


def _register_decision_command(verb: str, state: str, other: str, text: str) -> None:
    """Register the subcommand `verb`, with `text` as its help.

    The subcommand adds the condition `state` (Approved or Denied) to requests, unless they already
    have the opposite condition, `other`.
    """

    @command.command(verb, help=text)
    @click.argument(
        "names", metavar="[NAME...]", nargs=-1, shell_complete=completers.names_of(REQUESTS)
    )
    @targets.flags
    @session.flags
    @click.option(
        "--force", is_flag=True, help=f"Update the request even if it is already {state.lower()}."
    )
    def decide(target: ClusterTarget, names: tuple[str, ...], force: bool, **opts: Any) -> None:
        kind, failures = kinds.by_resource(REQUESTS), ErrorCollector()
        words = tuple(f"csr/{name.rpartition('/')[2]}" for name in names)
        resource_args = targets.resolve(target, words, opts, failures)
        if (
            any(
                resource_arg.kind is not kind or not resource_arg.names
                for resource_arg in resource_args
            )
            or not resource_args
        ):
            raise click.UsageError(
                "name certificate signing requests (see `get csr`), or give -f FILE"
            )

        async def work(client: Client) -> None:
            for name in (name for resource_arg in resource_args for name in resource_arg.names):
                with failures.catching():
                    await _decide(client, name, state, other, force=force)
                    click.echo(write_results.format_line(kind, name, state.lower()))

        session.run(target, work)
        failures.exit_if_failed()


async def _decide(
    client: Client, name: str, condition_type: str, opposite_type: str, *, force: bool
) -> None:
    """Add the Approved or Denied condition to a request unless it has it. Raises ApiError."""
    request = await client.get(REQUESTS, name)
    existing = {condition.type for condition in request.status.conditions}
    if opposite_type in existing:
        message = f'certificate signing request "{name}" is already {opposite_type}'
        raise ApiError(Reason.CONFLICT, message, REQUESTS, name)
    if condition_type in existing and not force:
        return
    if condition_type not in existing:
        verb = "approve" if condition_type == APPROVED else "deny"
        request.status.conditions.add(
            type=condition_type,
            status="True",
            reason=f"Holdfast{verb.capitalize()}",
            message=f"This CSR was {condition_type.lower()} by holdfast certificate {verb}.",
        )
    await client.update(REQUESTS, request, subresource="approval")


_register_decision_command(
    "approve",
    APPROVED,
    DENIED,
    "Approve the named certificate signing requests. Check the requested user and groups first.",
)
_register_decision_command("deny", DENIED, APPROVED, "Deny the named certificate signing requests.")


@command.command("revoke")
@click.argument("identity")
@session.flags
@duration_option(
    "--older-than", default="0s", help="Revoke only certificates that are older than this duration."
)
@click.option("--force", is_flag=True, help="Succeed even if the name looks mistyped.")
def revoke(target: ClusterTarget, identity: str, older_than: float, force: bool) -> None:
    """Revoke all certificates issued so far to IDENTITY, a node name or a common name (CN).

    A node must then join again with a token. The administrator's identity is holdfast-admin,
    and each control node replaces its own kubeconfig when you revoke that.
    """
    from holdfast.api.identity import NODE_PREFIX
    from holdfast.cli import access

    node = identity.removeprefix("node/").removeprefix(NODE_PREFIX)

    async def work(client: Client) -> None:
        # Use the node's identity if IDENTITY names an existing node or has the prefix "node/".
        existing = await client.list("nodes", fields=f"metadata.name={node}")
        name = NODE_PREFIX + node if existing.objects or node != identity else identity
        # The revocation may include the caller's own certificate, so it is the last call.
        known = {name} if force or existing.objects else await _known_names(client)
        has_token = name not in known and await _has_token(client, name)
        await access.revoke_certificates(client, name, int(older_than))
        if name in known:
            click.echo(f"certificates of {name} revoked")
            return
        if has_token:
            message = f'"{name}" has a token, which still works: run `holdfast user remove {name}`'
            raise ApiError(Reason.BAD_REQUEST, message)
        # A user may have only groups, and a deleted node is named like the remaining ones.
        doubt = f'no node or role binding names "{name}", so check the spelling'
        if node == identity and (similar := difflib.get_close_matches(name, known, 1, 0.75)):
            message = f'{doubt}: the certificates of "{similar[0]}" still work'
            raise ApiError(Reason.NOT_FOUND, message)
        session.warn(doubt)
        click.echo(f"any certificates of {name} revoked")

    session.run(target, work)
    if identity == _ADMIN:
        _await_new_kubeconfig(target)


def _await_new_kubeconfig(target: ClusterTarget) -> None:
    """Wait until a control node has replaced the caller's kubeconfig, or say where to get one."""
    is_local = target.files[0] == session.LOCAL_KUBECONFIG
    deadline = time.monotonic() + (_RENEWAL_S if is_local else 0)
    while _is_rejected(target):
        if time.monotonic() >= deadline:
            copy = f"copy the new {session.LOCAL_KUBECONFIG} from a control node"
            step = "run `holdfast repair`" if is_local else copy
            session.warn(f"your own certificate is revoked: {step}")
            return
        time.sleep(0.5)


def _is_rejected(target: ClusterTarget) -> bool:
    try:
        session.run(target, lambda client: client.status())
    except ApiError as error:
        return error.reason is Reason.UNAUTHORIZED
    return False


async def _has_token(client: Client, name: str) -> bool:
    from holdfast.api import users

    with tolerating(Reason.FORBIDDEN):
        accounts = await client.list("serviceaccounts", users.HOME, labels=users.LABEL)
        return any(account.metadata.name == name for account in accounts.objects)
    return False


async def _known_names(client: Client) -> set[str]:
    from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS

    known = {node.metadata.name for node in (await client.list("nodes")).objects}
    for resource in (BINDINGS, CLUSTER_BINDINGS):
        with tolerating(Reason.FORBIDDEN):
            for binding in (await client.list(resource)).objects:
                known.update(each.name for each in binding.subjects if each.kind == "User")
    return {*known, _ADMIN}
