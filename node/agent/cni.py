"""Write a node's CNI configuration: bridge, host-local IPAM, portmap and bandwidth.

The file is replaced with one rename, so the runtime never reads a partial one. The CNI plugins do
not write their own state files atomically, so `remove_corrupt_state` deletes damaged ones. The
bridge does not masquerade, so pods keep their source address inside the cluster. netproxy, which
knows the whole pod range, masquerades traffic that leaves that range.
"""

from __future__ import annotations

import asyncio
import fcntl
import json
import subprocess
from dataclasses import dataclass
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import bandwidth
from holdfast.runtime.hostports import NETWORK
from holdfast.runtime.leftovers.networks import RESULTS
from holdfast.runtime.runtime_config import RuntimeConfig, missing_cni_plugins
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability
from holdfast.system.network import host_ipv6, ip_families

FILE_NAME = "00-holdfast.conflist"
"""The configuration's file name, chosen to sort first.

The runtime uses the first file by name, and another file's network would not use the node's pod
CIDR.
"""
BRIDGE_CHARACTERS_MAX = 15
MTU = 1500
"""The fallback when the host has no network interface whose MTU could be used."""
_COMMAND_S = 10.0
_EVERYWHERE = {ip_families.IPV4: "0.0.0.0/0", ip_families.IPV6: "::/0"}

log = structlog.get_logger()

BANDWIDTH_PLUGIN = "bandwidth"
BANDWIDTH_CONFIGURATION = {"type": BANDWIDTH_PLUGIN, "capabilities": {"bandwidth": True}}
"""The plugin's entry in a CNI configuration. It does nothing for a sandbox without limits."""


@dataclass(frozen=True, slots=True)
class PodNetwork:
    """The settings of the pod network."""

    directory: Path | None
    """Where to write the CNI configuration. None means the runtime's CNI directory."""
    bridge: str
    state: Path
    """Where host-local stores its address reservations."""
    mtu: int = MTU
    """The MTU of the bridge and the pods' interfaces."""


class CniConfigurator:
    """Writes the CNI configuration once both the pod CIDR and the runtime's directory are known."""

    def __init__(self, plan: PodNetwork | None) -> None:
        """`plan` holds the pod network's settings, or None if something else configures it."""
        self._plan = plan
        self._pod_cidr = ""
        self._directory: Path | None = None
        self._has_bandwidth = False
        self._ipv6_problem = ""
        self._text = ""  # The configuration, once all of its parts are known.
        self._is_bridge_current = False  # Whether the bridge has no address of an earlier CIDR.

    @property
    def is_enabled(self) -> bool:
        """Whether the agent configures the pod network, and not another plugin."""
        return self._plan is not None

    def set_pod_cidr(self, pod_cidr: str) -> None:
        """Set this node's pod CIDRs, separated by a comma, or "" until they are allocated."""
        self._is_bridge_current &= pod_cidr == self._pod_cidr
        self._pod_cidr = pod_cidr
        try:
            self._configure()
        except OSError as error:  # `restore_file` tries again.
            log.warning("pod network was not configured", why=str(error))

    def set_conf_dir(self, directory: Path) -> None:
        """Set the runtime's CNI directory, which is used unless the settings name another."""
        self._directory = directory
        self._configure()

    def detect_optional_plugins(self, setup: RuntimeConfig) -> None:
        """Use the bandwidth plugin if it is installed, and stop using it if it is gone."""
        installed = self._plan is not None and has_bandwidth_plugin(setup)
        if installed == self._has_bandwidth and not self._ipv6_problem:
            return
        self._has_bandwidth = installed
        try:
            self._configure()
        except OSError as error:
            self._has_bandwidth = not installed  # The next call tries again.
            log.warning("pod network was not reconfigured", why=str(error))

    def _configure(self) -> None:
        plan = self._plan
        if plan is None or self._directory is None or not self._pod_cidr:
            return
        self._ipv6_problem = _prepare_ipv6() if ":" in self._pod_cidr else ""
        if self._ipv6_problem:
            return
        self._text = render_conflist(
            self._pod_cidr, plan.bridge, plan.state, plan.mtu, limits_bandwidth=self._has_bandwidth
        )
        self.restore_file()

    def restore_file(self) -> None:
        """Write the configuration if it is missing or differs. Raises OSError."""
        directory = (self._plan.directory or self._directory) if self._plan else None
        if directory and self._text and write(directory, self._text):
            log.info("pod network configured", pod_cidr=self._pod_cidr, directory=str(directory))

    def keep_address(self, address: str, sandbox_id: str) -> bool:
        """Restore a running sandbox's reservation, without which another could get its address.

        Return False if the address is from a pod CIDR that the node has lost. Raises OSError.
        """
        if self._plan is None or not self._pod_cidr:
            return True
        path = self._plan.state / NETWORK / address
        is_reserved = path.exists() and path.stat().st_size > 0
        if not any(ip_address(address) in ip_network(cidr) for cidr in self._pod_cidr.split(",")):
            self._is_bridge_current &= not is_reserved
            return not is_reserved  # Without a reservation, it is from another CNI network.
        if not is_reserved:
            path.parent.mkdir(parents=True, exist_ok=True)
            atomic_files.write(path, f"{sandbox_id}\r\neth0".encode(), Durability.NONE)
        return True

    async def remove_former_gateways(self) -> None:
        """Remove the bridge's addresses of earlier pod CIDRs, with which no sandbox can start.

        Raises OSError or SubprocessError.
        """
        if self._plan is not None and (pod_cidr := self._pod_cidr) and not self._is_bridge_current:
            removed = await asyncio.to_thread(_remove_gateways, self._plan.bridge, pod_cidr)
            # A sandbox that is starting or stopping can bring one back, so look once more.
            self._is_bridge_current = not removed and pod_cidr == self._pod_cidr

    def missing_plugins(self, setup: RuntimeConfig) -> str:
        """Return why the runtime cannot run this configuration, or "" if it can."""
        missing = missing_cni_plugins(setup, Path.exists) if self._plan else ""
        problem = missing or self._ipv6_problem
        return problem and f"container runtime network not ready: {problem}"

    async def remove_corrupt_state(self) -> None:
        """Remove corrupt state files of the CNI plugins. Raises OSError."""
        if self._plan is not None:
            removed = await asyncio.to_thread(remove_corrupt_state, self._plan.state)
            if removed:
                log.warning("removed corrupt CNI state files", files=removed)


