"""`holdfast init`: make this machine a cluster, adopt the one that it runs, or change a setting."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

import click

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.network.client import set_encryption
from holdfast.api.features.network.cluster_network import MODES
from holdfast.api.tls import credentials
from holdfast.api.values.network_defaults import POD_CIDR, SERVICE_CIDR
from holdfast.cli import access
from holdfast.cli.features.machines import (
    cluster_calls,
    firewall,
    host,
    host_files,
    install_flags,
    installation,
    layout,
    preflight,
    public_api,
    purge,
    reconfiguration,
    releases,
    settings,
    units,
    up_adoption,
)
from holdfast.cli.features.machines.host import HostCommand
from holdfast.cli.features.machines.preflight import PreflightOptions
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.cli.program_table import MachineRole

TOKEN_LIFETIME_S = 3600
"""The printed token stays in the terminal and may never be needed, so it is short-lived."""


@click.command("init")
@install_flags.options
@click.option("--pod-cidr", help=f"CIDR range of pods. Defaults to {POD_CIDR}.")
@click.option("--service-cidr", help=f"CIDR range of Services. Defaults to {SERVICE_CIDR}.")
@click.option("--port", type=int, help="Port of the gRPC API. Defaults to 6444.")
@click.option(
    "--encryption",
    type=click.Choice(list(MODES)),
    help="Encryption between nodes, as for `holdfast network encryption`. By default it is left as"
    " it is.",
)
@click.option(
    "--adopt",
    type=click.Path(path_type=Path, resolve_path=True, readable=False),
    metavar="DATA_DIR",
    help=f"Data directory of a cluster of `holdfast up`, if it is not {layout.DATA}.",
)
@click.option("--no-token", is_flag=True, help="Do not create a join token.")
@click.option(
    "--dry-run",
    is_flag=True,
    help="Only print what would change on an installed machine. Elsewhere, it acts like --check.",
)
@click.option("--write-units", is_flag=True, hidden=True)  # An upgrade calls the new release so.
@click.option("--stage", is_flag=True, hidden=True)  # Ansible calls the package so.
def command(**flags: Any) -> None:
    """Make this machine a cluster that starts at boot, and print the command that adds nodes.

    If the machine runs a cluster of `holdfast up`, that is adopted with its data. On an installed
    machine, the command applies --set, and pods keep running. You can repeat it after an
    interruption.
    """
    if flags["write_units"]:
        machine = settings.load()
        firewall.open_ports(machine)  # This release may use ports that the previous one did not.
        units.upgrade(machine)
        return
    if not (flags["stage"] or flags["release"]):
        installation.defer_to_current_release()
    given, options = install_flags.given_settings(flags), install_flags.preflight_options(flags)
    with host.locked():
        if flags["stage"]:
            click.echo(releases.stage_running())
            return
        if not host.resumed(HostCommand.INIT) and purge.installed_units():
            if flags["adopt"]:
                raise ApiError(Reason.CONFLICT, "--adopt: this machine has a cluster already")
            if flags["encryption"] and not layout.KUBECONFIG.exists():
                raise ApiError(Reason.BAD_REQUEST, "--encryption: run this on a control node")
            if flags["dry_run"]:
                reconfiguration.preview(given, flags["release"])
            else:
                reconfiguration.run(given, options, flags["release"])
                _set_encryption(flags["encryption"])
            return
        _create(given, flags["adopt"], options, flags["encryption"])
        if (api := public_api.read()) and not api.is_open:
            installation.report(public_api.how_to_open(api))
        if flags["no_token"]:
            host.finish()
            installation.report("The cluster is running.")
            return
        line = cluster_calls.call(cluster_calls.as_admin(), join_command)
        host.finish()
    installation.report(
        "The cluster is running. For each further control node, get a command of its own with"
        " `holdfast member add --print-join-command`.\n"
        "To add a node, run this on it within an hour. Keep it secret."
    )
    click.echo(line)


def _create(
    given: Mapping[str, object],
    up_dir: Path | None,
    options: PreflightOptions,
    encryption: str | None,
) -> None:
    marker, stored = host.unfinished(), host.stored_settings()
    if marker and stored:
        machine, up_dir = stored.changed(given), Path(marker.up_dir) if marker.up_dir else None
        new_roles: list[MachineRole] = []
    else:
        up_dir = up_dir or up_adoption.default_directory()
        machine = _new_settings(given, up_dir)
        new_roles = [] if up_dir else machine.values["roles"]
    results = preflight.check_machine(machine, new_roles, host_ports=options.host_ports)
    preflight.conclude(results, options)
    host_files.use_proxy(machine)
    release = installation.stage()
    if up_dir:
        up_adoption.copy_images(up_dir)
    host.begin(HostCommand.INIT, str(up_dir or ""))
    settings.save(machine)
    if up_dir:
        up_adoption.take_over(up_dir)
    installation.install_files(machine, release)
    installation.start_control(machine, None)
    _set_encryption(encryption)
    if not machine.is_node:
        return
    if not credentials.exist(layout.CREDENTIALS):
        installation.certify_node(machine, installation.own_target(machine))
    installation.start_node(machine)
    if not up_dir:  # An adopted cluster keeps its choice of gateways and of their ports.
        installation.enable_gateway(machine, take_ports=options.host_ports)


def _set_encryption(mode: str | None) -> None:
    if mode:
        cluster_calls.call(cluster_calls.as_admin(), partial(set_encryption, mode=MODES[mode]))


def _new_settings(given: Mapping[str, object], up_dir: Path | None) -> MachineSettings:
    address = given.get("address") or host.default_address()
    values = {"roles": list(MachineRole), "name": host.default_name(), "address": address, **given}
    if up_dir:
        values |= up_adoption.inherited_settings(up_dir, given)
    machine = settings.parse(values)
    if not machine.is_control or (up_dir and not machine.is_node):
        needed = "control and node" if up_dir else "control"
        raise ApiError(Reason.BAD_REQUEST, f"the setting roles must have {needed} on this machine")
    settings.check_new_ranges(machine)
    return machine


async def join_command(client: Client) -> str:
    """Return the command that `init` prints. Its token admits only nodes."""
    token = await access.create_token(client, "holdfast init", TOKEN_LIFETIME_S)
    return await access.join_command(client, token)
