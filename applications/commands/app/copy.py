"""`holdfast app copy`: a backup, and the restore of one application in another namespace.

The restore brings the objects with their edits and data. A first release then gives them the
original's description, so that the copy is an application of its own. An interrupted copy goes on
with the backup that its objects name, so its parts are of one moment.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationReleaseSpec,
    HostOverride,
)
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.client import may_create
from holdfast.api.features.backups.restore import reading
from holdfast.api.features.backups.restore.copies import egress
from holdfast.api.features.backups.restore.copies.references import NamespaceRenamer
from holdfast.api.features.backups.restore.objects import RESTORED_FROM, RestoreScope
from holdfast.api.objects import network_policy
from holdfast.api.objects.storage import claims
from holdfast.api.values import names, times
from holdfast.applications.commands.app import copy_plans
from holdfast.applications.commands.releases import following
from holdfast.applications.model import descriptions, objects, records
from holdfast.applications.model.requests import ReleaseRequest
from holdfast.applications.operations import client as applications
from holdfast.applications.operations import operations
from holdfast.applications.operations.client import ApplicationClient
from holdfast.cli import session
from holdfast.cli.features.backups import restore, team_backups
from holdfast.cli.features.gateway import exposed_hosts
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client
    from holdfast.api.features.backups.restore.plan import RestorePlan
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.merge import Tree


class CopyOptions(NamedTuple):
    """The flags of `app copy`."""

    host: str
    service: str
    allow_egress: bool
    timeout: float


async def make_copy(original: ApplicationClient, namespace: str, options: CopyOptions) -> None:
    """Copy an application, and exit with 1 unless the copy becomes ready. Raises ApiError."""
    client, host, timeout_s = original.client, options.host, options.timeout or None
    if options.service and not host:
        raise click.UsageError("--service needs --host")
    spec, live = (await original.running()).status.spec, objects.trees_of(await original.objects())
    hosts = ApplicationOverrides()
    if host:
        service = copy_plans.choose_service(host, options.service, spec, live)
        hosts.hosts.append(HostOverride(service=service, host=host))
    await _check_namespace(client, original.namespace, namespace)
    target = await applications.locate(client, namespace, original.layout)
    scope = copy_plans.scope_of(
        spec, original.namespace, namespace, allows_egress=options.allow_egress
    )
    backup = await _choose_backup(original, target)
    request = None if backup is None else await _first_release(original, target, backup, hosts)
    if options.allow_egress:
        with tolerating(Reason.NOT_FOUND):
            await client.delete(network_policy.RESOURCE, scope.copied_pods.policy, namespace)
    if backup is not None:
        plan = await _plan(client, backup, live, scope)
        await restore.carry_out(client, plan, waits=True, timeout_s=options.timeout)
    if host:
        ingress = live["Ingress", descriptions.container_name(spec, service)]
        await _serve(host, ingress, original, target)
        request = request or ReleaseRequest(
            ApplicationReleaseSpec(summary=f"add host {host}", overrides=hosts)
        )
    if request and not await following.carry_out(target, request, timeout_s, prints_lines=False):
        raise click.exceptions.Exit(1)
    await _report(target, scope, host, timeout_s)


async def _report(
    target: ApplicationClient, scope: RestoreScope, host: str, timeout_s: float | None
) -> None:
    copied, namespace = await target.objects(), target.namespace
    if tasks := sorted(name for kind, name in copied if kind == "CronJob"):
        click.echo(f"these scheduled tasks are suspended: {', '.join(tasks)}", err=True)
    with tolerating(Reason.NOT_FOUND):
        await target.client.get(network_policy.RESOURCE, scope.copied_pods.policy, namespace)
        click.echo(
            "the copy reaches only its namespace and DNS, because it has the original's"
            f" credentials. Change them with `holdfast app set {target.flags}`, and then open it:"
            f" {egress.opening_command(scope.copied_pods, namespace)}",
            err=True,
        )
    awaited = [key for key in copied if key[0] == "Deployment" or (host and key[0] == "Ingress")]
    await following.wait_until_ready(target, awaited, timeout_s)
    click.echo(f'the copy of {target.name} runs in the namespace "{namespace}"')
    for key, message in copied.items():
        if host in operations.hosts_in({key: message}):
            click.echo(operations.url_of(message, host))


async def _check_namespace(client: Client, source: str, namespace: str) -> None:
    if names.label(namespace) or namespace == source:
        raise click.UsageError("NAMESPACE must be the name of another namespace")
    for resource in (claims.CLAIMS, "secrets", records.resource_of("Deployment")):
        if not await may_create(client, resource, namespace):
            raise ApiError(
                Reason.FORBIDDEN,
                f'you may not create {resource} in the namespace "{namespace}". An administrator'
                f" can allow it: holdfast user add NAME -n {namespace}",
            )
    await client.get("namespaces", namespace)


async def _choose_backup(original: ApplicationClient, target: ApplicationClient) -> Backup | None:
    """Return the backup to restore, or None if the copy is complete."""
    existing, is_used = objects.trees_of(await target.objects()), bool(await target.history())
    removal = f"holdfast app remove --delete-data {target.flags}"
    if not (existing or is_used):
        await operations.check_idle(original)
        return await team_backups.take(original.client, original.namespace, is_for_copy=True)
    if copy_plans.original_of(existing) != original.namespace:
        message = (
            f'the namespace "{target.namespace}" has a {target.name} that is not a copy of this one'
        )
        raise ApiError(Reason.ALREADY_EXISTS, f"{message}: choose another namespace")
    origins = (objects.annotations_of(tree).get(RESTORED_FROM) for tree in existing.values())
    name = "" if is_used else min(filter(None, origins), default="")
    backup = await team_backups.find(original.client, name) if name else None
    if not is_used and (backup is None or not backups.is_usable(backup)):
        message = f"the backup of the earlier copy is gone. For a new copy, first run: {removal}"
        raise ApiError(Reason.ALREADY_EXISTS, message)
    session.warn(f"the copy exists, and keeps its data. For new data, first run: {removal}")
    return backup


async def _first_release(
    original: ApplicationClient,
    target: ApplicationClient,
    backup: Backup,
    hosts: ApplicationOverrides,
) -> ReleaseRequest:
    """Return the request for the description that the original had when the backup was taken."""
    history = [
        release
        for release in await original.history()
        if operations.time_of(release).seconds <= backups.taken_at(backup)
    ]
    record = (await original.basis(ApplicationReleaseSpec(), history)).previous
    if record is None or (running := records.in_effect(history)) is None:
        raise ApiError(
            Reason.NOT_FOUND,
            "the release of the earlier copy is gone. For a new copy, first run:"
            f" holdfast app remove --delete-data {target.flags}",
        )
    is_deployed = original.stored is not None and original.stored.status.deployed
    return copy_plans.adopting(
        record.description, hosts, running.spec.commit, is_deployed=is_deployed
    )


async def _plan(
    client: Client, backup: Backup, live: LiveTrees, scope: RestoreScope
) -> RestorePlan:
    name = backup.metadata.name
    async with StatusLine(f"reading backup {name}"):
        whole = await reading.make_plan(client, backup, scope)
    plan = copy_plans.of_application(whole, live, scope)
    click.echo(
        f"Copying from the backup {name}, taken at {times.time_text(backups.taken_at(backup))}."
    )
    copied = {item.key.name for item in plan.items if item.key.resource == claims.CLAIMS}
    if problem := backups.shortcoming(backup, copied):
        raise ApiError(Reason.NOT_READY, f"nothing was copied, because {problem}")
    for item in plan.items:
        if item.note:
            session.warn(f"{item.key.resource} {item.key.name}: {item.note}")
    return plan


async def _serve(
    host: str, model: Tree, original: ApplicationClient, target: ApplicationClient
) -> None:
    """Create the copy's Ingress after the `model` of the original's, unless it has the host."""
    if served := operations.hosts_in(await target.objects(("Ingress",))):
        if host in served:
            return
        message = f"the copy already has a host. To add one: holdfast app host add {host}"
        raise ApiError(Reason.ALREADY_EXISTS, f"{message} {target.flags}")
    client, namespace = target.client, target.namespace
    ingress = copy_plans.ingress_for(
        host, model, NamespaceRenamer(original.namespace, namespace, {})
    )
    await client.create(records.resource_of("Ingress"), objects.message_of(ingress, namespace))
    name = ingress["metadata"]["name"]
    click.echo(await exposed_hosts.directions(client, namespace, name), err=True)
