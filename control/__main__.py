"""The `holdfast control` command: parse the flags and run a control node until it is signalled."""

from __future__ import annotations

import gc

if __name__ == "__main__":
    # At the default threshold, collections take a sixth of the time of the imports, and free almost
    # nothing. `GcScheduler` takes over when the components start.
    gc.set_threshold(100_000)

import asyncio
import os
import resource
import signal
import sys
from dataclasses import replace
from pathlib import Path
from socket import gethostname
from typing import Any

import click
import uvloop

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.api.errors import ApiError
from holdfast.api.local import api_workers
from holdfast.api.objects import unreachable
from holdfast.api.values.network_defaults import POD_CIDR, SERVICE_CIDR
from holdfast.control import flags
from holdfast.control import trace_settings as tracing_settings
from holdfast.control.config import (
    CHANGE_HISTORY_HOURS,
    CHANGE_HISTORY_MIB,
    DATABASE_QUOTA_MIB,
    PORT,
    RAFT_STORE,
    ControlConfig,
)
from holdfast.control.registry import AddressRanges
from holdfast.control.rpc.server import ListenError
from holdfast.control.store.engine import StoreError
from holdfast.control.store.etcd.target import EtcdUrlError, parse
from holdfast.control.workers import sizing
from holdfast.system.network import ip_families
from holdfast.system.process import heap

TOLERATION_S_MAX = 365 * 24 * 3600
DNS_OFFSET = 10
"""The offset of the cluster DNS address in the Service range."""


@click.command("control", context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    required=True,
    help="Directory for the database and the CA.",
)
@click.option(
    "--listen",
    multiple=True,
    default=("127.0.0.1",),
    show_default=True,
    help="IP address to listen on.",
)
@click.option(
    "--port",
    default=PORT,
    show_default=True,
    help="The gRPC port (mutual TLS). The next port is for joining.",
)
@click.option("--metrics-port", default=0, help="The port of /metrics on loopback. 0 disables it.")
@click.option(
    "--usage-history/--no-usage-history",
    default=True,
    show_default=True,
    help="Keep and serve the last day's usage.",
)
@click.option(
    "--state-metrics/--no-state-metrics",
    default=True,
    show_default=True,
    help="Serve the metrics of kube-state-metrics at /metrics/state of the REST API.",
)
@click.option(
    "--kubeconfig", type=click.Path(path_type=Path), help="Where to write the admin's kubeconfig."
)
@click.option(
    "--rest-port",
    type=click.IntRange(0, 65535),
    help="The port of the Kubernetes REST API. 0 disables it. Default: --port - 1, if free.",
)
@click.option(
    "--dashboard/--no-dashboard",
    default=True,
    show_default=True,
    help="Serve the web dashboard on the port of the REST API. Set it on every control node.",
)
@click.option(
    "--api-workers",
    "workers",
    default=api_workers.AUTO,
    show_default=True,
    envvar="HOLDFAST_API_WORKERS",
    show_envvar=True,
    metavar="auto|N",
    help="Processes that serve the REST API on further cores. With auto, there are none below "
    "8 cores.",
)
@click.option(
    "--peer-port", default=0, help="The port for other control nodes. Default: --port + 3."
)
@click.option(
    "--name",
    default="",
    help='This control node\'s name. Default: "control-1"; the host name when it joins.',
)
@click.option("--join", default="", metavar="TOKEN@HOST[:PORT]", help="The cluster to join.")
@click.option(
    "--join-file", type=click.Path(path_type=Path), help="A file that contains the join token."
)
@click.option(
    "--server",
    default="",
    metavar="HOST[:PORT]",
    help="The control node to contact, with --join-file.",
)
@click.option(
    "--store",
    default=RAFT_STORE,
    show_default=True,
    metavar="raft|etcd://HOST[:PORT],…",
    help="Where to store the cluster's state: in the built-in Raft store, or in etcd.",
)
@click.option(
    "--service-cidr",
    default=SERVICE_CIDR,
    show_default=True,
    help="Address range for Services, or one of each IP family with a comma. "
    "Use the same value on every control node.",
)
@click.option(
    "--pod-cidr",
    default=POD_CIDR,
    show_default=True,
    help="Address range for pods, or one of each IP family with a comma. "
    "Use the same value on every control node.",
)
@click.option(
    "--placement",
    type=click.Choice(["spread", "pack"]),
    default="spread",
    show_default=True,
    help="Spread pods over all nodes, or pack them onto few. Set it on every control node.",
)
@click.option(
    "--rebalance",
    "moves_per_minute",
    type=click.IntRange(0, 100),
    default=0,
    show_default=True,
    metavar="N",
    help="Move up to N pods a minute to emptier nodes. Set it on every control node.",
)
@click.option(
    "--node-monitor-grace-period",
    "node_grace_s",
    type=click.IntRange(2, 3600),
    default=unreachable.GRACE_PERIOD_S,
    show_default=True,
    metavar="SECONDS",
    help="How long a node may be silent before it is NotReady and its replicas get replacements.",
)
@click.option(
    "--default-unreachable-toleration-seconds",
    "unreachable_toleration_s",
    type=click.IntRange(1, TOLERATION_S_MAX),
    default=unreachable.TOLERATION_S,
    show_default=True,
    metavar="SECONDS",
    help="How long a pod without its own toleration stays on an unreachable node.",
)
@click.option(
    "--default-not-ready-toleration-seconds",
    "not_ready_toleration_s",
    type=click.IntRange(1, TOLERATION_S_MAX),
    default=unreachable.TOLERATION_S,
    show_default=True,
    metavar="SECONDS",
    help="How long a pod without its own toleration stays on a node that reports NotReady.",
)
@click.option(
    "--change-history-hours",
    type=click.IntRange(0, 24 * 90),
    default=CHANGE_HISTORY_HOURS,
    show_default=True,
    metavar="HOURS",
    help="How long `holdfast history` keeps changes. 0 disables it. Set it on every control node.",
)
@click.option(
    "--change-history-mib",
    type=click.IntRange(1, 64),
    default=CHANGE_HISTORY_MIB,
    show_default=True,
    metavar="MIB",
    help="The size limit of the compressed change history. Set it on every control node.",
)
@click.option(
    "--database-quota-mib",
    type=click.IntRange(64, 1 << 20),
    default=DATABASE_QUOTA_MIB,
    show_default=True,
    metavar="MIB",
    help="The size of the built-in store past which users cannot add objects. Set it on every"
    " control node.",
)
@flags.add_flags
@tracing_settings.add_flags
@click.option(
    "--log-level", default="info", show_default=True, help="One of debug, info, warning and error."
)
def command(log_level: str, workers: str, **given: Any) -> None:
    """Run a control node: store, API, controllers and scheduler."""
    try:
        logs.configure("control", log_level)
        _raise_open_file_limit()
        heap.use_one_arena()
        # numpy's BLAS would start a thread for each core, and the scheduler never calls it.
        os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
        count = api_workers.parse(workers)
        count = sizing.automatic_count() if count is None else count
        uvloop.run(_until_signalled(_config(api_workers=count, log_level=log_level, **given)))
    except (ApiError, ListenError, StoreError, ValueError) as error:
        click.echo(f"error: {error}", err=True)
        sys.exit(1)


