"""`python -m holdfast.node`: flags to a NodeConfig, then `main.run` on uvloop until SIGTERM."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import ctypes
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from socket import gethostname

import uvloop

from holdfast.api import logs, quantity
from holdfast.api.errors import ApiError
from holdfast.node import main
from holdfast.node.agent.images.disuse import Policy
from holdfast.node.config import SHUTDOWN_GRACE_S, NodeConfig
from holdfast.node.machine.backoff import CRASH_FIRST_S, CRASH_MAX_S
from holdfast.node.pressure import thresholds
from holdfast.node.uplink.node_object import Taint
from holdfast.runtime.hollow import Timings

DIRECTORY = Path("/var/lib/holdfast/node")
SOCKET = Path("/run/containerd/containerd.sock")
CNI_HELP = "write the pods' network here (default: where containerd looks); none: leave it alone"
HOLLOW_NAME = "hollow"
RESTART_DELAY_MOST_S = 300
ARENAS = -8
"""glibc's M_ARENA_MAX."""


def _keep_one_heap() -> None:
    """Threads share one heap: their own keep what a burst of pods took (1.1 MB after thirty)."""
    with contextlib.suppress(AttributeError):  # not glibc
        ctypes.CDLL(None).mallopt(ARENAS, 1)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="holdfast node", description="Run a node agent.")
    add = parser.add_argument
    add("--name", default="", help="the node's name (default: the machine's)")
    add(
        "--dir",
        type=Path,
        default=DIRECTORY,
        help=f"the node's data directory (default: {DIRECTORY})",
    )
    add("--join", default="", metavar="TOKEN@HOST[:PORT]", help="join this cluster first")
    add("--join-file", type=Path, metavar="FILE", help="a file with the token to join with")
    add(
        "--server",
        default="",
        metavar="HOST[:PORT]",
        help="the control node to join at, with --join-file",
    )
    add("--credentials", type=Path, help="the node's certificate (default: DIR/credentials)")
    add("--hollow", type=int, default=0, metavar="N", help="N simulated nodes, NAME-0 …")
    add(
        "--hollow-speed",
        type=float,
        default=1.0,
        metavar="X",
        help="how many times faster than real ones",
    )
    add("--seed", type=int, help="random seed of the simulated nodes")
    add(
        "--containerd",
        type=Path,
        help=f"the socket of containerd (default: one below DIR, or {SOCKET})",
    )
    add("--node-ip", default="", help="the node's address (default: detected)")
    add("--label", action="append", default=[], metavar="KEY=VALUE")
    add("--taint", action="append", default=[], metavar="KEY[=VALUE]:EFFECT")
    add("--capacity", action="append", default=[], metavar="RESOURCE=QUANTITY")
    add(
        "--reserved",
        action="append",
        default=[],
        metavar="RESOURCE=QUANTITY",
        help="keep so much of it from pods (default: memory=256Mi)",
    )
    add("--max-pods", type=int, default=110)
    add(
        "--image-gc-high-threshold",
        type=int,
        default=Policy().high,
        metavar="PERCENT",
        help="remove unused images from so full a disk on; 100: never (default: %(default)s)",
    )
    add(
        "--image-gc-low-threshold",
        type=int,
        default=Policy().low,
        metavar="PERCENT",
        help="until it is no fuller than that (default: %(default)s)",
    )
    _add_pressure(parser.add_argument)
    _add_containers(parser.add_argument)
    add("--cluster-dns", action="append", default=[], metavar="ADDRESS")
    add("--cluster-domain", default="cluster.local")
    add("--cni-dir", metavar="DIR|none", help=CNI_HELP)
    add("--bridge", default="holdfast-pods", help="the pods' bridge (at most 15 characters)")
    add("--cgroup-root", default="", help="the cgroup of all pods (default: /holdfast/NAME)")
    add("--log-level", default="info", choices=["debug", "info", "warning", "error"])
    add("--cleanup", action="store_true", help="remove pods and their network, then end")
    return parser


