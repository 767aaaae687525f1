"""The processes that make up a `holdfast up` cluster, and the order in which they start.

The first control node and containerd start first, concurrently. Further control nodes and the node
agents join with a token once the first control node serves. A node's other programs start once the
node has its certificate, and its gateway only when one is needed. Hollow nodes, which only simulate
containers, all share one process.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from holdfast.api.local import api_workers
from holdfast.cli.cluster import network
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.program_table import CONTROL, NODE, PROGRAMS, RUNTIME, MachineRole, ProgramSpec
from holdfast.system.metrics import kubelet
from holdfast.system.network import ip_families
from holdfast.system.process.backoff import backoff_s

RESTART_DELAY_MIN_S = 0.1
RESTART_DELAY_MAX_S = 5.0
BRIDGE = "holdfast-pods"
"""The pod network's bridge in each node's namespace. This is the node agent's default."""
EVICTION = (
    "memory.available<100Mi,nodefs.available<256Mi,imagefs.available<256Mi,"
    "nodefs.inodesFree<5000,imagefs.inodesFree<5000"
)
"""The nodes' hard eviction thresholds.

They are absolute, because percentages of a disk that is shared with other software would be too
large.
"""
STABLE_RUN_S = 30.0
"""A process that ran for at least this long is restarted without delay."""


@dataclass(frozen=True, slots=True)
class ProcessSpec:
    """A process that the supervisor runs."""

    name: str
    program: str
    arguments: tuple[str, ...]
    """The arguments after `python -Pm holdfast.<program>`."""
    namespace: str = ""
    """The network namespace to run in, or "" for the host's."""
    signals_ready: bool = True
    """Whether the process signals readiness. Otherwise it counts as ready once it has started."""
    after: tuple[str, ...] = ()
    """The names of the processes that must be ready before this one starts."""
    token_file: Path | None = None
    """The file to write a join token to before the process starts."""
    joined_marker: Path | None = None
    """A file whose existence shows that the process has joined and needs no token."""
    demand_marker: Path | None = None
    """If set, the process is started only while this file exists, and nothing waits for it."""

    @property
    def is_on_demand(self) -> bool:
        """Whether the process runs only while it is needed."""
        return self.demand_marker is not None


def processes(settings: LocalClusterSettings) -> list[ProcessSpec]:
    """Return the cluster's processes, each after those that it depends on."""
    specs = [_control(settings, number + 1) for number in range(settings.control)]
    if settings.hollow:
        return [*specs, _hollow(settings)]
    for node in settings.node_names:
        specs += [_containerd(settings, node), _node(settings, node)]
        specs += [
            _node_program(settings, node, program)
            for program in PROGRAMS.values()
            if program.role is MachineRole.NODE and program is not NODE
        ]
    if settings.multi_node and not settings.node_cidr:
        specs.append(_host_netproxy(settings))
    return specs


def control_address(settings: LocalClusterSettings) -> str:
    """Return the address at which nodes reach the control nodes."""
    gateway = network.node_network(settings.node_cidr).gateway
    return gateway if settings.has_namespaces else "127.0.0.1"


def proxy_exemptions(settings: LocalClusterSettings) -> list[str]:
    """Return the cluster's own names and ranges, which its processes reach without a proxy."""
    lans = network.node_networks(settings) if settings.has_lan else []
    return [
        *("localhost", "127.0.0.1", "::1", ".svc", ".cluster.local"),
        *f"{settings.pods},{settings.service_cidr}".split(","),
        *(lan.cidr for lan in lans),
    ]


def restart_delay_s(failures: int, ran_s: float) -> float:
    """Return the delay before restarting a process that exited after `ran_s` seconds.

    `failures` is the number of consecutive early exits.
    """
    if ran_s >= STABLE_RUN_S:
        return 0.0
    return backoff_s(failures, RESTART_DELAY_MIN_S, RESTART_DELAY_MAX_S)


def _control(settings: LocalClusterSettings, number: int) -> ProcessSpec:
    """Return the process of control node `number`, counted from 1.

    The first control node creates the cluster, and the others join it.
    """
    # The order matters: nodes and the kubeconfig try the addresses in this order.
    listen = [*([control_address(settings)] if settings.has_namespaces else []), "127.0.0.1"]
    if settings.families[0] == ip_families.IPV6:  # for the `kubernetes` Service
        gateway = network.node_network(settings.node_cidr, ip_families.IPV6).gateway
        listen.append("::1" if settings.hollow else gateway)
    flags = [flag for address in listen for flag in ("--listen", address)]
    directory, port = settings.control_dir(number), settings.control_port(number)
    if settings.has_namespaces:  # The machine's public address is not that of a simulated one.
        flags += ["--external-address", "none"]
    if settings.on_etcd:
        flags += ["--store", settings.store]
    flags += ["--pod-cidr", settings.pods, "--service-cidr", settings.service_cidr]
    if settings.api_workers != api_workers.AUTO:
        flags += ["--api-workers", settings.api_workers]
    token = directory / "join-token"
    if number == 1:
        flags += ["--kubeconfig", str(settings.kubeconfig)]
        if settings.control > 1:
            endpoint = f"{control_address(settings)}:{settings.failover_port}"
            flags += ["--control-plane-endpoint", endpoint]
    else:
        flags += ["--join-file", str(token), *_server_flags(settings)]
    return ProcessSpec(
        directory.name,
        CONTROL.name,
        (
            *("--data-dir", str(directory), "--name", f"control-{number}"),
            *("--port", str(port), "--metrics-port", str(port + 2), *flags),
        ),
        after=("control",) if number > 1 else (),
        token_file=token if number > 1 else None,
        joined_marker=directory / ("store.json" if settings.on_etcd else "store.db"),
    )


