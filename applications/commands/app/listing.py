"""`holdfast app list`: the applications of a namespace, or of all that the user may read."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.users import namespaces
from holdfast.applications.commands.projects import targets
from holdfast.applications.operations import client as applications
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.applications.operations.client import ApplicationClient

_NAMED_MAX = 5


class _Summary(NamedTuple):
    application: ApplicationClient
    ready: int
    replicas: int
    release: int | None
    """The number of the newest release."""
    phase: str | None
    hosts: list[str]

    def row(self) -> list[str]:
        return [
            self.application.namespace,
            self.application.name,
            f"{self.ready}/{self.replicas}",
            f"{self.release} ({self.phase})" if self.release else "<none>",
            phrases.join_first(self.hosts, _NAMED_MAX) or "<none>",
        ]

    def report(self) -> dict[str, object]:
        return {
            "namespace": self.application.namespace,
            "name": self.application.name,
            "layout": self.application.identity.layout,
            "readyReplicas": self.ready,
            "replicas": self.replicas,
            "release": self.release,
            "phase": self.phase,
            "hosts": self.hosts,
        }


@click.command("list")
@click.option(
    "-A", "--all-namespaces", is_flag=True, help="List those of all namespaces that you may read."
)
@reports.flag
@targets.option
@session.flags
def list_applications(target: ClusterTarget, *, all_namespaces: bool, as_json: bool) -> None:
    """List the applications, with their releases and hosts."""
    cluster = targets.resolve(
        target, targets.load_options(), need=targets.EnvironmentNeed.NEVER
    ).cluster

    async def work(client: Client) -> list[_Summary]:
        if all_namespaces:
            found = await find_readable(client)
        else:
            found = await applications.find_all(client, cluster.namespace)
        return [await _summarize(each) for each in found]

    summaries = session.run(cluster, work)
    if as_json:
        reports.print_items([each.report() for each in summaries])
    elif summaries:
        first = 0 if all_namespaces else 1
        header = ["NAMESPACE", "NAME", "READY", "RELEASE", "HOSTS"]
        reports.print_table(header[first:], [each.row()[first:] for each in summaries])
    else:
        hint = "" if all_namespaces else ", or look in your other namespaces with -A"
        click.echo(f"No applications found. Make one with `holdfast deploy`{hint}.", err=True)


async def find_readable(client: Client) -> list[ApplicationClient]:
    """Return the applications of all namespaces that the user may read. Raises ApiError."""
    try:
        return await applications.find_all(client, "")
    except ApiError as error:
        own = []
        if error.reason is Reason.FORBIDDEN:
            with tolerating(Reason.METHOD_NOT_ALLOWED):
                own = await namespaces.list_own(client)
        if not own:
            raise
    found = []
    for namespace in own:
        with tolerating(Reason.FORBIDDEN):  # The role there may be for something else.
            found += await applications.find_all(client, namespace)
    return found


async def _summarize(application: ApplicationClient) -> _Summary:
    from holdfast.api.rpc.v1.applications_pb2 import REPORT_HOSTS, REPORT_RELEASES
    from holdfast.applications.operations import status

    report = await status.report(application, REPORT_HOSTS, REPORT_RELEASES)
    newest = report.newest_release.status
    return _Summary(
        application,
        ready=sum(each.ready_replicas for each in report.workloads),
        replicas=sum(each.replicas for each in report.workloads),
        release=newest.number or None,
        phase=newest.phase if newest.number else None,
        hosts=[*dict.fromkeys(host for each in report.ingresses for host in each.hosts)],
    )