def _remove_gateways(bridge: str, pod_cidr: str) -> int:
    """Remove the first address of every other subnet from the bridge, and return their number."""
    networks, removed = [ip_network(cidr) for cidr in pod_cidr.split(",")], 0
    command = ["ip", "-oneline", "address", "show", "dev", bridge, "scope", "global"]
    shown = subprocess.run(command, capture_output=True, timeout=_COMMAND_S, check=False)
    for line in shown.stdout.decode().splitlines():
        gateway = ip_interface(line.split()[3])
        is_other = any(n.version == gateway.version and n != gateway.network for n in networks)
        if is_other and int(gateway.ip) == int(gateway.network.network_address) + 1:
            command = ["ip", "address", "delete", str(gateway), "dev", bridge]
            subprocess.run(command, capture_output=True, timeout=_COMMAND_S, check=True)
            removed += 1
    return removed


def _prepare_ipv6() -> str:
    """Prepare for the bridge plugin, which enables IPv6 forwarding. Return the problem, or ""."""
    if not host_ipv6.is_enabled():
        return f"{ip_families.IPV6_DISABLED}: {ip_families.HOW_TO_ENABLE_IPV6}"
    try:
        host_ipv6.keep_router_advertisements()
    except OSError as error:
        return f"IPv6 forwarding could remove this machine's default route: {error}"
    return ""


def render_conflist(
    pod_cidr: str, bridge: str, state: Path, mtu: int = MTU, *, limits_bandwidth: bool = False
) -> str:
    """Return the CNI 0.4.0 conflist for this node's pod CIDRs, which a comma separates.

    `state` is host-local's data directory. Raises ValueError for an invalid bridge name.
    """
    if not 0 < len(bridge) <= BRIDGE_CHARACTERS_MAX:
        raise ValueError(
            f'the bridge name "{bridge}" must have 1 to {BRIDGE_CHARACTERS_MAX} characters'
        )
    subnets = pod_cidr.split(",")
    plugins = [
        {
            "type": "bridge",
            "bridge": bridge,
            "isGateway": True,
            "hairpinMode": True,
            "ipMasq": False,
            "mtu": mtu,
            "ipam": {
                "type": "host-local",
                "ranges": [[{"subnet": subnet}] for subnet in subnets],
                "routes": [
                    {"dst": _EVERYWHERE[ip_families.family_of(subnet)]} for subnet in subnets
                ],
                "dataDir": str(state),
            },
        },
        {"type": "portmap", "capabilities": {"portMappings": True}, "snat": True},
        *([BANDWIDTH_CONFIGURATION] if limits_bandwidth else []),
    ]
    tree = {
        "cniVersion": "0.4.0",
        "name": NETWORK,
        # CHECK crashes the bandwidth plugin 1.1 for a pod without limits.
        "disableCheck": True,
        # All runtimes on a machine share libcni's cache, so one that collected garbage would take
        # the network from the pods of the others. The agent releases its own orphans.
        "disableGC": True,
        "plugins": plugins,
    }
    return json.dumps(tree, indent=2) + "\n"