def _raise_open_file_limit() -> None:
    """Raise the limit of open files to its maximum.

    Connections are files, and one faulty client can quickly use up the usual limit of 1,024.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))


def _config(
    *,
    service_cidr: str,
    pod_cidr: str,
    join: str,
    join_file: Path | None,
    server: str,
    store: str,
    placement: str,
    **others: Any,
) -> ControlConfig:
    """Build the configuration from the flags. Raises a ValueError that names the problem."""
    ranges = _ranges(service_cidr, pod_cidr)
    if join_file is not None:
        if join or not server:
            raise ValueError("--join-file needs --server HOST[:PORT], and no --join")
        # A missing file is not an error, because the control node may have joined already.
        from holdfast.api.tls import tokens

        join = f"{tokens.from_file(join_file.read_bytes())}@{server}" if join_file.exists() else ""
    if store == RAFT_STORE:
        store = ""
    else:
        try:
            parse(store)
        except EtcdUrlError as error:
            raise ValueError(f"--store: {error}") from None
    packs = placement == "pack"
    if packs and others["moves_per_minute"]:
        raise ValueError("--rebalance fills nodes evenly, --placement pack does not: use one")
    config_fields = flags.pop_config_fields(others)
    config_fields["collector"] = tracing_settings.pop_collector(others, os.environ)
    config = ControlConfig(
        ranges=ranges, join=join, store=store, packs=packs, **config_fields, **others
    )
    primary = ranges.families[0]
    if primary == ip_families.IPV6 and primary not in map(ip_families.family_of, config.listen):
        raise ValueError(
            "--service-cidr begins with IPv6, so pods reach the API over IPv6: "
            "add a --listen with an IPv6 address of this machine"
        )
    if join and not config.name:
        config = replace(config, name=gethostname().lower())
    return config


def _ranges(service_cidr: str, pod_cidr: str) -> AddressRanges:
    services = ip_families.parse_ranges("--service-cidr", service_cidr)
    pods = ip_families.parse_ranges("--pod-cidr", pod_cidr)
    return AddressRanges(
        services=services[0],
        pods=pods[0],
        dns_ip=str(services[0].network_address + DNS_OFFSET),
        secondary_services=services[1] if services[1:] else None,
        secondary_pods=pods[1] if pods[1:] else None,
    )


async def _until_signalled(config: ControlConfig) -> None:
    """Run the control node until SIGTERM or SIGINT, then shut it down gracefully."""
    from holdfast.control.main import run

    running = asyncio.ensure_future(run(config))
    loop = asyncio.get_running_loop()

    def shut_down() -> None:
        """Cancel only once, because a second cancellation would interrupt the shutdown."""
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, lambda: None)
        running.cancel()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, shut_down)
    try:
        await running
    except asyncio.CancelledError:
        return


if __name__ == "__main__":
    command(prog_name="holdfast control")
