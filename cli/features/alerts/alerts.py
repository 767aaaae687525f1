"""`holdfast alerts`: receivers, heartbeats, silences and the list of alerts."""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.alerts import alerts
from holdfast.api.features.alerts.alerts import ALERTS, RECEIVERS, SILENCES, ResourcePair
from holdfast.api.values import names, times
from holdfast.cli import session
from holdfast.cli.input import resource_args
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.client import Client

_DAY_S = 86400
_NO_RECEIVER = "There is no receiver, so no alerts are raised. Run `holdfast alerts add URL`."


def _name(text: str) -> str:
    if text and names.subdomain(text):  # It may be the URL by mistake, so it is not quoted.
        raise click.BadParameter("a name consists of lowercase letters, digits, '-' and '.'")
    return text


def _text(text: str) -> str:
    if text != text.encode(errors="replace").decode():
        raise click.BadParameter("it is not valid UTF-8")
    return text


_url_argument = click.argument("url", nargs=-1, metavar="[URL]")
_file_option = click.option("--from-file", metavar="FILE", help="Read the URL from a file.")
_test_option = click.option(
    "--test/--no-test", default=True, help="Try the URL first, or only check its form."
)


@click.group("alerts")
def command() -> None:
    """Be told when something is wrong, and again when it is resolved.

    The commands apply to the whole cluster. With -n, or if you may use only a namespace, they apply
    to that namespace's own receivers and alerts.
    """


@command.command("add")
@_url_argument
@session.flags
@_file_option
@click.option(
    "--name",
    default="",
    type=_name,
    metavar="NAME",
    help="The receiver to create or change. Defaults to the service's name.",
)
@_test_option
def add(target: ClusterTarget, name: str, test: bool, **source: Any) -> None:
    """Send alerts to URL, which is an Apprise URL or that of a webhook.

    The URL is kept in a Secret. Without URL, or with "-", it is read from standard input.

    \b
      holdfast alerts add ntfys://ntfy.sh/TOPIC
      holdfast alerts add 'mailtos://USER:PASSWORD@example.com?to=ops@example.com'
      holdfast alerts add --from-file slack-url.txt -n shop
    """
    from holdfast.api.features.alerts import actions

    url = _read_url(**source)

    async def work(client: Client) -> None:
        audience = await _audience(client, target, "create", RECEIVERS)
        added = await actions.add_receiver(client, audience, url, name, sends_test=test)
        scope = f'the namespace "{audience}"' if audience else "the whole cluster"
        tested = " It has accepted a test message." if test else ""
        click.echo(f'The receiver "{added}" gets the alerts of {scope}.{tested}')

    session.run(target, work)


@command.command("heartbeat")
@_url_argument
@session.flags
@_file_option
@click.option(
    "--name",
    default="heartbeat",
    show_default=True,
    type=_name,
    metavar="NAME",
    help="The receiver to create or change.",
)
@duration_option("--every", default="1m", show_default=True, help="The time between heartbeats.")
@_test_option
def heartbeat(target: ClusterTarget, name: str, every: float, test: bool, **source: Any) -> None:
    """Request URL regularly, while the cluster has a quorum and alerting works.

    Use an outside service that warns you when the requests stop. To end them, run `holdfast alerts
    remove heartbeat`.
    """
    from holdfast.api.features.alerts import actions

    every_s, url = _seconds("--every", every), _read_url(**source)

    async def work(client: Client) -> None:
        audience = target.namespace_flag or ""
        added = await actions.add_receiver(
            client, audience, url, name, heartbeat_s=every_s, sends_test=test
        )
        click.echo(f'The receiver "{added}" gets a heartbeat every {every_s} s.')

    session.run(target, work)


@command.command("receivers")
@session.connected
@reports.flag
async def receivers(client: Client, target: ClusterTarget, as_json: bool) -> None:
    """List the receivers, and whether they work."""
    audience = await _audience(client, target, "list", RECEIVERS)
    resource = RECEIVERS.of(audience)
    _print_table(
        resource, (await client.list(resource, audience)).objects, _NO_RECEIVER, as_json=as_json
    )


@command.command("remove")
@click.argument("name", type=_name)
@session.connected
async def remove(client: Client, target: ClusterTarget, name: str) -> None:
    """Remove a receiver, and the Secret that was created with it."""
    from holdfast.api.features.alerts import actions

    await actions.remove_receiver(
        client, await _audience(client, target, "delete", RECEIVERS), name
    )
    click.echo(f'The receiver "{name}" is removed.')


@command.command("test")
@click.argument("name", default="", type=_name)
@session.connected
async def try_receivers(client: Client, target: ClusterTarget, name: str) -> None:
    """Send a test message to one receiver or to all. The exit code is 1 if one fails."""
    from holdfast.api.features.alerts import actions

    audience, failures = await _audience(client, target, "create", RECEIVERS), []
    for receiver in [name] if name else await _receiver_names(client, audience):
        try:
            await actions.try_receiver(client, audience, receiver)
        except ApiError as error:
            if error.reason is not Reason.BAD_REQUEST:
                raise
            failures.append(f'the receiver "{receiver}" failed: {error.message}')
        else:
            click.echo(f'The receiver "{receiver}" has accepted a test message.')
    if failures:
        raise ApiError(Reason.BAD_REQUEST, "; ".join(failures))


