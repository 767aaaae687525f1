"""`holdfast upgrade`: start, follow, roll back and finish an upgrade of the cluster."""

from __future__ import annotations

import os
import re
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.upgrades.upgrades import PARALLELISM_MAX, SHA256_PATTERN
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

_PACKAGES_MAX = 4
_SKIP = click.option(
    "--skip",
    multiple=True,
    metavar="NODE",
    help="Leave this node as it is, for example because it is down. May be repeated.",
)
_DETACH = click.option(
    "--detach", is_flag=True, help="Return at once, without following the progress."
)


class _StartsByDefault(click.Group):
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if args and args[0] not in (*self.commands, *ctx.help_option_names):
            args = ["start", *args]
        return super().parse_args(ctx, args)


@click.group("upgrade", cls=_StartsByDefault)
def command() -> None:
    """Move the cluster to another release, without restarting pods.

    `holdfast upgrade FILE|URL --sha256 SUM` is short for `holdfast upgrade start`.
    """


def _checksums(_context: object, _option: object, values: tuple[str, ...]) -> set[str]:
    checksums = {value.strip().lower().removeprefix("sha256:") for value in values}
    if not all(re.fullmatch(SHA256_PATTERN, checksum) for checksum in checksums):
        raise click.BadParameter("must be 64 hexadecimal digits")
    return checksums


@command.command("start")
@click.argument("sources", metavar="FILE|URL...", nargs=-1, required=True)
@session.flags
@click.option(
    "--sha256",
    "checksums",
    multiple=True,
    required=True,
    metavar="SUM",
    callback=_checksums,
    help="The package's SHA-256 checksum. Repeat it for each package.",
)
@click.option("--dry-run", is_flag=True, help="Only check everything, and show the plan.")
@click.option(
    "--parallelism",
    type=click.IntRange(1, PARALLELISM_MAX),
    default=1,
    help="How many nodes switch at the same time. Control nodes switch one by one.",
)
@_SKIP
@_DETACH
def start_(
    target: ClusterTarget,
    sources: tuple[str, ...],
    checksums: set[str],
    dry_run: bool,
    parallelism: int,
    skip: tuple[str, ...],
    detach: bool,
) -> None:
    """Upgrade all machines to the Debian package at FILE or URL, one for each architecture.

    The cluster saves a backup, and then upgrades its control nodes and its nodes. It goes on if you
    interrupt the command. Run the command again to follow it, or to retry after a failure.
    """
    from holdfast.cli.features.machines import host_files
    from holdfast.cli.features.upgrades import output, packages, start

    if len(sources) != len(checksums) or len(sources) > _PACKAGES_MAX:
        raise click.UsageError(f"name up to {_PACKAGES_MAX} packages, each with one --sha256")

    async def work(client: Client) -> None:
        upgrade = await start.start(client, target, spec, files, dry_run=dry_run)
        scratch.cleanup()  # The terminal may be killed from here on.
        if upgrade is not None and not detach:
            await output.follow(client, upgrade)

    host_files.use_proxy()
    scratch = tempfile.TemporaryDirectory(prefix="holdfast-upgrade-")
    with scratch:
        files = [
            packages.obtain(source, checksums, Path(scratch.name, f"{index}.deb"))
            for index, source in enumerate(sources)
        ]
        spec = start.spec_for(files)
        spec.parallelism, spec.skippedMachines[:] = parallelism, sorted(set(skip))
        session.run(target, work)


@command.command("status")
@session.connected
@click.option("-w", "--watch", is_flag=True, help="Follow the progress until the upgrade stops.")
@reports.flag
async def status(client: Client, _target: ClusterTarget, watch: bool, as_json: bool) -> None:
    """Show the latest upgrade, the data format, and the release of each machine."""
    from holdfast.api.features.upgrades.client import latest
    from holdfast.cli.features.upgrades import output

    if watch and as_json:
        raise click.UsageError("--watch and -o json cannot be used together")
    upgrade = await latest(client)
    if as_json:
        await output.print_status_json(client, upgrade)
    elif watch and upgrade is not None:
        await output.follow(client, upgrade)
    else:
        await output.print_status(client, upgrade)


@command.command("resume")
@session.connected
@_SKIP
@_DETACH
async def resume(
    client: Client, _target: ClusterTarget, skip: tuple[str, ...], detach: bool
) -> None:
    """Go on with an upgrade or a rollback that has failed, or that waits for a node."""
    from holdfast.api.features.upgrades import client as upgrade_client
    from holdfast.cli.features.upgrades import output, start

    if skip:
        await start.survey(client, skip)
    upgrade = await upgrade_client.resume(client, skip)
    if not detach:
        await output.follow(client, upgrade)


@command.command("rollback")
@session.connected
@_SKIP
@_DETACH
async def rollback(
    client: Client, _target: ClusterTarget, skip: tuple[str, ...], detach: bool
) -> None:
    """Return all machines to the release that they ran before, unless the upgrade was finished.

    The cluster's objects stay as they are now.
    """
    from holdfast.api.features.upgrades.client import roll_back
    from holdfast.cli.features.upgrades import output, start

    if skip:
        await start.survey(client, skip)
    upgrade = await roll_back(client, skip)
    if not detach:
        await output.follow(client, upgrade)


@command.command("finish")
@session.connected
async def finish(client: Client, _target: ClusterTarget) -> None:
    """Raise the data format, which enables the release's new features and cannot be undone.

    After an upgrade with Ansible or by hand, this saves the wait of ten minutes.
    """
    from holdfast.api.features.upgrades import client as upgrade_client

    click.echo(f"the cluster writes data format {await upgrade_client.finish(client)}")


@command.command("switch")
@click.argument("release")
def switch_(release: str) -> None:
    """Switch only this machine to a RELEASE in /opt/holdfast, without asking the cluster.

    Use it to repair a machine that a rollback cannot reach. If the current release is broken, run
    it as /opt/holdfast/RELEASE/bin/holdfast.
    """
    from holdfast.cli.features.machines import releases, switch
    from holdfast.system.packages.package_files import ReleaseError

    if release not in (installed := releases.installed()):
        message = f'there is no release "{release}" in {releases.ROOT}'
        raise ApiError(Reason.NOT_FOUND, f"{message}: it has {', '.join(installed) or 'none'}")
    if os.geteuid() != 0:
        raise ApiError(Reason.FORBIDDEN, "only root can switch this machine's release")
    try:
        switch.switch(release)
    except (ReleaseError, OSError) as error:
        raise ApiError(Reason.INTERNAL, str(error)) from None
    click.echo(f"this machine runs {release}")
