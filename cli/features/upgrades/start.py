"""Checks that an upgrade can succeed, and only then uploads its packages and creates it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines import machines
from holdfast.api.features.upgrades import client as upgrade_client
from holdfast.api.features.upgrades import plan, upgrades
from holdfast.api.features.upgrades.upgrades import RESOURCE, UpgradeAction
from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade, ClusterUpgradeSpec
from holdfast.cli import quorum
from holdfast.cli.features.upgrades import output, packages
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine
    from holdfast.api.rpc.v1.cluster_pb2 import Member
    from holdfast.cli.features.upgrades.packages import VerifiedPackage
    from holdfast.cli.session import ClusterTarget


def spec_for(files: Sequence[VerifiedPackage]) -> ClusterUpgradeSpec:
    """Return the spec of an upgrade to these packages. Raises ApiError."""
    manifest = files[0].manifest
    spec = ClusterUpgradeSpec(release=manifest.release, dataFormat=manifest.format)
    for file in sorted(files, key=lambda file: file.manifest.architecture):
        if file.manifest.release != spec.release:
            message = f"the packages hold two releases, {spec.release} and {file.manifest.release}"
            raise ApiError(Reason.BAD_REQUEST, message)
        spec.packages.add(architecture=file.manifest.architecture, sha256=file.sha256)
    return spec


async def survey(client: Client, skipped: Collection[str]) -> tuple[list[Machine], list[str]]:
    """Return the Machines and the Nodes' names. Raises ApiError if a name cannot be skipped."""
    found = list((await client.list(machines.RESOURCE)).objects)
    nodes = [node.metadata.name for node in (await client.list("nodes")).objects]
    if obstacle := plan.why_not_skip(skipped, found, nodes):
        raise ApiError(Reason.BAD_REQUEST, obstacle)
    return found, nodes


async def start(
    client: Client,
    target: ClusterTarget,
    spec: ClusterUpgradeSpec,
    files: Sequence[VerifiedPackage],
    *,
    dry_run: bool,
) -> ClusterUpgrade | None:
    """Return the upgrade to follow, or None if there is none. Raises ApiError.

    If the latest upgrade is open and has the same packages, it goes on instead of a new one.
    """
    cluster = await client.status()
    if obstacle := plan.why_unsupported(cluster.version, cluster.format):
        raise ApiError(Reason.CONFLICT, obstacle)
    latest = await upgrade_client.latest(client)
    found, nodes = await survey(client, spec.skippedMachines)
    spec.clusterID = cluster.cluster_id
    ordered = plan.in_order(spec, found, cluster.leader)
    pending = [machine for machine in ordered if not plan.runs(machine, spec.release)]
    upgrade = ClusterUpgrade(spec=spec)
    upgrade.metadata.name = upgrades.name_after(latest)
    if latest is not None and _is_same(latest, spec):
        if upgrades.is_active(latest):
            click.echo(f"{latest.metadata.name} to {spec.release} is already in progress")
            if spec.skippedMachines and not dry_run:
                return await upgrade_client.resume(client, spec.skippedMachines)
            return None if dry_run else latest
        upgrade.metadata.CopyFrom(latest.metadata)
        upgrade.spec.attempt = latest.spec.attempt + 1
    write: Callable[..., Awaitable[ClusterUpgrade]] = (
        client.update if upgrade.spec.attempt else client.create
    )
    await write(RESOURCE, upgrade, dry_run=True)
    if obstacle := plan.why_not_start(spec, found, nodes):
        raise ApiError(Reason.CONFLICT, obstacle)
    if pending:
        output.print_plan(spec, pending, cluster)
    else:
        click.echo(f"all machines already run {spec.release}")
    if dry_run or not (pending or upgrade.spec.attempt):
        return None
    await _distribute(target, cluster.members, files)
    upgrade = await write(RESOURCE, upgrade)
    click.echo(f"{upgrade.metadata.name} has started, and goes on if you close this terminal")
    return upgrade


def _is_same(upgrade: ClusterUpgrade, spec: ClusterUpgradeSpec) -> bool:
    is_open = upgrade.spec.action == UpgradeAction.UPGRADE and not upgrades.is_closed(upgrade)
    return is_open and upgrade.spec.packages == spec.packages


async def _distribute(
    target: ClusterTarget, members: Sequence[Member], files: Sequence[VerifiedPackage]
) -> None:
    credentials = target.endpoint
    for member in members:
        endpoint = quorum.member_endpoint(member, credentials)
        async with (
            StatusLine(f"uploading to {member.name}"),
            Client.connect(endpoint, others=target.impersonation) as client,
        ):
            try:
                for file in files:
                    await packages.upload(client, file)
            except ApiError as error:
                message = f"cannot upload the package to {member.name}: {error.message}"
                raise ApiError(error.reason, message) from None