@command.command("resume")
@click.argument("name", default="", type=_name)
@session.connected
async def resume(client: Client, target: ClusterTarget, name: str) -> None:
    """Use the receivers that are paused since a restore, a recovery or a promotion.

    Run it only if this cluster replaces the original. Without NAME and -n, an administrator also
    resumes the receivers of all namespaces.
    """
    from holdfast.api.features.alerts import actions

    audience = await _audience(client, target, "patch", RECEIVERS)
    if name:
        found = [await client.get(RECEIVERS.of(audience), name, audience)]
    else:
        resources = [RECEIVERS.namespaced] if audience else RECEIVERS
        found = [item for kind in resources for item in (await client.list(kind, audience)).objects]
    for meta in (receiver.metadata for receiver in found):
        await actions.resume_receiver(client, meta.namespace, meta.name)
        scope = meta.namespace and f' of the namespace "{meta.namespace}"'
        click.echo(f'The receiver "{meta.name}"{scope} is in use.')
    if not found:
        click.echo(_NO_RECEIVER, err=True)


@command.command("list")
@session.connected
@click.option("--all", "shows_all", is_flag=True, help="Also list the resolved alerts.")
@reports.flag
async def list_alerts(
    client: Client, target: ClusterTarget, shows_all: bool, as_json: bool
) -> None:
    """List the alerts that are firing or pending."""
    from holdfast.api.features.alerts import actions

    audience, namespace = await _audience(client, target, "list", ALERTS), ""
    is_used = bool((await client.list(RECEIVERS.of(audience), audience)).objects)
    if audience and not is_used and await actions.may_use_cluster(client, "list", ALERTS):
        audience, namespace = "", audience
        is_used = bool((await client.list(RECEIVERS.cluster)).objects)
    shown = [
        alert
        for alert in await actions.list_alerts(client, audience)
        if namespace in ("", alert.spec.namespace)
        and (shows_all or alert.status.phase != alerts.AlertPhase.RESOLVED)
    ]
    _print_table(
        ALERTS.of(audience),
        shown,
        "There are no alerts." if is_used else _NO_RECEIVER,
        as_json=as_json,
    )


@command.command("silence")
@click.argument("words", nargs=-1, type=_text, metavar="[TYPE/NAME]")
@session.flags
@click.option(
    "--reason",
    default="",
    type=_text,
    metavar="CODE",
    help="Only alerts with this reason, such as OOMKilled.",
)
@click.option("--all", "everything", is_flag=True, help="Silence all of your alerts.")
@duration_option(
    "--for", "for_s", default="2h", show_default=True, help="How long the silence lasts."
)
@click.option(
    "--comment", default="", type=_text, metavar="TEXT", help="Why the alerts are silenced."
)
def silence(target: ClusterTarget, words: tuple[str, ...], everything: bool, **opts: Any) -> None:
    """Hold back the alerts of an object, a namespace or a reason for a time.

    A problem that outlasts the silence is sent then.

    \b
      holdfast alerts silence node/node-2 --for 4h --comment 'new disks'
      holdfast alerts silence -n staging --for 7d
    """
    from holdfast.api.alerts.v1.alerts_pb2 import AlertSilenceSpec
    from holdfast.api.features.alerts import actions

    if not (words or opts["reason"] or target.namespace_flag or everything):
        raise click.UsageError("specify an object, -n, --reason or --all")
    if everything and (words or opts["reason"]):
        raise click.UsageError("--all cannot be combined with an object or --reason")
    spec = AlertSilenceSpec(
        namespace=target.namespace_flag, reason=opts["reason"], comment=opts["comment"]
    )
    spec.endTime.seconds = int(time.time()) + _seconds("--for", opts["for_s"], days_max=365)
    if len(words) == 1 and words[0].startswith("cluster/"):  # A problem without an object.
        spec.resource, _, spec.name = words[0].partition("/")
    elif words:
        kind, spec.name = resource_args.parse_one(words)
        spec.resource, spec.namespace = kind.resource, target.namespace if kind.namespaced else ""

    async def work(client: Client) -> None:
        is_admin = await actions.may_use_cluster(client, "create", SILENCES)
        name = await actions.add_silence(client, "" if is_admin else target.namespace, spec)
        until = times.time_text(spec.endTime.seconds)
        click.echo(f'The silence "{name}" matches {alerts.silenced_text(spec)} until {until}.')

    session.run(target, work)


@command.command("silences")
@session.connected
@reports.flag
async def silences(client: Client, target: ClusterTarget, as_json: bool) -> None:
    """List the silences."""
    _print_table(
        SILENCES.cluster, await _silences(client, target), "There are no silences.", as_json=as_json
    )


