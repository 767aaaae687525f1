"""Check that an application serves after a release, and say where.

A release answers only for the pods that it starts, and not for a certificate or the gateway. The
wait for those ends as soon as the cluster says that somebody has to change something.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import tolerating
from holdfast.api.features.gateway import exposure
from holdfast.api.rpc.v1.resources_pb2 import WAIT_FAILED
from holdfast.applications.commands.releases import follower, release_text
from holdfast.applications.commands.releases.release_display import ServiceLines
from holdfast.applications.operations import operations
from holdfast.applications.operations.client import TRANSIENT
from holdfast.cli.apply import waiting
from holdfast.cli.features.gateway import exposed_hosts
from holdfast.cli.progress import StatusLine
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.messages import UnknownObject
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.client import ApplicationClient

KINDS = ("Deployment", "Job", "Ingress")
"""The kinds of the objects that are checked."""


class ServingCheck:
    """The check after one release. `live` has the application's objects."""

    def __init__(
        self,
        application: ApplicationClient,
        release: ApplicationRelease,
        live: Mapping[ObjectName, UnknownObject],
        timeout_s: float | None,
    ) -> None:
        self._application, self._release, self._live = application, release, live
        self._timeout_s = math.inf if timeout_s is None else timeout_s
        self._added = {host for each in release.status.services for host in each.addedHosts}
        self._ingresses = [key for key in live if key[0] == "Ingress"]

    @property
    def urls(self) -> list[str]:
        """The address of each site, under its new host if it has one."""
        urls = []
        for key in self._ingresses:
            hosts = operations.hosts_in({key: self._live[key]})
            if served := [host for host, redirect in hosts.items() if not redirect]:
                urls.append(operations.url_of(self._live[key], self._choose(served)))
        return [*dict.fromkeys(urls)]

    async def run(self, *, waits: bool) -> str:
        """Print how to reach new hosts. With `waits`, return what does not serve, or else ""."""
        workloads = [key for key in self._live if key[0] in ("Deployment", "Job")]
        if waits and (pending := await self._wait(workloads, lambda key: key[1])):
            await follower.report_pending(self._application, self._release, pending, "is not ready")
            return "another part of the application is not ready"
        for key in self._ingresses:  # This comes before the wait: a certificate needs DNS.
            hosts = operations.hosts_in({key: self._live[key]})
            serves = not all(hosts.values())  # Redirects would only repeat the advice.
            needs_advice = waits and serves and exposure.needs_directions(self._live[key])
            if needs_advice or not self._added.isdisjoint(hosts):
                await self._print_directions(key)
        pending = await self._wait(self._ingresses, self._host_of) if waits else {}
        for item, result in pending.items():
            why = f"holdfast why ingress/{item.key.name} -n {item.key.namespace}"
            host = self._host_of(("Ingress", item.key.name))
            click.echo(escapes.printable(f"{host}: {result.reason}. See: {why}"), err=True)
        return "the gateway does not serve all of its hosts yet" if pending else ""

    def _choose(self, hosts: Sequence[str]) -> str:
        return next((host for host in hosts if host in self._added), hosts[0])

    def _host_of(self, ingress: ObjectName) -> str:
        return self._choose([*operations.hosts_in({ingress: self._live[ingress]})] or [ingress[1]])

    async def _print_directions(self, ingress: ObjectName) -> None:
        client, namespace = self._application.client, self._application.namespace
        text = await exposed_hosts.directions(client, namespace, ingress[1], self._host_of(ingress))
        click.echo(text, err=True)

    async def _wait(
        self, keys: Sequence[ObjectName], name_of: Callable[[ObjectName], str]
    ) -> waiting.Results:
        """Return the objects that have failed, or else those that are not ready in time."""
        awaited = {follower.awaited_object(self._application, key): key for key in keys}
        clock = asyncio.get_running_loop().time
        started_at = clock()
        async with StatusLine("waiting") as progress:
            lines = ServiceLines(progress)
            while True:
                waited_s = clock() - started_at
                is_late = waited_s >= self._timeout_s
                with tolerating(*() if is_late else TRANSIENT):
                    client = self._application.client
                    pending = await waiting.pending_now(client, [*awaited], waited_s)
                    failed = {item: r for item, r in pending.items() if r.state == WAIT_FAILED}
                    if failed or not pending or is_late:
                        return failed or pending
                    states = {
                        name_of(awaited[item]): release_text.reason_of(result)
                        for item, result in pending.items()
                    }
                    lines.show(f"waiting ({waited_s:.0f} s)", states)
                await asyncio.sleep(min(waiting.ROUND_S / 2, self._timeout_s))
