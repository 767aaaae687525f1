"""The steps that `init` and `join` share: install the files, and start a control node and a node.

Every step does nothing that is already done. They raise what `host.locked` reports.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from functools import partial
from pathlib import Path

import click

from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.tls import bootstrap, credentials, tokens
from holdfast.api.tls.tokens import JoinTarget
from holdfast.cli import access, quorum
from holdfast.cli.features.machines import (
    cluster_calls,
    firewall,
    host,
    layout,
    releases,
    system_services,
    systemd,
    units,
)
from holdfast.cli.features.machines.cluster_calls import as_admin, as_node
from holdfast.cli.features.machines.preflight import GATEWAY_PORTS
from holdfast.cli.features.machines.quarantine import quarantine
from holdfast.cli.features.machines.settings import MachineSettings, save
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

_FIRST_START, _TOKEN = (layout.SETTINGS_DIR / f"control.{name}" for name in ("first", "token"))
"""The files from which the control node's unit takes the arguments of its first start."""
_OWN_TOKEN_S = 300


def report(text: str) -> None:
    """Print progress on standard error, which leaves standard output to the join command."""
    click.echo(text, err=True)


def is_self_managing() -> bool:
    """Return whether the machine's current release has `init`, and so can upgrade itself."""
    return releases.has_module(releases.CURRENT, "cli/features/machines/installation.py")


def defer_to_current_release() -> None:
    """Replace this process with the same command of the release that the machine runs.

    The package that dpkg knows is outdated after `holdfast upgrade`, and must not render the units.
    """
    current = (releases.ROOT / releases.CURRENT).resolve()
    if is_self_managing() and Path(sys.prefix).resolve() != current:
        os.execv(layout.CURRENT_COMMAND, [str(layout.CURRENT_COMMAND), *sys.argv[1:]])


def stage() -> str:
    """Copy this release to /opt/holdfast, and return its name."""
    release = releases.stage_running()
    report(f"installing holdfast {release}")
    return release


def install_files(settings: MachineSettings, release: str) -> None:
    """Store the settings, make a staged release the current one, and install the units."""
    save(settings)
    if releases.current() not in ("", release):  # An earlier attempt had another release.
        systemd.systemctl("stop", "holdfast-*.service")
    releases.switch(release)
    link_command()
    layout.DATA.mkdir(exist_ok=True)
    layout.DATA.chmod(0o700)
    prepare_system(settings)
    units.write(settings)
    units.enable(settings)


def link_command() -> None:
    """Put the current release's command on the PATH."""
    layout.COMMAND.parent.mkdir(parents=True, exist_ok=True)
    with atomic_files.staging(layout.COMMAND) as link:
        link.symlink_to(layout.CURRENT_COMMAND)


def prepare_system(settings: MachineSettings) -> None:
    """Configure containerd, HAProxy and the firewall for the machine's roles."""
    if settings.is_node:
        system_services.prepare_containerd()
    system_services.disable_idle_haproxy()
    firewall.open_ports(settings)


def start_control(settings: MachineSettings, target: JoinTarget | None) -> None:
    """Start the control node, and wait until it votes.

    If it has no data, it joins `target`, or else creates a cluster.
    """
    report(f"starting the control node {settings.name} at {settings.address}")
    if not host.has_control_data():
        systemd.systemctl("stop", layout.CONTROL_UNIT)
        arguments = ""
        if target:
            if any(layout.CONTROL_DIR.glob("store.db-*")) and not host.JOINING.exists():
                quarantine_control_data()  # These are the remains of a lost store.
            atomic_files.write(_TOKEN, f"{target.token}\n".encode(), Durability.NEW)
            arguments = f"--join-file {_TOKEN} --server {target.address}"
        atomic_files.write(_FIRST_START, f"HOLDFAST_FIRST={arguments}\n".encode(), Durability.NEW)
    try:
        systemd.start(layout.CONTROL_UNIT)
    except ApiError as error:
        if not host.has_control_data():  # It would retry a rejected token for ever.
            systemd.systemctl("stop", layout.CONTROL_UNIT)
        elif target:
            error.message += f"; check that the leader can reach port {settings.port + 3} here"
        raise
    _FIRST_START.unlink(missing_ok=True)
    _TOKEN.unlink(missing_ok=True)
    cluster_calls.wait(as_admin, partial(control_problem, settings.name))


def quarantine_control_data(kept: Path | None = None) -> None:
    """Stop the control node, and move its data away, except for one file or directory."""
    systemd.systemctl("stop", layout.CONTROL_UNIT)
    _FIRST_START.unlink(missing_ok=True)  # With it, the next start could create a cluster.
    quarantine(layout.CONTROL_DIR, kept=kept)


async def control_problem(name: str, client: Client) -> str:
    """Return why a control node does not vote or serve, or ""."""
    return await quorum.check_members(client, as_admin(), [name], "")


def own_target(settings: MachineSettings) -> JoinTarget:
    """Return a new token with which a control node's machine also becomes a node."""
    token = cluster_calls.call(
        as_admin(), lambda client: access.create_token(client, settings.name, _OWN_TOKEN_S, uses=1)
    )
    return tokens.parse_target(f"{token}@{settings.address}:{settings.port + 1}")


def certify_node(settings: MachineSettings, target: JoinTarget) -> None:
    """Obtain and store the node's credentials. The token is never written to disk."""
    agent, netproxy = layout.NODE_UNITS
    systemd.systemctl("stop", agent)
    layout.NODE_DIR.mkdir(mode=0o700, exist_ok=True)
    credentials.save(layout.CREDENTIALS, asyncio.run(bootstrap.join(target, settings.name)))
    # Unlike a stop, a restart leaves the DNS sockets open.
    systemd.systemctl("try-restart", "--no-block", netproxy)


def start_node(settings: MachineSettings) -> None:
    """Start the node's programs, and wait until the Node is Ready."""
    report(f"starting the node {settings.name}")
    for unit in layout.NODE_UNITS:
        systemd.start(unit)
    cluster_calls.wait(as_node, partial(node_problem, settings.name))


async def node_problem(name: str, client: Client) -> str:
    """Return why a Node is not Ready, or ""."""
    for condition in (await client.get("nodes", name)).status.conditions:
        if condition.type == "Ready":
            return "" if condition.status == "True" else f"{name} is not Ready: {condition.message}"
    return f"{name} has not reported its status"


def enable_gateway(settings: MachineSettings, *, take_ports: bool) -> None:
    """Let a control node's machine run the gateway, and all gateways take ports 80 and 443."""

    async def patch(client: Client) -> None:
        label = {"metadata": {"labels": {GATEWAY_NODE_LABEL: "true"}}}
        await client.patch("nodes", settings.name, "", "merge", json.dumps(label).encode())
        if take_ports:
            ports = {HOST_PORTS_ANNOTATION: ",".join(map(str, GATEWAY_PORTS))}
            body = json.dumps({"metadata": {"annotations": ports}}).encode()
            await client.patch("namespaces", "kube-system", "", "merge", body)

    if settings.values["gateway"]:
        cluster_calls.call(as_admin(), patch)
