"""The settings of a `holdfast up` cluster, the paths of its files, and which settings may change.

The settings are stored in `<data dir>/up.json`, so that `up` without flags resumes the cluster and
`down` knows what to remove.
"""

from __future__ import annotations

import json
import zlib
from dataclasses import asdict, dataclass, fields, replace
from pathlib import Path

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local.api_workers import AUTO
from holdfast.api.values.network_defaults import POD_CIDR, SERVICE_CIDR
from holdfast.system.metrics import kubelet
from holdfast.system.network import ip_families

DATA_DIR = Path("/var/lib/holdfast")
NODES_MAX = 50  # Each node runs its own containerd.
HOLLOW_NODES_MAX = 5000
PORT = 6444  # The REST gateway uses 6443.
CONTROL_NODE_COUNTS = (1, 3, 5)
EMBEDDED_STORE = "raft"
ETCD = "etcd://"
"""The prefix of an etcd address."""
CONTROL_PORTS = 10
"""How far apart the first ports of consecutive control nodes are."""
PORTS_MAX = 3
"""The offset of a control node's last port from its first."""
HOLLOW_POD_CIDR = "10.128.0.0/9"
"""Large enough to give each of thousands of hollow nodes a /24. Nothing is routed to it."""
PROXY_MODES = ("auto", "iptables", "nftables")
POD_ROUTINGS = ("auto", "direct", "tunnel")
DNS_OFFSET = 10
"""The offset of the cluster DNS address in the Service range."""

data_dir_flag = click.option(
    "--data-dir",
    type=click.Path(path_type=Path, readable=False),  # `load` reports missing permissions.
    envvar="HOLDFAST_DATA_DIR",
    default=DATA_DIR,
    show_default=True,
    help="Directory that holds all of the cluster's data.",
)


@dataclass(frozen=True, slots=True)
class LocalClusterSettings:
    """The settings of a cluster on this machine. The field names are stored in up.json."""

    data_dir: Path
    runtime: str = "containerd"  # Or "hollow", which simulates containers for scale tests.
    nodes: int = 1
    """The number of worker nodes."""
    port: int = PORT
    """The first control node's mutual TLS port.

    The next three ports are for join tokens, metrics and the other control nodes.
    """
    control: int = 1
    """The number of control nodes."""
    store: str = EMBEDDED_STORE
    """EMBEDDED_STORE for the embedded Raft store, or the address of an etcd cluster."""
    pod_cidr: str = ""
    """If empty, the default range of the runtime applies."""
    service_cidr: str = SERVICE_CIDR
    proxy_mode: str = PROXY_MODES[0]
    """The packet filter for Services. With "auto", each netproxy keeps the one it used before."""
    kubelet_port: int = kubelet.PORT
    """The port on which each node can be scraped, or 0."""
    node_cidr: str = ""
    """The /24 of a cluster that shares this machine with others, or "".

    With it, even a single node has a network namespace, and the host runs no netproxy.
    """
    api_workers: str = AUTO
    """The value of each control node's --api-workers."""
    pod_routing: str = POD_ROUTINGS[0]
    """The value of --pod-routing for each node's netproxy."""

    @property
    def pods(self) -> str:
        """Return the pod CIDR, or a comma-separated pair of them for dual stack."""
        return self.pod_cidr or (HOLLOW_POD_CIDR if self.hollow else POD_CIDR)

    @property
    def dns(self) -> str:
        """Return the address of the cluster DNS."""
        return str(ip_families.parse_ranges("--service-cidr", self.service_cidr)[0][DNS_OFFSET])

    @property
    def families(self) -> tuple[str, ...]:
        """Return the IP families of pods and Services, the primary first."""
        return tuple(map(ip_families.family_of, self.service_cidr.split(",")))

    @property
    def has_ipv6(self) -> bool:
        """Return whether pods and Services have IPv6 addresses."""
        return ip_families.IPV6 in self.families

    @property
    def has_lan(self) -> bool:
        """Return whether the nodes' addresses are on a bridge that this cluster creates.

        Nodes in namespaces always need the bridge. A node on the host needs it for IPv6, because
        the machine may have no IPv6 address, and pods' traffic cannot be forwarded to ::1.
        """
        return self.has_namespaces or (self.has_ipv6 and not self.hollow)

    @property
    def tag(self) -> str:
        """Return four hex digits that make this cluster's namespace and link names unique."""
        return f"{zlib.crc32(str(self.data_dir).encode()) & 0xFFFF:04x}"

    @property
    def hollow(self) -> bool:
        """Return whether the nodes are hollow: simulated, without real containers."""
        return self.runtime == "hollow"

    @property
    def multi_node(self) -> bool:
        """Return whether there are several real nodes, which each need a network namespace."""
        return self.nodes > 1 and not self.hollow

    @property
    def has_namespaces(self) -> bool:
        """Return whether the nodes run in network namespaces instead of the host's network."""
        return self.multi_node or bool(self.node_cidr)

    @property
    def node_names(self) -> list[str]:
        first = 0 if self.hollow else 1
        return [f"node-{number}" for number in range(first, self.nodes + first)]

    def control_dir(self, number: int) -> Path:
        """Return the data directory of control node `number`, counted from 1."""
        return self.data_dir / ("control" if number == 1 else f"control-{number}")

    @property
    def on_etcd(self) -> bool:
        """Return whether the cluster's state is stored in etcd."""
        return self.store != EMBEDDED_STORE

    def control_port(self, number: int) -> int:
        """Return the first port of control node `number`, counted from 1."""
        return self.port + CONTROL_PORTS * (number - 1)

    @property
    def failover_port(self) -> int:
        """Return the port that forwards kubectl to a ready control node when there are several.

        It is the next port after those of the first control node.
        """
        return self.port + PORTS_MAX + 1

    @property
    def logs(self) -> Path:
        return self.data_dir / "logs"

    @property
    def registries(self) -> Path:
        """Return the registry hosts directory that every node's containerd uses."""
        return self.data_dir / "registries"

    @property
    def lock(self) -> Path:
        """Return the file that the running supervisor locks and writes its PID to."""
        return self.data_dir / "supervisor.lock"

    @property
    def kubeconfig(self) -> Path:
        return self.data_dir / "admin.kubeconfig"

    def node_dir(self, node: str) -> Path:
        return self.data_dir / "nodes" / node

    def containerd_socket(self, node: str) -> Path:
        return self.node_dir(node) / "containerd" / "containerd.sock"


