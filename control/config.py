"""The startup configuration of a control node, built from its flags.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from holdfast.api.objects import unreachable
from holdfast.control.access.oidc.settings import OidcIssuer
from holdfast.control.audit.settings import AuditConfig
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.trace_settings import CollectorSettings
from holdfast.system.network.ip_families import host_port

PORT = 6444
DEFAULT_NAME = "control-1"
"""The default name of the first control node. Those that join default to their host name."""
CHANGE_HISTORY_HOURS = 24
CHANGE_HISTORY_MIB = 16
DATABASE_QUOTA_MIB = 8192
RAFT_STORE = "raft"
"""The value of --store that selects the built-in Raft store."""
REST_PORT_OFFSET = 1
"""The default REST port is this far below the gRPC port.

Deriving all ports from one lets several control nodes share a machine.
"""
PEER_PORT_OFFSET = 3
"""The default peer port is this far above the gRPC port.

The two ports in between are for gRPC without a client certificate, and for metrics.
"""


@dataclass(frozen=True, slots=True)
class ControlConfig:
    """The settings of a control node."""

    data_dir: Path
    listen: tuple[str, ...] = ("127.0.0.1",)
    """The addresses to listen on.

    The first is written to kubeconfigs and used by other control nodes.
    """
    port: int = PORT
    """The gRPC port with mutual TLS.

    The next port serves clients that send their credentials in headers instead, such as joining
    nodes.
    """
    metrics_port: int = 0
    """The port of /metrics on loopback, or 0 for none."""
    state_metrics: bool = True
    """Whether the REST API serves /metrics/state."""
    kubeconfig: Path | None = None
    """Where to write the administrator's kubeconfig, or None to write none."""
    name: str = ""
    """The name of this control node. If empty, it keeps its previous name or takes the default."""
    join: str = ""
    """TOKEN@HOST[:PORT] of the cluster to join. If empty, a new control node creates a cluster."""
    peer_port: int = 0
    """The port for other control nodes, or 0 for `port` + 3."""
    store: str = ""
    """An etcd:// URL, or empty for the built-in Raft store in `data_dir`."""
    ranges: AddressRanges = field(default_factory=AddressRanges)
    """The address ranges of Services and pods."""
    rest_port: int | None = None
    """The port of the REST API. 0 disables it, and None means `port` - 1 if that port is free."""
    packs: bool = False
    """Whether the scheduler packs pods onto few nodes instead of spreading them."""
    moves_per_minute: int = 0
    """How many pods the rebalancer may move to emptier nodes per minute, or 0 to disable it."""
    audit: AuditConfig | None = None
    """The audit log settings, or None if there is no audit log."""
    issuers: tuple[OidcIssuer, ...] = ()
    """The OpenID Connect issuers whose ID tokens are accepted."""
    oidc_client_secret: str = field(default="", repr=False)
    """The secret with which the dashboard exchanges an authorization code, or empty for none."""
    dashboard: bool = True
    """Whether the REST server serves the web dashboard."""
    tls_sans: tuple[str, ...] = ()
    """Additional DNS names and IP addresses for the serving certificate."""
    floating_address: str = ""
    """The virtual IPv4 address that the leader holds for the REST API, or empty for none."""
    control_plane_endpoint: tuple[str, int] | None = None
    """The host and port of a load balancer in front of the REST servers.

    Port 0 means the REST port.
    """
    node_grace_s: float = unreachable.GRACE_PERIOD_S
    """How long a node may be silent before it is NotReady."""
    not_ready_toleration_s: float = unreachable.TOLERATION_S
    """How long a pod without its own toleration stays on a node that reports NotReady."""
    unreachable_toleration_s: float = unreachable.TOLERATION_S
    """How long a pod without its own toleration stays on an unreachable node."""
    usage_history: bool = True
    """Whether to keep and serve the last day's usage."""
    change_history_hours: int = CHANGE_HISTORY_HOURS
    """How long changes to objects are kept, or 0 to record none."""
    change_history_mib: int = CHANGE_HISTORY_MIB
    """The size limit of the change history in the store."""
    tracing: bool = True
    """Whether the leader records the steps of changes."""
    collector: CollectorSettings | None = None
    """The OpenTelemetry collector that receives spans, or None."""
    api_workers: int = 0
    """The number of child processes that serve the REST API."""
    log_level: str = "info"
    """The log level of the API workers."""
    database_quota_mib: int = DATABASE_QUOTA_MIB
    """The size of the built-in store's database past which users cannot add objects."""
    external_addresses: tuple[str, ...] | None = ()
    """The addresses for clients outside the private network, or None to detect the public one."""
    has_external_flag: bool = False
    """Whether they were given. Otherwise a detected address gets no listener of its own."""
    external_listen: tuple[str, ...] = ()
    """The addresses of this machine at which the connections to `external_addresses` arrive."""

    @property
    def bound_hosts(self) -> tuple[str, ...]:
        """The addresses that the API's listeners are bound to."""
        return tuple(dict.fromkeys((*self.listen, *self.external_listen)))

    @property
    def advertised_hosts(self) -> tuple[str, ...]:
        """The addresses that clients connect to."""
        return tuple(dict.fromkeys((*self.listen, *(self.external_addresses or ()))))

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The host:port addresses at which clients reach the mutual TLS listeners."""
        return tuple(host_port(host, self.port) for host in self.advertised_hosts)

    @property
    def public_address(self) -> tuple[str, int]:
        """The host and port for kubectl. The port is 0 if the REST API is disabled."""
        host, port = self.control_plane_endpoint or (self.floating_address or self.listen[0], 0)
        return host, port or self.rest

    @property
    def certificate_names(self) -> tuple[str, ...]:
        """Every name and address by which clients may reach this control node."""
        names = (self.ranges.first_service_ip, self.floating_address, self.public_address[0])
        return (*self.advertised_hosts, *filter(None, names), *self.tls_sans)

    @property
    def restic_dir(self) -> Path:
        """The directory of restic's cache. It exists only once a backup repository was opened."""
        return self.data_dir / "restic"

    @property
    def rest(self) -> int:
        """The effective port of the REST API, or 0 if it is disabled."""
        return self.port - REST_PORT_OFFSET if self.rest_port is None else self.rest_port

    @property
    def peer(self) -> str:
        """The host:port at which other control nodes reach this one. It is empty with etcd."""
        if self.store:
            return ""
        return host_port(self.listen[0], self.peer_port or self.port + PEER_PORT_OFFSET)

    @property
    def token_endpoints(self) -> tuple[str, ...]:
        """The host:port addresses of the gRPC listeners that require no client certificate."""
        return tuple(host_port(host, self.port + 1) for host in self.bound_hosts)
