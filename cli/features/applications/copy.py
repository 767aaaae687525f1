"""`holdfast app copy`: a backup, and the restore of one application in another namespace.

An interrupted copy goes on with the backup that its objects name, so its parts are of one moment.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api import names, times
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.applications import edits
from holdfast.api.features.applications.application import Application
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.client import may_create
from holdfast.api.features.backups.restore import reading
from holdfast.api.features.backups.restore.copies import egress
from holdfast.api.features.backups.restore.copies.references import NamespaceRenamer
from holdfast.api.features.backups.restore.objects import RESTORED_FROM, RestoreScope
from holdfast.api.features.compose import copies, hosts
from holdfast.api.features.releases import objects, planner, records
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.objects import network_policy
from holdfast.api.objects.storage import claims
from holdfast.cli import session
from holdfast.cli.apply import waiting
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.features.applications import copy_plans
from holdfast.cli.features.backups import restore, team_backups
from holdfast.cli.features.gateway import exposed_hosts
from holdfast.cli.features.releases import following
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client
    from holdfast.api.features.backups.restore.plan import RestorePlan


async def make_copy(
    client: Client,
    original: Application,
    namespace: str,
    host: str,
    timeout_s: float | None,
    *,
    allows_egress: bool = False,
) -> None:
    """Copy an application, and exit with 1 unless the copy becomes ready. Raises ApiError."""
    target = original._replace(namespace=namespace)
    live = await original.trees(client)
    if host:
        copy_plans.check_host(host, live)
    await _check_namespace(client, original, namespace)
    scope = copy_plans.scope_of(original, namespace, allows_egress=allows_egress)
    backup = await _choose_backup(client, original, target)
    if allows_egress:
        with tolerating(Reason.NOT_FOUND):
            await client.delete(network_policy.RESOURCE, scope.copied_pods.policy, namespace)
    if backup:
        plan = await _plan(client, backup, live, scope)
        await restore.carry_out(client, plan, waits=True, timeout_s=timeout_s or 0.0)
    copied, failures = await target.trees(client), ErrorCollector()
    awaited = [key for key in copied if key[0] == "Deployment"]
    if host:
        copied = {**copied, **await _serve(client, host, live, copied, original, target)}
        awaited += [key for key in copied if key[0] == "Ingress"]
    if tasks := sorted(name for kind, name in copied if kind == "CronJob"):
        click.echo(f"these scheduled tasks are suspended: {', '.join(tasks)}", err=True)
    with tolerating(Reason.NOT_FOUND):
        await client.get(network_policy.RESOURCE, scope.copied_pods.policy, namespace)
        click.echo(
            "the copy reaches only its namespace and DNS, because it has the original's"
            f" credentials. Change them with `holdfast app set {target.flags}`, and then open it:"
            f" {egress.opening_command(scope.copied_pods, namespace)}",
            err=True,
        )
    releases = target.releases(client)
    waits = [following.awaited_object(releases, key) for key in awaited]
    if await waiting.wait_until_ready(client, waits, timeout_s, failures):
        click.echo(f'the copy of {original.name} runs in the namespace "{namespace}"')
        for (kind, _), tree in copied.items():
            if kind == "Ingress" and host in hosts.hosts_of(tree):
                click.echo(f"{hosts.url_of(tree, host)}/")
    failures.exit_if_failed()


async def _check_namespace(client: Client, original: Application, namespace: str) -> None:
    if names.label(namespace) or namespace == original.namespace:
        raise click.UsageError("NAMESPACE must be the name of another namespace")
    for resource in (claims.CLAIMS, "secrets", records.resource_of("Deployment")):
        if not await may_create(client, resource, namespace):
            raise ApiError(
                Reason.FORBIDDEN,
                f'you may not create {resource} in the namespace "{namespace}". An administrator'
                f" can allow it: holdfast user add NAME -n {namespace}",
            )
    await client.get("namespaces", namespace)


async def _choose_backup(
    client: Client, original: Application, target: Application
) -> Backup | None:
    """Return the backup to restore, or None if the copy is complete and has had releases."""
    if not (existing := await target.trees(client)):
        releases = original.releases(client)
        await releases.check_no_data_restore()
        for busy in filter(planner.is_busy, await releases.history()):
            command = f"holdfast app releases {original.flags}"
            message = f"release {busy.info.number} has not finished: {command}"
            raise ApiError(Reason.CONFLICT, message)
        return await team_backups.take(client, original.namespace)
    removal = f"holdfast app remove --delete-data {target.flags}"
    if copies.original_of(existing) != original.namespace:
        message = (
            f'the namespace "{target.namespace}" has a {target.name} that is not a copy of this one'
        )
        raise ApiError(Reason.ALREADY_EXISTS, f"{message}: choose another namespace")
    origins = (objects.annotations_of(tree).get(RESTORED_FROM) for tree in existing.values())
    backup = (
        await team_backups.find(client, name)
        if (name := min(filter(None, origins), default=""))
        else None
    )
    is_used = bool(await target.releases(client).history())
    if not is_used and (backup is None or not backups.is_usable(backup)):
        message = f"the backup of the earlier copy is gone. For a new copy, first run: {removal}"
        raise ApiError(Reason.ALREADY_EXISTS, message)
    session.warn(f"the copy exists, and keeps its data. For new data, first run: {removal}")
    return None if is_used else backup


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
    client: Client,
    host: str,
    live: LiveTrees,
    copied: LiveTrees,
    original: Application,
    target: Application,
) -> LiveTrees:
    """Create the copy's Ingress unless it has the host, and return the new one."""
    if served := edits.all_hosts(copied):
        if host in served:
            return {}
        message = f"the copy already has a host. To add one: holdfast app host add {host}"
        raise ApiError(Reason.ALREADY_EXISTS, f"{message} {target.flags}")
    renamer = NamespaceRenamer(original.namespace, target.namespace, {})
    ingress = copy_plans.ingress_for(host, live, copied, renamer)
    name, message = ingress["metadata"]["name"], objects.message_of(ingress, target.namespace)
    await client.create(records.resource_of("Ingress"), message, target.namespace)
    click.echo(await exposed_hosts.directions(client, target.namespace, name), err=True)
    return {("Ingress", name): ingress}