def validate(settings: LocalClusterSettings) -> LocalClusterSettings:
    """Return the settings if they are valid. Raises ApiError naming the invalid flag."""
    limit = HOLLOW_NODES_MAX if settings.hollow else NODES_MAX
    if not 1 <= settings.nodes <= limit:
        raise _invalid(f"--nodes must be between 1 and {limit}, not {settings.nodes}")
    if settings.control not in CONTROL_NODE_COUNTS:
        raise _invalid(f"--control must be 1, 3 or 5, not {settings.control}")
    if settings.on_etcd and not settings.store.startswith(ETCD):
        raise _invalid(
            f"--store must be {EMBEDDED_STORE} or begin with {ETCD}, not {settings.store}"
        )
    highest = 65535 - PORTS_MAX - CONTROL_PORTS * (settings.control - 1)
    if not 1 <= settings.port <= highest:
        raise _invalid(f"--port must be between 1 and {highest}, not {settings.port}")
    # A Unix socket path has at most 107 bytes, and the containerd shims' sockets are in here.
    if len(str(settings.data_dir)) > 60:
        raise _invalid(f"--data-dir may have at most 60 characters: {settings.data_dir}")
    return settings


def load(data_dir: Path) -> LocalClusterSettings | None:
    """Return the stored settings of a cluster, or None if the directory holds no cluster.

    Raises ApiError if the settings file is invalid, with the reason Forbidden if it is unreadable.
    """
    path = data_dir / "up.json"
    try:
        stored = json.loads(path.read_text())
        required = {name: stored[name] for name in ("runtime", "nodes", "port")}
        optional = {field.name for field in fields(LocalClusterSettings)} - {"data_dir", *required}
        settings = LocalClusterSettings(
            data_dir, **required, **{name: stored[name] for name in optional & stored.keys()}
        )
        return (
            replace(settings, store=EMBEDDED_STORE) if _migrated_from_etcd(settings) else settings
        )
    except FileNotFoundError:
        return None
    except PermissionError:
        raise ApiError(Reason.FORBIDDEN, f"only root may read {data_dir}: use sudo") from None
    except (ValueError, KeyError, TypeError) as error:
        raise _invalid(f"{path} is not a settings file of holdfast: {error}") from None


def _migrated_from_etcd(settings: LocalClusterSettings) -> bool:
    """Return whether `holdfast store migrate` moved the state from etcd to the embedded store."""
    directory = settings.control_dir(1)
    store_path, marker = directory / "store.db", directory / "store.json"
    return settings.on_etcd and store_path.exists() and not marker.exists()


def save(settings: LocalClusterSettings) -> None:
    """Write the settings to the data directory."""
    stored = asdict(settings)
    del stored["data_dir"]
    (settings.data_dir / "up.json").write_text(json.dumps(stored, indent=2) + "\n")


