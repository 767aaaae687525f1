"""`holdfast auth can-i` and `whoami`: inspect authorization, with the same output as kubectl."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api import kinds
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError
from holdfast.cli import session
from holdfast.cli.output import printer, reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.authorization.v1 import authorization_pb2 as authorization
    from holdfast.api.client import Client

_RBAC_ONLY_RESOURCES = ("users", "groups", "*")
"""Resources that RBAC rules can name although the API does not serve them."""
_HEADER = ("Resources", "Non-Resource URLs", "Resource Names", "Verbs")


@click.group("auth")
def command() -> None:
    """Inspect authorization. Use --as to ask on behalf of another user."""


class _Action(NamedTuple):
    """The action that `can-i` asks about."""

    verb: str
    resource: str = ""
    """The resource with its group, such as "deployments.apps"."""
    name: str = ""
    path: str = ""
    """A non-resource URL, as an alternative to `resource`."""


@command.command("can-i")
@click.argument("verb", default="")
@click.argument("what", default="", metavar="[TYPE | TYPE/NAME | /PATH]")
@session.flags
@click.option("--subresource", default="", help='Subresource to check, such as "log" or "scale".')
@click.option("-A", "--all-namespaces", is_flag=True, help="Check the action in all namespaces.")
@click.option("-q", "--quiet", is_flag=True, help="Print nothing, and only return the exit code.")
@click.option("--list", "listed", is_flag=True, help="List all allowed actions.")
@click.option("--no-headers", is_flag=True, help="With --list, do not print headers.")
@reports.flag
def can_i(target: ClusterTarget, verb: str, what: str, **opts: Any) -> None:
    """Check whether you may perform VERB, such as get or create, on a resource or URL path.

    Prints yes, or prints no and exits with code 1.
    """
    if opts["listed"]:
        if verb or opts["quiet"] or opts["all_namespaces"] or opts["subresource"]:
            raise click.UsageError("--list can be combined only with -n, -o and --no-headers")
        session.run(
            target,
            lambda client: _list(
                client, target, headers=not opts["no_headers"], as_json=opts["as_json"]
            ),
        )
        return
    if not what:
        raise click.UsageError("specify a verb and a type, as in `can-i create pods`")
    action = _parse_action(verb, what)
    if action.path and opts["subresource"]:
        raise click.UsageError("--subresource cannot be used with a non-resource URL")
    namespace = "" if opts["all_namespaces"] else target.namespace
    decision = session.run(
        target, lambda client: _review_access(client, action, opts["subresource"], namespace)
    )
    if opts["as_json"]:
        reports.print_json({"allowed": decision.allowed, "reason": decision.reason})
    elif not opts["quiet"]:
        suffix = f" - {decision.reason}" if decision.reason and not decision.allowed else ""
        click.echo(f"{'yes' if decision.allowed else 'no'}{suffix}")
    if not decision.allowed:
        sys.exit(1)


def _parse_action(verb: str, resource_arg: str) -> _Action:
    """Parse the arguments of `can-i`. An unknown resource type only causes a warning."""
    if resource_arg.startswith("/"):
        return _Action(verb, path=resource_arg)
    word, _, name = resource_arg.partition("/")
    try:
        return _Action(verb, kinds.by_word(word).resource, name)
    except ApiError as error:
        if word not in _RBAC_ONLY_RESOURCES:
            click.echo(f"Warning: {error.message}", err=True)
        return _Action(verb, word, name)


async def _review_access(
    client: Client, action: _Action, subresource: str, namespace: str
) -> authorization.SubjectAccessReviewStatus:
    from holdfast.api.authorization.v1 import authorization_pb2 as authorization

    review = authorization.SelfSubjectAccessReview()
    if action.path:
        attributes = review.spec.nonResourceAttributes
        attributes.verb, attributes.path = action.verb, action.path
    else:
        plural, _, group = action.resource.partition(".")
        resource_attributes = review.spec.resourceAttributes
        resource_attributes.verb, resource_attributes.resource, resource_attributes.group = (
            action.verb,
            plural,
            group,
        )
        resource_attributes.subresource, resource_attributes.name, resource_attributes.namespace = (
            subresource,
            action.name,
            namespace,
        )
    response = await client.create("selfsubjectaccessreviews.authorization.k8s.io", review)
    status: authorization.SubjectAccessReviewStatus = response.status
    return status


async def _list(client: Client, target: ClusterTarget, *, headers: bool, as_json: bool) -> None:
    from holdfast.api.authorization.v1 import authorization_pb2 as authorization

    review = authorization.SelfSubjectRulesReview()
    review.spec.namespace = target.namespace
    response = await client.create("selfsubjectrulesreviews.authorization.k8s.io", review)
    status = response.status
    if status.incomplete:
        click.echo(f"Warning: the list may be incomplete: {status.evaluationError}", err=True)
    if as_json:
        reports.print_json(reports.of_message(status))
        return
    verbs: dict[tuple[str, str, str], set[str]] = {}
    for rule in status.resourceRules:
        for group in rule.apiGroups:
            for resource in rule.resources:
                qualified = f"{resource}.{group}" if group else resource
                row_key = qualified, "[]", _format_list(rule.resourceNames)
                verbs.setdefault(row_key, set()).update(rule.verbs)
    for rule in status.nonResourceRules:
        for url in rule.nonResourceURLs:
            verbs.setdefault(("", _format_list([url]), "[]"), set()).update(rule.verbs)
    rows = [
        [*row_key, _format_list(sorted(allowed_verbs))] for row_key, allowed_verbs in verbs.items()
    ]
    rows.sort(
        key=lambda row: (row[-1], not row[0], row)
    )  # As in kubectl, wildcard verbs come first.
    click.echo("\n".join(format_table(_HEADER if headers else (), rows)))


def _format_list(words: Any) -> str:
    """Format a list as Go prints it, such as "[get list]"."""
    return f"[{' '.join(words)}]"


@command.command("whoami")
@session.flags
@printer.flag
def whoami(target: ClusterTarget, output: printer.OutputFormat) -> None:
    """Show the user name and groups that you are authenticated as."""

    async def work(client: Client) -> None:
        response = await session.review_self(client)
        if not output.table:
            kind = kinds.by_resource(session.SELF_SUBJECT_REVIEWS)
            printer.print_objects([(kind, response)], output, single=True)
            return
        user = response.status.userInfo
        rows = [["Username", user.username]]
        if user.uid:
            rows.append(["UID", user.uid])
        rows.append(["Groups", _format_list(user.groups)])
        rows += [
            [f"Extra: {key}", _format_list(user.extra[key].items)] for key in sorted(user.extra)
        ]
        click.echo("\n".join(format_table(["ATTRIBUTE", "VALUE"], rows)))

    session.run(target, work)