def _server_flags(settings: LocalClusterSettings) -> tuple[str, ...]:
    """Return the --server flag with the first control node's port for join tokens."""
    server = f"{control_address(settings)}:{settings.port + 1}"
    return ("--server", server)


def _containerd(settings: LocalClusterSettings, node: str) -> ProcessSpec:
    directory = settings.node_dir(node) / "containerd"
    arguments = ("containerd", "--dir", str(directory), "--registries", str(settings.registries))
    return ProcessSpec(
        f"containerd-{node}",
        RUNTIME,
        (*arguments, "--hostname", node) if settings.has_namespaces else arguments,
        _namespace(settings, node),
        signals_ready=False,
    )


def _node(settings: LocalClusterSettings, node: str) -> ProcessSpec:
    directory = settings.node_dir(node)
    token = directory / "join-token"
    node_ip_args, port = _node_ip_flags(settings, node), settings.kubelet_port
    return ProcessSpec(
        node,
        NODE.name,
        (
            *("--name", node, "--dir", str(directory)),
            *("--containerd", str(settings.containerd_socket(node))),
            *("--join-file", str(token), *_server_flags(settings), *node_ip_args),
            *(("--node-external-ip", "none") if settings.has_namespaces else ()),
            *("--cluster-dns", settings.dns),
            *("--cgroup-root", f"{cgroup_root(settings)}/{node}"),
            *("--eviction-hard", EVICTION),
            *(() if port == kubelet.PORT else ("--kubelet-port", str(port))),
        ),
        _namespace(settings, node),
        after=("control", f"containerd-{node}"),
        token_file=token,
        joined_marker=directory / "credentials" / "tls.crt",
    )


def _node_program(settings: LocalClusterSettings, node: str, program: ProgramSpec) -> ProcessSpec:
    """Return the process of a program that runs beside the node agent, with its credentials."""
    flags = ["--name", node, program.dir_flag, str(settings.node_dir(node))]
    if program.takes_network_flags:
        flags += _node_ip_flags(settings, node)
        flags += network_flags(settings)
    if program.name == "netproxy":
        flags += _proxy_mode_flags(settings)
        if settings.pod_routing != "auto":
            flags += ["--pod-routing", settings.pod_routing]
        if settings.has_namespaces:
            flags += [f"--host-address={ip}" for ip in network.node_ips(settings, "").split(",")]
    return ProcessSpec(
        f"{program.name}-{node}",
        program.name,
        tuple(flags),
        _namespace(settings, node),
        # The gateway cannot reach other nodes' pods until netproxy has added the routes.
        after=(node, f"netproxy-{node}") if program.name == "gateway" else (node,),
        demand_marker=settings.node_dir(node) / program.joined_marker
        if program.on_demand
        else None,
    )


def _node_ip_flags(settings: LocalClusterSettings, node: str) -> tuple[str, ...]:
    has_flag = settings.has_lan or settings.has_ipv6
    return ("--node-ip", network.node_ips(settings, node)) if has_flag else ()


def cgroup_root(settings: LocalClusterSettings) -> str:
    """Return the pods' parent cgroup.

    Each cluster has its own, because clusters that shared one would remove each other's limits.
    """
    return f"/holdfast/{settings.tag}"


def network_flags(settings: LocalClusterSettings) -> tuple[str, ...]:
    """Return the flags that give netproxy the cluster's address ranges and DNS address."""
    return (
        *("--cluster-cidr", settings.pods, "--service-cidr", settings.service_cidr),
        *("--dns", settings.dns),
    )


def _proxy_mode_flags(settings: LocalClusterSettings) -> tuple[str, ...]:
    return () if settings.proxy_mode == "auto" else ("--proxy-mode", settings.proxy_mode)


def _host_netproxy(settings: LocalClusterSettings) -> ProcessSpec:
    """Return the netproxy that lets the host reach pods and Services in a multi-node cluster.

    The nodes then run in their own network namespaces, so the host is not a node itself.
    """
    first = settings.node_names[0]
    directory = settings.data_dir / "host"
    credentials = settings.node_dir(first) / "credentials"
    return ProcessSpec(
        "netproxy-host",
        "netproxy",
        (
            *("--name", "", "--dir", str(directory), "--credentials", str(credentials)),
            *("--node-ip", network.node_ips(settings, ""), *network_flags(settings)),
            *_proxy_mode_flags(settings),
        ),
        after=(first,),
    )


def _hollow(settings: LocalClusterSettings) -> ProcessSpec:
    directory = settings.data_dir / "nodes"
    token = directory / "join-token"
    return ProcessSpec(
        "hollow",
        NODE.name,
        (
            *("--hollow", str(settings.nodes), "--name", "node", "--dir", str(directory)),
            *("--join-file", str(token), *_server_flags(settings)),
            *_node_ip_flags(settings, ""),
        ),
        after=("control",),
        token_file=token,
    )


def _namespace(settings: LocalClusterSettings, node: str) -> str:
    return network.namespace_name(settings, node) if settings.has_namespaces else ""
