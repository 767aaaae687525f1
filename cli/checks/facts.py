"""The facts that `holdfast check` collects about a machine and its cluster, and then evaluates.

Times are in Unix seconds and sizes in bytes. A fact that could not be collected is replaced by an
`UnknownFact` that gives the reason.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from holdfast.runtime import traits

# --- this machine ---------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class PythonFact:
    """The Python interpreter that runs this command."""

    version: str
    required: str
    """The version that the package requires, such as ">=3.11"."""
    missing: tuple[str, ...] = ()
    """Required packages that are not installed."""


@dataclass(frozen=True, slots=True)
class MemoryFact:
    """The machine's memory and swap."""

    total: int
    free: int
    """The memory that is still available to programs."""
    swap_bytes: int = 0
    """The swap space. Collected only on worker nodes."""
    kernel_release: str = ""
    cgroup_version: int = 2


@dataclass(frozen=True, slots=True)
class KernelFact:
    """The kernel's version, modules and settings."""

    release: str
    missing_modules: tuple[str, ...] = ()
    """Required modules that are neither loaded nor loadable."""
    panic_on_oom: int = 0
    """The value of vm.panic_on_oom."""
    conntrack_count: int = 0
    """The number of conntrack entries."""
    conntrack_max: int = 0
    lacks_vxlan: bool = False
    """Whether the module for tunnels between nodes is neither loaded nor loadable."""


@dataclass(frozen=True, slots=True)
class CgroupsFact:
    """The cgroup hierarchy."""

    version: int
    """1 or 2."""
    controllers: frozenset[str]


@dataclass(frozen=True, slots=True)
class ClockFact:
    """The state of the system clock."""

    synchronized: bool
    """Whether the kernel reports synchronization with a time server."""
    single_machine: bool
    """Whether the whole cluster runs on this machine, and so shares one clock."""


@dataclass(frozen=True, slots=True)
class DiskFact:
    """The file system that holds a directory."""

    directory: str
    total: int
    free: int
    inodes_free: float = 1.0
    """The fraction of inodes that are free."""


@dataclass(frozen=True, slots=True)
class DisksFact:
    """The file systems that the cluster uses, each listed once."""

    disks: tuple[DiskFact, ...]


@dataclass(frozen=True, slots=True)
class SyncLatencyFact:
    """The median time of a small synced write to a control node's disk."""

    directory: str
    median_s: float


@dataclass(frozen=True, slots=True)
class ToolsFact:
    """The external programs that the node agent and netproxy run."""

    versions: Mapping[str, str]
    """Versions by program name, for the programs that report one."""
    missing_packages: tuple[str, ...] = ()
    """The Debian packages of the programs that are missing."""
    preflight: bool = False  # Whether this is a preflight check, before installation.
    missing_optional: tuple[str, ...] = ()
    """The names of the missing programs that only some features need."""
    has_gateway: bool = False
    """Whether a gateway is in use on this machine."""
    stale_haproxy: str = ""
    """A sentence if a gateway would use an included HAProxy that may lack security updates."""


@dataclass(frozen=True, slots=True)
class PreflightFact:
    """The results of the preflight search for conflicts with a new installation."""

    conflicts: tuple[tuple[str, str], ...] = ()
    """Pairs of a conflict and its fix."""
    member: bool = False
    """Whether the machine already has the requested role, so that nothing can conflict."""
    root: bool = True
    """Whether the check ran as root and could see everything."""


# --- the cluster's programs on this machine ---


@dataclass(frozen=True, slots=True)
class ProgramFact:
    """A program that should be running on this machine."""

    name: str
    """The process name, such as "control", "node-1" or "netproxy-node-1"."""
    runs: bool
    """Whether it is running."""


@dataclass(frozen=True, slots=True)
class ProgramsFact:
    """The programs that should be running on this machine."""

    programs: tuple[ProgramFact, ...]
    up_data_dir: str = ""
    """The data directory if `holdfast up` supervises the programs, otherwise ""."""
    is_installed: bool = False
    """Whether `holdfast repair` looks after them."""


@dataclass(frozen=True, slots=True)
class RuntimeFact:
    """The state of one runtime."""

    socket: str
    version: str = ""
    error: str = ""
    """Why the runtime does not respond, or "" if it does."""
    problems: tuple[str, ...] = ()
    """Runtime conditions that keep the runtime from starting pods."""
    networks: tuple[str, ...] = ()
    """The CNI configuration files, in the order in which the runtime considers them."""
    agent: bool = True
    """Whether a node agent is installed, which writes the CNI configuration."""
    missing_cni_plugins: str = ""
    """A message naming the CNI plugins that the runtime cannot find, or "" if it has them all."""
    name: str = traits.DEFAULT.name


@dataclass(frozen=True, slots=True)
class RuntimesFact:
    """One runtime per node. A machine has several with `holdfast up --nodes`."""

    runtimes: tuple[RuntimeFact, ...]


