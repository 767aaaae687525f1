"""`holdfast up`: start a cluster on this machine, in the foreground or detached.

With --detach, the same command runs again in a new session. Its output is relayed through a pipe
until the nodes are Ready, so both modes print the same progress and errors.
"""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import api_workers
from holdfast.api.values.network_defaults import POD_CIDR, SERVICE_CIDR
from holdfast.cli import programs
from holdfast.cli.cluster import privileges
from holdfast.cli.cluster import settings as settings_module
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.system.metrics import kubelet


@click.command("up")
@settings_module.data_dir_flag
@click.option(
    "--runtime",
    type=click.Choice(["containerd", "hollow"]),
    help='Container runtime. "hollow" only simulates containers.',
)
@click.option(
    "--nodes",
    type=int,
    help="Number of worker nodes. If there are several, each gets a network namespace.",
)
@click.option("--control", type=int, help="Number of control nodes: 1, 3 or 5.")
@click.option("--store", help="Where to store the cluster's state: raft, or etcd://HOST:PORT,…")
@click.option(
    "--api-workers",
    metavar="auto|N",
    help="Processes of each control node that serve the REST API on further cores. With auto,"
    " there are none below 8 cores.  [default: auto]",
)
@click.option("--port", type=int, help="Port of the API. Nodes join through the next port.")
@click.option(
    "--pod-cidr", help=f"CIDR range of pods, or one of each IP family.  [default: {POD_CIDR}]"
)
@click.option(
    "--service-cidr",
    help=f"CIDR range of Services, or one of each IP family.  [default: {SERVICE_CIDR}]",
)
@click.option(
    "--node-cidr",
    help="An IPv4 /24 for the nodes, which then all get a network namespace. Clusters with"
    " different ranges and ports can run side by side, and reach each other.",
)
@click.option(
    "--proxy-mode",
    type=click.Choice(settings_module.PROXY_MODES),
    help='Packet filter for Services. "auto" keeps the mode of an existing cluster, and prefers'
    " nftables for a new one.  [default: auto]",
)
@click.option(
    "--pod-routing",
    type=click.Choice(settings_module.POD_ROUTINGS),
    help='Path of unencrypted pod traffic between nodes. "auto" measures it.  [default: auto]',
)
@click.option(
    "--encryption",
    type=click.Choice(["auto", "wireguard", "none"]),
    help="Encryption between nodes, as for `holdfast network encryption`. By default it is left as"
    " it is.",
)
@click.option(
    "--kubelet-port",
    type=click.IntRange(0, 65535),
    metavar="PORT",
    help=f"Port for scraping each node's metrics. 0 disables it.  [default: {kubelet.PORT}]",
)
@click.option(
    "--registries",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="YAML file that configures registry mirrors, plain HTTP and private CAs. It applies"
    " until you replace it.",
)
@click.option(
    "--detach", is_flag=True, help="Run in the background, and return when the nodes are Ready."
)
def command(
    data_dir: Path, pod_cidr: str | None, service_cidr: str | None, detach: bool, **given: Any
) -> None:
    """Start a cluster on this machine, with control nodes, worker nodes, Services and DNS.

    All state is kept in the data directory. Stop the cluster with `holdfast down`, Ctrl-C or
    SIGTERM, and resume it with `holdfast up`.
    """
    data_dir, registries = data_dir.absolute(), given.pop("registries", None)
    proxy_mode, kubelet_port = given.pop("proxy_mode", None), given.pop("kubelet_port", None)
    node_cidr, workers = given.pop("node_cidr", None), given.pop("api_workers", None)
    pod_routing, encryption = given.pop("pod_routing", None), given.pop("encryption", None)
    saved = settings_module.load(data_dir)
    wanted = settings_module.merge_flags(saved, data_dir, **given)
    wanted = settings_module.with_ranges(wanted, saved, pod_cidr, service_cidr)
    wanted = settings_module.with_node_cidr(wanted, saved, node_cidr)
    wanted = replace(wanted, proxy_mode=proxy_mode or wanted.proxy_mode)
    wanted = replace(wanted, pod_routing=pod_routing or wanted.pod_routing)
    if kubelet_port is not None:
        wanted = replace(wanted, kubelet_port=kubelet_port)
    if workers is not None:
        try:
            api_workers.parse(workers)
        except ValueError as error:
            raise ApiError(Reason.BAD_REQUEST, str(error)) from None
        wanted = replace(wanted, api_workers=workers)
    if not wanted.hollow:
        privileges.require()
    if registries is not None:
        _configure_registries(wanted, registries)
    if detach:
        _detach(wanted, encryption)
    else:
        from holdfast.cli.cluster import foreground

        foreground.run_cluster(wanted, encryption)


def _configure_registries(settings: LocalClusterSettings, file: Path) -> None:
    """Write containerd's registry configuration. A running cluster uses it from its next pull."""
    if settings.hollow:
        raise ApiError(Reason.BAD_REQUEST, "--registries needs --runtime containerd")
    arguments = ("registries", "--dir", str(settings.registries), "--", str(file))
    argv = programs.module_argv("holdfast.runtime.images", arguments)
    if code := subprocess.run(argv, check=False).returncode:  # It has printed the error.
        sys.exit(code)


def _detach(settings: LocalClusterSettings, encryption: str | None) -> None:
    """Start the supervisor in the background and relay its progress until the nodes are Ready."""
    settings.logs.mkdir(parents=True, exist_ok=True, mode=0o700)
    argv = [sys.executable, "-Pm", "holdfast.cli.main", "up"]
    for flag, value in asdict(settings).items():
        argv += [f"--{flag.replace('_', '-')}", str(value)]
    if encryption:
        argv += ["--encryption", encryption]
    ready_fd, notify_fd = os.pipe()  # The supervisor writes a byte when the cluster is ready.
    with (settings.logs / "supervisor.log").open("ab") as log:
        child = subprocess.Popen(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=log,
            start_new_session=True,
            pass_fds=(notify_fd,),
            # foreground.py reads the variable.
            env={**programs.program_environment(), "HOLDFAST_DETACHED": str(notify_fd)},
        )
    os.close(notify_fd)
    assert child.stdout is not None
    explained = False
    with child.stdout:
        for line in child.stdout:
            click.echo(line.decode(), nl=False)
            explained |= line.startswith(b"error: ")
    with os.fdopen(ready_fd, "rb") as pipe:
        if pipe.read(1):
            return
    if code := child.wait():
        if not explained:
            click.echo(f"error: the supervisor exited with code {code}: see {log.name}")
        sys.exit(code)
