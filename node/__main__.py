"""Entry point of `holdfast node`: parse the flags and run the node agent until it is signalled.

An invalid flag value exits with code 1, and a command line that cannot be parsed with code 2.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from socket import gethostname
from types import SimpleNamespace
from typing import Any

import click
import uvloop

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.api.errors import ApiError
from holdfast.api.log_files.log_retention import ArchiveBudget
from holdfast.api.values import quantity
from holdfast.api.values.network_defaults import CLUSTER_DNS_IP
from holdfast.node import main
from holdfast.node.addresses import AddressChangedError
from holdfast.node.config import SHUTDOWN_GRACE_S, NodeConfig
from holdfast.node.eviction import thresholds
from holdfast.node.images.gc_policy import ImageGcPolicy
from holdfast.node.machine.backoff import CRASH_FIRST_S, CRASH_MAX_S
from holdfast.node.nodestatus import NodeTaint
from holdfast.node.uplink.session import ClonedMachineError
from holdfast.runtime import endpoints
from holdfast.runtime.hollow import HollowTimings
from holdfast.system.metrics import kubelet
from holdfast.system.network import host_ipv6, ip_families
from holdfast.system.process import heap
from holdfast.system.process.concurrency import run_until_signal
from holdfast.system.process.flags import PATH, SETTINGS, ProgramCommand

DIRECTORY = Path("/var/lib/holdfast/node")
CNI_HELP = (
    "Directory to write the CNI configuration to. Defaults to the one that the runtime reads."
    ' With "none", the pod network is not configured.'
)
HOLLOW_NAME = "hollow"
"""The default name prefix of hollow nodes, which are simulated as in kubemark."""
RESTART_DELAY_LIMIT_S = 300


@click.command("node", cls=ProgramCommand, context_settings=SETTINGS)
@click.option("--name", default="", help="Name of the node. Defaults to the host name.")
@click.option(
    "--dir", type=PATH, default=DIRECTORY, show_default=True, help="Data directory of the node."
)
@click.option(
    "--join", default="", metavar="TOKEN@HOST[:PORT]", help="Join this cluster before starting."
)
@click.option("--join-file", type=PATH, metavar="FILE", help="File that contains a join token.")
@click.option(
    "--server",
    default="",
    metavar="HOST[:PORT]",
    help="Control node to join through. Required with --join-file.",
)
@click.option(
    "--credentials",
    type=PATH,
    help="Directory of the node's certificate. Defaults to DIR/credentials.",
)
@click.option(
    "--hollow",
    default=0,
    metavar="N",
    help="Run N simulated nodes, named NAME-0 and so on, instead of a real one.",
)
@click.option(
    "--hollow-speed",
    default=1.0,
    show_default=True,
    metavar="X",
    help="How many times faster than real nodes the simulated nodes run.",
)
@click.option("--seed", type=int, help="Random seed for the simulated nodes.")
@click.option(
    *endpoints.FLAGS,
    "runtime_socket",
    type=endpoints.parse,
    metavar="SOCKET",
    help="Socket of the CRI runtime, as a path or unix://PATH. Defaults to the target of the link"
    f" DIR/{endpoints.LINK}, to DIR/{endpoints.PRIVATE_SOCKET} if that exists,"
    f" or to {endpoints.SYSTEM_SOCKET}.",
)
@click.option(
    "--node-ip",
    default="",
    help="IP address of the node, or one of each IP family with a comma. By default the IPv4 "
    "address is detected, and followed if it changes. Hollow nodes simulate addresses of these "
    "families.",
)
@click.option(
    "--node-external-ip",
    default="",
    metavar="auto|none|IP",
    help="Public address of the node, or one of each IP family with a comma. With auto, it is "
    "found on the machine, or in the metadata of AWS, Google Cloud or Azure. Defaults to auto, "
    "unless a release without this flag created the node.",
)
@click.option(
    "--label",
    multiple=True,
    metavar="KEY=VALUE",
    help="Label to register the node with. May be repeated.",
)
@click.option(
    "--taint",
    multiple=True,
    metavar="KEY[=VALUE]:EFFECT",
    help="Taint to register the node with. May be repeated.",
)
@click.option(
    "--capacity",
    multiple=True,
    metavar="RESOURCE=QUANTITY",
    help="Capacity to report for a resource. May be repeated.",
)
@click.option(
    "--reserved",
    multiple=True,
    metavar="RESOURCE=QUANTITY",
    help="Amount of a resource that pods cannot use. May be repeated."
    " The default for memory depends on the machine's roles.",
)
@click.option(
    "--max-pods", default=110, show_default=True, help="Number of pods that can run on this node."
)
@click.option(
    "--pod-max-pids",
    type=click.IntRange(0, 4194304),
    default=0,
    metavar="NUMBER",
    help="Number of processes and threads that a pod can have. The default, 0, means 8192,"
    " or half of the machine's limit if that is less.",
)
@click.option(
    "--no-usage-history",
    is_flag=True,
    help="Do not keep the last day's usage of the node and its pods.",
)
@click.option(
    "--kubelet-port",
    default=kubelet.PORT,
    show_default=True,
    metavar="PORT",
    help="HTTPS port for scraping the node's metrics. 0 disables it.",
)
@click.option(
    "--image-gc-high-threshold",
    default=ImageGcPolicy().high,
    show_default=True,
    metavar="PERCENT",
    help="Disk usage at which unused images are removed. 100 disables image garbage collection.",
)
@click.option(
    "--image-gc-low-threshold",
    default=ImageGcPolicy().low,
    show_default=True,
    metavar="PERCENT",
    help="Disk usage at which image garbage collection stops.",
)
@click.option(
    "--log-archive-size",
    default="1Gi",
    show_default=True,
    metavar="QUANTITY",
    help="Disk space for the compressed logs of deleted pods, old container runs and rotated"
    " files. 0 disables the archive.",
)
@click.option(
    "--log-archive-age",
    default="168h",
    show_default=True,
    metavar="DURATION",
    help="Time for which archived logs are kept. 0 disables the archive.",
)
@click.option(
    "--eviction-hard",
    default=thresholds.HARD,
    show_default=True,
    metavar="SIGNAL<AMOUNT,…",
    help="Thresholds that trigger pod eviction at once. An empty value disables them.",
)
@click.option(
    "--eviction-soft",
    default="",
    metavar="SIGNAL<AMOUNT,…",
    help="Thresholds that trigger graceful pod eviction if they are met for their grace period.",
)
@click.option(
    "--eviction-soft-grace-period",
    default="",
    metavar="SIGNAL=DURATION,…",
    help="How long a soft threshold must be met before pods are evicted.",
)
@click.option(
    "--eviction-max-pod-grace-period",
    default=0,
    metavar="SECONDS",
    help="Maximum termination grace period in a soft eviction. -1 uses the pod's own. By"
    " default, pods get 1 second.",
)
@click.option(
    "--eviction-minimum-reclaim",
    default="",
    metavar="SIGNAL=AMOUNT,…",
    help="Amount to reclaim beyond the threshold before eviction stops.",
)
@click.option(
    "--eviction-pressure-transition-period",
    default="",
    metavar="DURATION",
    help="How long to wait before clearing a pressure condition of the node. By default, the wait"
    " is 10s, and doubles up to 4m while the condition keeps returning.",
)
@click.option(
    "--pod-manifest-path",
    type=PATH,
    metavar="DIR",
    help="Directory of static pod manifests. These pods also run without a control node.",
)
@click.option(
    "--single-process-oom-kill",
    is_flag=True,
    help="When a process is OOM-killed, keep the other processes of its container running.",
)
@click.option(
    "--device-plugins",
    type=PATH,
    metavar="DIR",
    help="Additional directory in which device plugins can register, such as"
    " /var/lib/kubelet/device-plugins.",
)
@click.option(
    "--restart-delay",
    default=int(CRASH_FIRST_S),
    show_default=True,
    metavar="SECONDS",
    help="Initial back-off before a crashing container is restarted. It doubles with each restart.",
)
@click.option(
    "--restart-delay-max",
    default=int(CRASH_MAX_S),
    show_default=True,
    metavar="SECONDS",
    help="Maximum back-off before a crashing container is restarted, from 1 to"
    f" {RESTART_DELAY_LIMIT_S}.",
)
@click.option(
    "--shutdown-grace",
    type=int,
    default=SHUTDOWN_GRACE_S,
    show_default=True,
    metavar="SECONDS",
    help="Time in which pods are terminated when the machine shuts down. 0 disables graceful"
    " node shutdown.",
)
@click.option(
    "--cluster-dns",
    multiple=True,
    metavar="ADDRESS",
    help="DNS server for pods. May be repeated. Defaults to 10.96.0.10.",
)
@click.option(
    "--cluster-domain",
    default="cluster.local",
    show_default=True,
    help="DNS domain of the cluster.",
)
@click.option("--cni-dir", metavar="DIR|none", help=CNI_HELP)
@click.option(
    "--bridge",
    default="holdfast-pods",
    show_default=True,
    help="Name of the pod network's bridge, at most 15 characters.",
)
@click.option(
    "--cgroup-root", default="", help="Parent cgroup of all pods. Defaults to /holdfast/NAME."
)
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    show_default=True,
    help="Minimum level of log messages.",
)
@click.option("--cleanup", is_flag=True, help="Remove all pods and their network, then exit.")
def command(**flags: Any) -> None:
    """Run the node agent, which runs the pods that are bound to this machine."""
    options = SimpleNamespace(**flags)
    try:
        config = build_config(options)
        logs.configure("node", options.log_level)
        heap.use_one_arena()
        _run(config, cleanup=options.cleanup)
    except (ApiError, ValueError, OSError) as error:
        sys.stderr.write(f"error: {error}\n")
        raise click.exceptions.Exit(1) from None


def _run(config: NodeConfig, *, cleanup: bool) -> None:
    try:
        uvloop.run(main.cleanup(config) if cleanup else run_until_signal(main.run(config)))
    except* (AddressChangedError, ClonedMachineError):
        # Listeners, probes and every pod's status have the address. Pods survive a restart.
        # A clone stops its pods when it starts again.
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606


def _eviction_settings(options: SimpleNamespace) -> thresholds.EvictionSettings:
    """Return the node-pressure eviction settings from the --eviction-* flags."""
    settings = thresholds.EvictionSettings(
        thresholds.parse(
            options.eviction_hard,
            options.eviction_soft,
            options.eviction_soft_grace_period,
            options.eviction_minimum_reclaim,
        ),
        grace_s_max=options.eviction_max_pod_grace_period,
    )
    if not (period := options.eviction_pressure_transition_period):
        return settings
    period_s = thresholds.parse_duration_s(period, "--eviction-pressure-transition-period")
    return settings._replace(transition_s=period_s, first_transition_s=period_s)


def _log_retention(options: SimpleNamespace) -> ArchiveBudget:
    """Return the budget of the log archive from the --log-archive-* flags."""
    size, age = options.log_archive_size, options.log_archive_age
    try:
        size_bytes = quantity.to_int(size)
    except (ValueError, ApiError):
        size_bytes = -1
    if size_bytes < 0:
        raise ValueError(f'--log-archive-size: "{size}" is not a size such as 1Gi')
    age_s = 0.0 if age == "0" else thresholds.parse_duration_s(age, "--log-archive-age")
    return ArchiveBudget(size_bytes, age_s)


def _pairs(texts: Sequence[str], flag: str) -> dict[str, str]:
    pairs = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not key or not equals:
            raise ValueError(f'{flag} "{text}": write KEY=VALUE')
        pairs[key] = value
    return pairs


def _quantities(texts: Sequence[str], flag: str) -> dict[str, str]:
    pairs = _pairs(texts, flag)
    for resource, text in pairs.items():
        try:
            quantity.parse(text)
        except quantity.QuantityError as error:
            raise ValueError(f'{flag} "{resource}={text}": {error}') from None
    return pairs


def _node_ips(text: str, *, is_hollow: bool) -> str:
    """Return --node-ip in canonical form. Raises ValueError if this machine cannot use it."""
    addresses = ip_families.join(ip_families.parse_addresses("--node-ip", text)) if text else ""
    if ":" in addresses and not is_hollow and not host_ipv6.is_enabled():
        problem = f"{ip_families.IPV6_DISABLED}: {ip_families.HOW_TO_ENABLE_IPV6}"
        raise ValueError(f"--node-ip {text}: {problem}")
    return addresses


def _taint(text: str) -> NodeTaint:
    rest, colon, effect = text.rpartition(":")
    if not colon or effect not in ("NoSchedule", "PreferNoSchedule", "NoExecute"):
        raise ValueError(
            f'--taint "{text}": write KEY=VALUE:EFFECT'
            " with the effect NoSchedule, PreferNoSchedule or NoExecute"
        )
    key, _, value = rest.partition("=")
    return NodeTaint(key, value, effect)


def _join_target(options: SimpleNamespace) -> str:
    """Return the join target as TOKEN@HOST, or "" if there is none.

    A missing --join-file is not an error, because the node may have joined already.
    """
    if options.join_file is None:
        return str(options.join)
    if not options.server:
        raise ValueError("--join-file needs --server HOST[:PORT]")
    if not options.join_file.exists():
        return ""
    from holdfast.api.tls import tokens

    return f"{tokens.from_file(options.join_file.read_bytes())}@{options.server}"


def build_config(options: SimpleNamespace) -> NodeConfig:
    """Return the configuration that the flags specify. Raises ValueError for an invalid value."""
    if options.pod_manifest_path is not None and options.hollow:
        raise ValueError("--pod-manifest-path cannot be used with --hollow")
    if options.pod_manifest_path is not None and options.pod_manifest_path.is_file():
        raise ValueError(f"--pod-manifest-path {options.pod_manifest_path}: it must be a directory")
    if not 0 <= options.kubelet_port < 1 << 16:
        raise ValueError(f"--kubelet-port {options.kubelet_port}: it must be from 0 to 65535")
    if options.shutdown_grace < 0:
        raise ValueError(f"--shutdown-grace {options.shutdown_grace}: it must not be negative")
    if not 1 <= options.restart_delay_max <= RESTART_DELAY_LIMIT_S:
        limits = f"it must be from 1 to {RESTART_DELAY_LIMIT_S}"
        raise ValueError(f"--restart-delay-max {options.restart_delay_max}: {limits}")
    if not 1 <= options.restart_delay <= options.restart_delay_max:
        limits = f"it must be from 1 to {options.restart_delay_max} (--restart-delay-max)"
        raise ValueError(f"--restart-delay {options.restart_delay}: {limits}")
    if options.hollow < 0 or options.hollow_speed <= 0:
        raise ValueError("--hollow and --hollow-speed must be positive")
    socket = options.runtime_socket or endpoints.of_node(options.dir)
    default_name = HOLLOW_NAME if options.hollow else gethostname().lower()
    config = NodeConfig(
        name=options.name or default_name,
        directory=options.dir,
        credentials=options.credentials or options.dir / "credentials",
        join=_join_target(options),
        hollow=options.hollow,
        hollow_timings=HollowTimings().faster(options.hollow_speed),
        seed=options.seed,
        socket=socket,
        address=_node_ips(options.node_ip, is_hollow=options.hollow > 0),
        external_ips=ip_families.parse_external(
            "--node-external-ip", options.node_external_ip or "auto"
        ),
        has_external_flag=bool(options.node_external_ip),
        labels=_pairs(options.label, "--label"),
        taints=tuple(map(_taint, options.taint)),
        capacity=_quantities(options.capacity, "--capacity"),
        reserved=_quantities(options.reserved, "--reserved"),
        max_pods=options.max_pods,
        pod_max_pids=options.pod_max_pids,
        usage_history=not options.no_usage_history,
        kubelet_port=options.kubelet_port,
        cluster_dns=tuple(options.cluster_dns) or (CLUSTER_DNS_IP,),
        cluster_domain=options.cluster_domain,
        cni=Path(options.cni_dir) if options.cni_dir else None,
        network=options.cni_dir != "none",
        bridge=options.bridge,
        cgroup_root=options.cgroup_root,
        eviction=_eviction_settings(options),
        device_plugins=options.device_plugins,
        single_process_oom_kill=options.single_process_oom_kill,
        manifests=options.pod_manifest_path,
        shutdown_grace_s=options.shutdown_grace,
        restart_delay_s=options.restart_delay,
        restart_delay_max_s=options.restart_delay_max,
        image_gc=ImageGcPolicy(options.image_gc_high_threshold, options.image_gc_low_threshold),
        log_retention=_log_retention(options),
    )
    config.image_gc.check()
    return config


def run(arguments: list[str]) -> int:
    """Run the program and return its exit code."""
    return command.run(arguments)


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