@command.command("unsilence")
@click.argument("name", type=_name)
@session.connected
async def unsilence(client: Client, target: ClusterTarget, name: str) -> None:
    """End the silence NAME now."""
    found = (item.metadata for item in await _silences(client, target))
    audience = next((meta.namespace for meta in found if meta.name == name), target.namespace)
    await client.delete(SILENCES.of(audience), name, audience)
    click.echo(f'The silence "{name}" has ended.')


@command.command("configure")
@session.flags
@click.option(
    "--cluster-name", type=_text, metavar="TEXT", help="The cluster's name in notifications."
)
@click.option(
    "--dashboard-url", type=_text, metavar="URL", help="What precedes /dashboard/ in links."
)
@duration_option("--fire-after", help="How long a problem must last before it is sent.")
@duration_option("--resolve-after", help="How long a problem must stay away to be resolved.")
@click.option("--burst", type=click.IntRange(1, 100), help="The most new alerts in ten minutes.")
@click.option(
    "--allow-cidr",
    multiple=True,
    type=_text,
    metavar="CIDR",
    help="A private range that the receivers of namespaces may reach. Repeat it for "
    "each range, because it replaces the list. '' allows none.",
)
def configure(target: ClusterTarget, **opts: Any) -> None:
    """Change the settings of all alerts, and print them."""
    from holdfast.api.features.alerts import actions

    fire_s, resolve_s = opts["fire_after"], opts["resolve_after"]
    fields = {
        "clusterName": opts["cluster_name"],
        "dashboardURL": opts["dashboard_url"],
        "fireAfterSeconds": None if fire_s is None else _seconds("--fire-after", fire_s),
        "resolveAfterSeconds": None
        if resolve_s is None
        else _seconds("--resolve-after", resolve_s),
        "burst": opts["burst"],
        "allowedCIDRs": [*filter(None, opts["allow_cidr"])] if opts["allow_cidr"] else None,
    }
    changes = {field: value for field, value in fields.items() if value is not None}
    spec = session.run(target, lambda client: actions.configure(client, changes))
    rows = (
        ("Cluster name:", spec.clusterName or "<automatic>"),
        ("Dashboard URL:", spec.dashboardURL or "<automatic>"),
        ("Fire after:", f"{spec.fireAfterSeconds}s"),
        ("Resolve after:", f"{spec.resolveAfterSeconds}s"),
        ("Burst:", str(spec.burst)),
        ("Allowed ranges:", ", ".join(spec.allowedCIDRs) or "<none>"),
    )
    click.echo("\n".join(format_table((), rows)))


async def _audience(
    client: Client, target: ClusterTarget, verb: str, resources: ResourcePair
) -> str:
    from holdfast.api.features.alerts import actions

    if target.namespace_flag or not await actions.may_use_cluster(client, verb, resources):
        return target.namespace
    return ""


async def _receiver_names(client: Client, audience: str) -> list[str]:
    if found := (await client.list(RECEIVERS.of(audience), audience)).objects:
        return [receiver.metadata.name for receiver in found]
    raise ApiError(Reason.NOT_FOUND, "there is no receiver: run `holdfast alerts add URL`")


async def _silences(client: Client, target: ClusterTarget) -> list[alerts.AnySilence]:
    from holdfast.api.features.alerts import actions

    found: list[alerts.AnySilence] = []
    if is_admin := await actions.may_use_cluster(client, "list", SILENCES):
        listed = (await client.list(SILENCES.cluster)).objects
        found += [item for item in listed if target.namespace_flag in (None, item.spec.namespace)]
    if target.namespace_flag or not is_admin:
        found += (await client.list(SILENCES.namespaced, target.namespace)).objects
    return found


def _read_url(url: tuple[str, ...], from_file: str | None) -> str:
    if len(url) + (from_file is not None) > 1:
        raise click.UsageError("specify one URL, in quotes, or --from-file")
    try:
        if url and url[0] != "-":
            data = url[0].encode(errors="surrogateescape")
        elif from_file is not None and from_file != "-":
            with Path(from_file).open("rb") as file:
                data = file.read(alerts.URL_BYTES_MAX + 1)
        elif sys.stdin.isatty():
            data = click.prompt("URL", hide_input=True, err=True).encode(errors="surrogateescape")
        else:
            data = sys.stdin.buffer.read(alerts.URL_BYTES_MAX + 1)
        return alerts.parse_url(data)
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read --from-file: {error.strerror}") from None
    except ValueError as error:
        raise ApiError(Reason.BAD_REQUEST, str(error)) from None


def _seconds(flag: str, value_s: float, days_max: int = 1) -> int:
    if not 1 <= value_s <= days_max * _DAY_S:
        raise click.UsageError(f"{flag} must be between 1s and {days_max}d")
    return math.ceil(value_s)


def _print_table(
    resource: str, objects: Sequence[Message], if_empty: str, *, as_json: bool
) -> None:
    if as_json:
        reports.print_items([reports.of_object(resource, item) for item in objects])
        return
    if not objects:
        click.echo(if_empty, err=True)
        return
    columns, now = kinds.by_resource(resource).columns, time.time()
    rows = [[column.getter(item, now) for column in columns] for item in objects]
    click.echo("\n".join(format_table([column.name.upper() for column in columns], rows)))