def _add_containers(add: Callable[..., object]) -> None:
    """Which pods the machine has of its own, and what all containers get of it."""
    add(
        "--pod-manifest-path",
        type=Path,
        metavar="DIR",
        help="run the pods of the files in this folder, with a control node or without",
    )
    add(
        "--single-process-oom-kill",
        action="store_true",
        help="where a process is killed for its memory, let the others of its container go on",
    )
    add(
        "--device-plugins",
        type=Path,
        metavar="DIR",
        help="serve device plugins there, too, such as in /var/lib/kubelet/device-plugins",
    )
    add(
        "--restart-delay",
        type=int,
        default=int(CRASH_FIRST_S),
        metavar="SECONDS",
        help="first wait before a container that keeps ending starts again; each further one is"
        " twice as long (default: %(default)s)",
    )
    add(
        "--restart-delay-max",
        type=int,
        default=int(CRASH_MAX_S),
        metavar="SECONDS",
        help=f"longest wait before a container that keeps ending starts again,"
        f" 1 to {RESTART_DELAY_MOST_S} (default: %(default)s)",
    )
    add(
        "--shutdown-grace",
        type=int,
        default=SHUTDOWN_GRACE_S,
        metavar="SECONDS",
        help="end pods in order within this time when the machine goes down; 0: leave them to it"
        " (default: %(default)s)",
    )


def _add_pressure(add: Callable[..., object]) -> None:
    """When pods are evicted; names and values are the kubelet's."""
    add(
        "--eviction-hard",
        default=thresholds.HARD,
        metavar="SIGNAL<AMOUNT,…",
        help="evict pods when less is left; empty: never (default: %(default)s)",
    )
    add(
        "--eviction-soft",
        default="",
        metavar="SIGNAL<AMOUNT,…",
        help="the same when it lasts, and gently",
    )
    add(
        "--eviction-soft-grace-period",
        default="",
        metavar="SIGNAL=DURATION,…",
        help="how long it may last",
    )
    add(
        "--eviction-max-pod-grace-period",
        type=int,
        default=0,
        metavar="SECONDS",
        help="what pods are given to end in then; -1: their own grace (default: 1 second)",
    )
    add(
        "--eviction-minimum-reclaim",
        default="",
        metavar="SIGNAL=AMOUNT,…",
        help="go on until so much more is left",
    )
    add(
        "--eviction-pressure-transition-period",
        default="4m",
        metavar="DURATION",
        help="go on saying for so long that the node lacks something (default: %(default)s)",
    )


def _pressure(given: argparse.Namespace) -> thresholds.Settings:
    hold = "--eviction-pressure-transition-period"
    return thresholds.Settings(
        thresholds.parse(
            given.eviction_hard,
            given.eviction_soft,
            given.eviction_soft_grace_period,
            given.eviction_minimum_reclaim,
        ),
        thresholds.seconds(given.eviction_pressure_transition_period, hold),
        given.eviction_max_pod_grace_period,
    )


def _pairs(texts: list[str], flag: str) -> dict[str, str]:
    found = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not key or not equals:
            raise ValueError(f'{flag} "{text}": write KEY=VALUE')
        found[key] = value
    return found


def _quantities(texts: list[str], flag: str) -> dict[str, str]:
    found = _pairs(texts, flag)
    for resource, text in found.items():
        try:
            quantity.parse(text)
        except quantity.QuantityError as error:
            raise ValueError(f'{flag} "{resource}={text}": {error}') from None
    return found


def _join_of(path: Path | None) -> str:
    """The target in --join-file. A file that is gone says nothing: the node may have joined."""
    return path.read_text().strip() if path is not None and path.exists() else ""


def _taint(text: str) -> Taint:
    rest, colon, effect = text.rpartition(":")
    if not colon or effect not in ("NoSchedule", "PreferNoSchedule", "NoExecute"):
        raise ValueError(
            f'--taint "{text}": write KEY=VALUE:EFFECT'
            " with the effect NoSchedule, PreferNoSchedule or NoExecute"
        )
    key, _, value = rest.partition("=")
    return Taint(key, value, effect)


