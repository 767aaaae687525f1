"""Internal commands that run, inspect and clean up a node's containerd.

Run them with `python -m holdfast.runtime`.

`holdfast up` runs the subcommand `containerd`, `holdfast down` runs `remove-pods` and
`remove-host-ports`, and `holdfast check` runs `show`. `holdfast init` runs `wait` and
`hosts-directory` when it adopts a cluster of `up`.
"""

from __future__ import annotations

import asyncio
import ctypes
import json
import os
import sys
from dataclasses import replace
from pathlib import Path
from socket import sethostname

import click

from holdfast.runtime import containerd, hostports, shims
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.runtime.leftovers import containers
from holdfast.runtime.runtime_config import missing_cni_plugins
from holdfast.system.network import host_ipv6
from holdfast.system.process import subprocesses

READY_TIMEOUT_S = 120.0
"""An emulated machine needs most of a minute to start containerd."""
CLONE_NEWUTS = 0x04000000


@click.group()
def command() -> None:
    """Manage the container runtime of a node on this machine."""


@command.command("containerd")
@click.option("--dir", "directory", type=click.Path(path_type=Path), required=True)
@click.option(
    "--registries", type=click.Path(path_type=Path), help="A directory of hosts.toml files."
)
@click.option("--hostname", default="", help="The hostname that host-network pods see.")
def run_containerd(directory: Path, registries: Path | None = None, hostname: str = "") -> None:
    """Write a containerd configuration under DIR and execute containerd."""
    layout = replace(containerd.default_layout(directory), registries=registries)
    for path in (layout.root, layout.state, layout.cni_conf_dir):
        path.mkdir(parents=True, exist_ok=True, mode=0o700)
    config = directory / "config.toml"
    config.write_text(containerd.render_config(layout, containerd.detect_features(layout.root)))
    argv = containerd.command(config)
    os.umask(0o022)  # All users in a container must be able to read containerd's resolv.conf.
    os.environ.setdefault("GOGC", "40")  # Its shims collect garbage this early too. It saves 3 MB.
    if hostname:
        _set_private_hostname(hostname)
    os.execvp(argv[0], argv)  # noqa: S606


def _set_private_hostname(hostname: str) -> None:
    """Move to a new UTS namespace with this hostname. The machine keeps its own."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWUTS) != 0:
        reason = os.strerror(ctypes.get_errno())
        raise click.ClickException(f"cannot create a UTS namespace for --hostname: {reason}")
    sethostname(hostname)


@command.command("wait")
@click.option("--socket", type=click.Path(path_type=Path), required=True)
def wait(socket: Path) -> None:
    """Wait until containerd is ready."""
    try:
        asyncio.run(containerd.wait_ready(socket, READY_TIMEOUT_S))
    except TimeoutError as error:
        raise click.ClickException(str(error)) from None


@command.command("hosts-directory")
def hosts_directory() -> None:
    """Give the system's containerd a directory of hosts.toml files if needed, and print it."""
    from holdfast.runtime.images import registries

    try:
        click.echo(registries.enable_hosts_directory(Path("/etc/containerd/config.toml"))[0])
    except (ValueError, OSError) as error:
        raise click.ClickException(str(error)) from None


@command.command("show")
@click.option("--socket", type=click.Path(path_type=Path), required=True)
def show(socket: Path) -> None:
    """Print the runtime's version and status as JSON. Exit with code 1 if it does not respond."""
    try:
        click.echo(json.dumps(asyncio.run(_runtime_status(socket))))
    except ContainerRuntimeError as error:
        click.echo(str(error), err=True)
        sys.exit(1)


async def _runtime_status(socket: Path) -> dict[str, object]:
    runtime = CriRuntime(socket)
    try:
        setup, version = await runtime.setup(), await runtime.version()
        return {
            "name": version.name,
            "version": version.version,
            "troubles": [
                str(condition) for condition in await runtime.conditions() if not condition.ok
            ],
            "cni_conf_dir": str(setup.cni_conf_dir),
            "missing_cni_plugins": missing_cni_plugins(setup, Path.exists),
        }
    finally:
        await runtime.close()


@command.command("remove-pods")
@click.option("--socket", type=click.Path(path_type=Path), required=True)
@click.option(
    "--grace-period",
    type=click.IntRange(0),
    help="Maximum number of seconds given to each pod to terminate.",
)
def remove_pods(socket: Path, grace_period: int | None) -> None:
    """Stop and remove every sandbox. Exit with code 1 if one cannot be removed."""
    try:
        asyncio.run(_remove_pods(socket, grace_period))
    except (ContainerRuntimeError, TimeoutError) as error:
        click.echo(str(error), err=True)
        sys.exit(1)


async def _remove_pods(socket: Path, grace_s: int | None) -> None:
    await containerd.wait_ready(socket, READY_TIMEOUT_S)
    runtime = CriRuntime(socket)
    try:
        await containers.stop_all(runtime, await runtime.list_containers(), grace_s)
        await containers.remove_sandboxes(runtime)
        # No sandbox runs, so stop all shims, including those that this containerd does not know.
        for shim in await asyncio.to_thread(shims.list_shims, socket):
            shims.kill(shim)
    finally:
        await runtime.close()


@command.command("remove-host-ports")
def remove_host_ports() -> None:
    """Remove the host port rules after all pods have stopped.

    Exit with code 1 if iptables fails.
    """
    for tool in host_ipv6.iptables_commands():
        if removal_rules := hostports.removal_script(_iptables(f"{tool}-save", "-t", "nat")):
            _iptables(f"{tool}-restore", "--noflush", "-w", "5", stdin=removal_rules)


def _iptables(*argv: str, stdin: str = "") -> str:
    try:
        result = subprocesses.run(argv, stdin=stdin)
    except FileNotFoundError:
        click.echo(f"{argv[0]} was not found: install the iptables package", err=True)
        sys.exit(1)
    if result.returncode:
        click.echo(f"{argv[0]} failed: {result.stderr.strip()}", err=True)
        sys.exit(1)
    return result.stdout


if __name__ == "__main__":
    command()