@dataclass(frozen=True, slots=True)
class KernelRulesFact:
    """The packet rules that each netproxy finds missing from the kernel, by process name."""

    missing: Mapping[str, tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class FileFact:
    """The actual and the permitted mode and owner of a file."""

    path: str
    mode: int
    allowed: int
    """The permission bits that the file may have."""
    owner: int = 0
    owners: tuple[int, ...] = (0,)
    """The user IDs that may own the file."""


@dataclass(frozen=True, slots=True)
class FilesFact:
    """The files that hold secrets or that root executes."""

    files: tuple[FileFact, ...]
    damaged_kubeconfig: tuple[str, str] | None = None
    """The path of the administrator's kubeconfig on this machine, and why it is unusable."""
    repairable: tuple[str, ...] = ()
    """The directories in which `holdfast repair` corrects owners and modes."""


class CertificateSubject(StrEnum):
    """The subject of a certificate, which determines how it is renewed."""

    CA = "authority"
    NODE = "node"
    ADMIN = "administrator"


@dataclass(frozen=True, slots=True)
class CertificateFact:
    """A certificate and its validity period."""

    subject: CertificateSubject
    path: str
    """The path of the certificate's file."""
    not_before: float
    not_after: float


@dataclass(frozen=True, slots=True)
class CertificatesFact:
    """The certificates on this machine."""

    now: float
    certificates: tuple[CertificateFact, ...]
    damaged: tuple[str, ...] = ()
    """An error message for each file that holds no valid certificate."""


@dataclass(frozen=True, slots=True)
class EtcdFact:
    """The etcd cluster in which this machine's control node stores its state."""

    hosts: tuple[str, ...]
    """Host names or addresses, with or without a port."""
    encrypted: bool
    """Whether the connection uses TLS."""


# --- the cluster ----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class MemberFact:
    """The state of one control node."""

    name: str
    voter: bool = True
    is_leader: bool = False
    error: str = ""
    """Why the member does not respond, or "" if it does."""
    version: str = ""
    matched: float | None = None
    """The fraction of the Raft log that the member has, or None if unknown."""
    ahead_s: float | None = None
    """How far its clock is ahead of this machine's, or None if unknown."""
    closed_ports: tuple[str, ...] = ()
    """Its ports that are unreachable from this machine, such as "6447 (control nodes)"."""


@dataclass(frozen=True, slots=True)
class NodeFact:
    """The state of one worker node."""

    name: str
    unready: str = ""
    """Why the node is not Ready, or "" if it is."""
    problems: tuple[str, ...] = ()
    """The node's other conditions that indicate a problem."""
    cordoned: bool = False
    agent: str = ""
    """The version of the node agent."""
    runtime: str = ""
    """The version of its container runtime, or "" unless that is the default runtime."""
    ahead_s: int | None = None
    """How far its clock is ahead of the leader's, in whole seconds, or None if unknown."""
    unreachable: bool = False
    """Whether the Ready condition is Unknown, because the leader receives no heartbeats."""
    fixes: tuple[tuple[str, str], ...] = ()
    """Pairs of a text from `unready` or `problems` and the recovery steps for that problem."""


@dataclass(frozen=True, slots=True)
class ClusterFact:
    """The control nodes and worker nodes of the cluster."""

    members: tuple[MemberFact, ...] = ()
    nodes: tuple[NodeFact, ...] = ()
    connection_error: str = ""
    """Why no control node responds. If set, nothing else is known about the cluster."""
    replicated: bool = True
    """Whether the control nodes replicate the state with Raft, and so need a quorum.

    It is false if the state is in etcd.
    """
    client_version: str = ""
    """The version of this command."""
    nodes_unknown: str = ""
    """Why the nodes could not be listed; "" if `nodes` holds all of them."""
    rejected: bool = False
    """Whether `connection_error` is set because a control node rejected the credentials."""
    health_unknown: str = ""
    """Why the problems of the nodes are not known, or "" if they are."""
    is_installed: bool = True
    """False if `holdfast up` runs the cluster on this machine."""
    has_kubeconfig: bool = True
    """False if this command has only the credentials of a node."""
    is_on_control_node: bool = False
    """Whether this machine is an installed control node."""


@dataclass(frozen=True, slots=True)
class TokenFact:
    """A join token."""

    id: str
    left_s: float
    """The time until the token expires."""
    control: bool = False
    """Whether the token admits control nodes."""
    uses_left: int = -1  # -1 means unlimited.


@dataclass(frozen=True, slots=True)
class TokensFact:
    """The join tokens that are valid."""

    tokens: tuple[TokenFact, ...]


@dataclass(frozen=True, slots=True)
class PodFact:
    """The access that a pod has to its node."""

    namespace: str
    name: str
    privileged: tuple[str, ...] = ()
    """The names of its privileged containers."""
    writes: tuple[str, ...] = ()
    """The host paths that it mounts writable."""


@dataclass(frozen=True, slots=True)
class PodsFact:
    """All pods of the cluster."""

    pods: tuple[PodFact, ...]