def uplink_mtu(address: str) -> int:
    """Return the MTU of the host interface that has this IP address, or else the fallback `MTU`.

    Pod traffic must fit through that interface. The vxlan tunnel has a smaller MTU, but pods do not
    get that one: it applies only to the traffic that takes the tunnel. Lowering the MTU for new
    pods would leave pods with different MTUs, between which a bridge silently drops large packets.
    This call blocks, and raises OSError.
    """
    # Importing pyroute2 for this one query would add a tenth to the agent's memory.
    command = ["ip", "-json", "address", "show", "to", address]
    try:
        output = subprocess.run(
            command, capture_output=True, timeout=_COMMAND_S, check=False
        ).stdout
    except subprocess.TimeoutExpired:
        raise OSError(f"ip gave no answer in {_COMMAND_S:.0f} s") from None
    for link in json.loads(output or "[]"):
        if link.get("addr_info"):
            return MTU if "LOOPBACK" in link["flags"] else int(link["mtu"])
    return MTU


def write(directory: Path, text: str) -> bool:
    """Write the configuration into `directory`, and return whether it changed."""
    path = directory / FILE_NAME
    if path.exists() and path.read_bytes() == text.encode():
        return False
    directory.mkdir(parents=True, exist_ok=True)
    atomic_files.write(path, text.encode(), Durability.OLD_OR_NEW, ORDINARY_MODE)
    return True


def remove_corrupt_state(state: Path, results: Path = RESULTS) -> list[str]:
    """Remove the CNI state files that a power cut left empty or truncated, and return their names.

    libcni can tear down a sandbox without its cached result, but fails forever on a corrupt one.
    host-local releases an address by the container ID in its reservation, so an empty reservation
    would leak the address. host-local creates the file before it writes that ID, so this function
    holds host-local's lock while it removes empty reservations.

    `state` is host-local's data directory, and `results` is libcni's cache of results. This call
    blocks. Raises OSError.
    """
    broken = [path for path in results.glob(f"{NETWORK}-*") if not _is_json(path)]
    reservations = state / NETWORK
    if reservations.is_dir():
        with (reservations / "lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            empty = [
                path
                for path in (*reservations.glob("*.*.*.*"), *reservations.glob("*:*"))
                if not path.stat().st_size
            ]
            for path in empty:
                path.unlink()
            broken += empty
    for path in broken:
        path.unlink(missing_ok=True)
    return [path.name for path in broken]


def _is_json(path: Path) -> bool:
    try:
        json.loads(path.read_bytes())
    except ValueError:
        return False
    return True


def has_bandwidth_plugin(setup: RuntimeConfig) -> bool:
    """Return whether the bandwidth plugin is in a CNI plugin directory of the runtime `setup`.

    The CNI bandwidth plugin is optional. The runtime fails to start or remove any sandbox while its
    CNI configuration names a plugin that is missing, so the plugin is listed only while it is
    installed. Without it, a pod that asks for a limit runs unlimited and gets a warning.
    """
    return any((directory / BANDWIDTH_PLUGIN).exists() for directory in setup.plugins)


def bandwidth_warning(pod: core.Pod, setup: RuntimeConfig) -> str:
    """Return why the limits of a pod that has bandwidth annotations are not applied, or ""."""
    if pod.spec.hostNetwork:
        return "Bandwidth is not limited, because the pod uses the host's network"
    if not has_bandwidth_plugin(setup):
        directories = " or ".join(map(str, setup.plugins))
        return (
            f'Bandwidth is not limited, because the CNI plugin "{BANDWIDTH_PLUGIN}" is missing in'
            f" {directories}; install it and recreate the pod"
        )
    invalid = sorted(bandwidth.requested_limits(pod).keys() - bandwidth.valid_limits(pod).keys())
    return "; ".join(f"{key} is ignored: it {bandwidth.RULE}" for key in invalid)