def _join(given: argparse.Namespace) -> str:
    """TOKEN@HOST, "" when there is nothing to join with."""
    if given.join_file is None:
        return str(given.join)
    if not given.server:
        raise ValueError("--join-file needs --server HOST[:PORT]")
    if not given.join_file.exists():
        return ""
    return f"{given.join_file.read_text().strip()}@{given.server}"


def configuration(arguments: list[str]) -> tuple[NodeConfig, str]:
    """The configuration the flags ask for, and the log level.

    Raises ValueError; flags that do not exist end the process.
    """
    given = _parser().parse_args(arguments)
    if given.pod_manifest_path is not None and given.hollow:
        raise ValueError("--pod-manifest-path is of a real node, not of --hollow ones")
    if given.pod_manifest_path is not None and given.pod_manifest_path.is_file():
        raise ValueError(f"--pod-manifest-path {given.pod_manifest_path}: it must be a folder")
    if given.shutdown_grace < 0:
        raise ValueError(f"--shutdown-grace {given.shutdown_grace}: it must not be negative")
    if not 1 <= given.restart_delay_max <= RESTART_DELAY_MOST_S:
        limits = f"it must be from 1 to {RESTART_DELAY_MOST_S}"
        raise ValueError(f"--restart-delay-max {given.restart_delay_max}: {limits}")
    if not 1 <= given.restart_delay <= given.restart_delay_max:
        limits = f"it must be from 1 to {given.restart_delay_max}, which --restart-delay-max says"
        raise ValueError(f"--restart-delay {given.restart_delay}: {limits}")
    if given.hollow < 0 or given.hollow_speed <= 0:
        raise ValueError("--hollow and --hollow-speed must be positive")
    own = given.dir / "containerd" / "containerd.sock"
    socket = given.containerd or (own if own.exists() else SOCKET)
    usual = HOLLOW_NAME if given.hollow else gethostname().lower()
    config = NodeConfig(
        name=given.name or usual,
        directory=given.dir,
        credentials=given.credentials or given.dir / "credentials",
        join=_join(given),
        hollow=given.hollow,
        hollow_timings=Timings().faster(given.hollow_speed),
        seed=given.seed,
        socket=socket,
        address=given.node_ip,
        labels=_pairs(given.label, "--label"),
        taints=tuple(map(_taint, given.taint)),
        capacity=_quantities(given.capacity, "--capacity"),
        reserved=_quantities(given.reserved, "--reserved"),
        max_pods=given.max_pods,
        cluster_dns=tuple(given.cluster_dns) or ("10.96.0.10",),
        cluster_domain=given.cluster_domain,
        cni=Path(given.cni_dir) if given.cni_dir else None,
        network=given.cni_dir != "none",
        bridge=given.bridge,
        cgroup_root=given.cgroup_root,
        pressure=_pressure(given),
        device_plugins=given.device_plugins,
        lone_kills=given.single_process_oom_kill,
        manifests=given.pod_manifest_path,
        shutdown_grace_s=given.shutdown_grace,
        restart_delay_s=given.restart_delay,
        restart_delay_max_s=given.restart_delay_max,
        disuse=Policy(given.image_gc_high_threshold, given.image_gc_low_threshold),
    )
    config.disuse.check()
    return config, given.log_level


async def _until_told(config: NodeConfig) -> None:
    task = asyncio.ensure_future(main.run(config))
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, task.cancel)
    try:
        await task
    except asyncio.CancelledError:
        return


def run(arguments: list[str]) -> int:
    """Run the program; returns its exit code."""
    try:
        config, level = configuration(arguments)
        logs.configure("node", level)
        cleans = _parser().parse_args(arguments).cleanup
        _keep_one_heap()
        uvloop.run(main.cleanup(config) if cleans else _until_told(config))
    except (ApiError, ValueError, OSError) as error:
        sys.stderr.write(f"error: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