def merge_flags(
    stored: LocalClusterSettings | None,
    data_dir: Path,
    runtime: str | None,
    nodes: int | None,
    port: int | None,
    control: int | None = None,
    store: str | None = None,
) -> LocalClusterSettings:
    """Return the stored settings overridden by the flags. A flag that was not given is None.

    Raises ApiError for a change that the existing cluster does not allow, such as another runtime
    or fewer control nodes.
    """
    base = stored or LocalClusterSettings(data_dir)
    if stored and runtime and runtime != stored.runtime:
        raise _invalid(
            f"{data_dir} holds a cluster with --runtime {stored.runtime}: "
            f"remove it first (holdfast down --purge) or choose another --data-dir"
        )
    if (
        stored
        and not (stored.hollow or stored.node_cidr)
        and nodes
        and (nodes > 1) != (stored.nodes > 1)
    ):
        raise _invalid(
            f"{data_dir} holds a cluster of {stored.nodes} node(s): one node uses this machine's "
            f"network, several have namespaces; remove it first or choose another --data-dir"
        )
    if stored and stored.control > 1 and port and port != stored.port:
        raise _invalid(
            f"{data_dir} holds {stored.control} control nodes that reach each other "
            f"by their ports: --port must stay {stored.port}"
        )
    if stored and control and control < stored.control:
        raise _invalid(
            f"{data_dir} holds a cluster of {stored.control} control nodes: "
            f"--control can add more here, but not remove any"
        )
    return validate(
        replace(
            base,
            runtime=runtime or base.runtime,
            nodes=base.nodes if nodes is None else nodes,
            port=base.port if port is None else port,
            control=base.control if control is None else control,
            store=store or base.store,
        )
    )


def with_ranges(
    settings: LocalClusterSettings,
    stored: LocalClusterSettings | None,
    pods: str | None,
    services: str | None,
) -> LocalClusterSettings:
    """Return the settings with --pod-cidr (`pods`) and --service-cidr (`services`) applied.

    A flag that was not given is None. Raises ApiError for an invalid range, and for a change to an
    existing cluster's range, whose addresses are already assigned.
    """
    try:
        pod_ranges = _ranges("--pod-cidr", pods or settings.pods, 24, 112)  # A node gets a /24.
        service_ranges = _ranges("--service-cidr", services or settings.service_cidr, 28, 124)
        pods, services = pods and ip_families.join(pod_ranges), ip_families.join(service_ranges)
        for flag, requested, current in (
            ("--pod-cidr", pod_ranges, settings.pods),
            ("--service-cidr", service_ranges, settings.service_cidr),
        ):
            if stored and requested != ip_families.parse_ranges(flag, current):
                raise _invalid(
                    f"{settings.data_dir} holds a cluster with {flag} {current}, which cannot "
                    "change"
                )
        ip_families.check_same_families(pod_ranges, service_ranges)
    except ValueError as error:
        raise _invalid(str(error)) from None
    for pod_range, service_range in zip(pod_ranges, service_ranges, strict=True):
        if pod_range.overlaps(service_range):
            raise _invalid(f"--pod-cidr {pod_range} and --service-cidr {service_range} overlap")
    return replace(settings, pod_cidr=pods or settings.pod_cidr, service_cidr=services)


def with_node_cidr(
    settings: LocalClusterSettings, stored: LocalClusterSettings | None, text: str | None
) -> LocalClusterSettings:
    """Return the settings with --node-cidr (`text`) applied, if it was given.

    Raises ApiError for an invalid range, and for a change to an existing cluster.
    """
    if not text:
        return settings
    if settings.hollow:
        raise _invalid("--node-cidr needs --runtime containerd")
    try:
        network, *others = ip_families.parse_ranges("--node-cidr", text)
    except ValueError as error:
        raise _invalid(str(error)) from None
    if others or network.version != 4 or network.prefixlen != 24:
        raise _invalid(f"--node-cidr must be one IPv4 /24, such as 10.89.1.0/24, not {text}")
    if stored and stored.node_cidr != str(network):
        current = f"with --node-cidr {stored.node_cidr}" if stored.node_cidr else "without it"
        raise _invalid(
            f"--node-cidr cannot change, and {settings.data_dir} holds a cluster {current}: "
            "remove it first (holdfast down --purge) or choose another --data-dir"
        )
    for flag, ranges in (("--pod-cidr", settings.pods), ("--service-cidr", settings.service_cidr)):
        for other in ip_families.parse_ranges(flag, ranges):
            if other.version == 4 and other.overlaps(network):
                raise _invalid(f"--node-cidr {network} and {flag} {other} overlap")
    return replace(settings, node_cidr=str(network))


def _ranges(
    flag: str, text: str, ipv4_bits_max: int, ipv6_bits_max: int
) -> tuple[ip_families.IpRange, ...]:
    networks = ip_families.parse_ranges(flag, text)
    for network in networks:
        bits_max = ipv4_bits_max if network.version == 4 else ipv6_bits_max
        if not 8 <= network.prefixlen <= bits_max:
            raise ValueError(f"{flag} must be between a /8 and a /{bits_max}, not {network}")
    return networks


def _invalid(message: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, message)
