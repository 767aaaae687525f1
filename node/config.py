"""The configuration of a node agent process, built from the command-line flags."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from holdfast.api.log_files.log_retention import ArchiveBudget
from holdfast.api.values.network_defaults import CLUSTER_DNS_IP
from holdfast.node.eviction import thresholds
from holdfast.node.images.gc_policy import ImageGcPolicy
from holdfast.node.machine.backoff import CRASH_FIRST_S, CRASH_MAX_S
from holdfast.node.nodestatus import NodeTaint
from holdfast.runtime import endpoints
from holdfast.runtime.hollow import HollowTimings
from holdfast.system.metrics import kubelet

SHUTDOWN_GRACE_S = 30


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """The settings of one real node, or of a fleet of hollow (simulated) nodes."""

    name: str
    directory: Path
    """The data directory, which holds the pods' files and logs."""
    credentials: Path
    """The credentials directory, shared with netproxy. Hollow nodes have one subdirectory each."""
    join: str = ""
    """TOKEN@HOST[:PORT] to join with, or "" if the credentials already exist."""
    hollow: int = 0
    """The number of hollow nodes, named NAME-0 and so on. 0 runs one real node."""
    hollow_timings: HollowTimings = field(default_factory=HollowTimings)
    """How long the simulated runtime operations of hollow nodes take."""
    seed: int | None = None
    """The random seed for hollow nodes."""
    socket: Path = endpoints.SYSTEM_SOCKET
    """The socket of the container runtime."""
    address: str = ""
    """The node's IP address, or an IPv4 and an IPv6 address separated by a comma.

    If it is empty, the address is detected.
    """
    labels: Mapping[str, str] = field(default_factory=dict)
    taints: tuple[NodeTaint, ...] = ()
    capacity: Mapping[str, str] = field(default_factory=dict)
    """Overrides for the detected capacity."""
    reserved: Mapping[str, str] = field(default_factory=dict)
    """The part of the capacity that is not allocatable to pods."""
    max_pods: int = 110
    cluster_dns: tuple[str, ...] = (CLUSTER_DNS_IP,)
    cluster_domain: str = "cluster.local"
    cni: Path | None = None
    """Where to write the CNI configuration. None means the runtime's CNI directory."""
    bridge: str = "holdfast-pods"
    cgroup_root: str = ""
    network: bool = True
    """Whether the agent configures the pod network."""
    image_gc: ImageGcPolicy = field(default_factory=ImageGcPolicy)
    manifests: Path | None = None
    """The directory of static pod manifests."""
    shutdown_grace_s: int = SHUTDOWN_GRACE_S
    """The time for all pods together to stop when the host shuts down.

    0 disables graceful node shutdown.
    """
    restart_delay_max_s: float = CRASH_MAX_S
    """The longest CrashLoopBackOff delay."""
    eviction: thresholds.EvictionSettings = field(default_factory=thresholds.default_settings)
    device_plugins: Path | None = None
    """An additional directory in which device plugins can register."""
    single_process_oom_kill: bool = False
    """Whether an OOM kill hits only one process instead of the whole container."""
    restart_delay_s: float = CRASH_FIRST_S
    """The first CrashLoopBackOff delay."""
    usage_history: bool = True
    """Whether to keep the last day's resource usage."""
    kubelet_port: int = kubelet.PORT
    """The port on which a real node's metrics can be scraped. 0 disables it."""
    log_retention: ArchiveBudget = field(default_factory=ArchiveBudget)
    """The budget for the logs of deleted pods, old container runs and rotated files."""
    external_ips: tuple[str, ...] | None = None
    """The node's ExternalIPs, or None to detect its public address."""
    has_external_flag: bool = False
    """Whether `external_ips` was given. Otherwise only a new data directory allows detection."""
    pod_max_pids: int = 0
    """The most processes and threads of a pod, or 0 for the default."""
