"""Three booted machines, of which one is a cluster at first, and what their administrator does."""

from __future__ import annotations

import contextlib
import json
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from holdfast.api.features.storagepool import pools
from holdfast.api.objects.storage import replicated
from holdfast.cli.session import LOCAL_KUBECONFIG
from tests.integration.drills.labs import ClusterLayout, DrillLabs
from tests.machines.sets import Machines
from tests.shapes.power_cuts.containers import ContainerCensus, counting
from tests.shapes.teams import SharedCluster
from tests.support.cluster import Cluster
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.support.waiting import until

ADD_MEMBER = ("member", "add", "--print-join-command")
ENABLE_POOL = ("storage", "enable")
MACHINES = (FIRST, "control-2", "control-3")
POOL_DISK = "6Gi"
LOOP_DEVICES = 40
"""Without the kernel's Ceph client, a machine needs one for each block volume that it mounts."""
SETTLE_S = 600.0
_WEIGHTED_UNITS = [
    f"holdfast-{name}.service" for name in ("control", "node", "netproxy", "gateway")
]
_PRIORITY = "[Service]\nNice=-7\n"
"""It equals those units' CPUWeight, which a test machine ignores on a host with cgroup v1."""
_LAYOUT = ClusterLayout("shapes", 3, 0, lambda cluster: cluster.holdfast("init"), storage=True)


class GrowingCluster:
    """The cluster, which the teams use from the machines' network. Get one from `booted`."""

    def __init__(self, machines: Machines, census: ContainerCensus, directory: Path) -> None:
        self.machines, self.census = machines, census
        self.home = machines.lan.namespace("lan")
        self._installed = InstalledCluster(machines)
        self.shared = SharedCluster(Cluster(self.home, directory / "admin"))
        self.in_dns = [FIRST]
        """The machines to which customers go. A DNS service with health checks would list them."""
        self.log: list[tuple[float, str]] = []

    def prepare(self) -> None:
        """Wait for the first machine, copy its kubeconfig, and import the projects' images."""
        for machine in MACHINES:
            for unit in _WEIGHTED_UNITS:
                (folder := self.machines.root(machine) / f"etc/systemd/system/{unit}.d").mkdir()
                (folder / "priority.conf").write_text(_PRIORITY)
        self._installed.run(FIRST, "systemctl", "daemon-reload")
        self._installed.run(FIRST, "systemctl", "try-restart", *_WEIGHTED_UNITS)
        self._installed.wait_until_ready()
        kubeconfig = self.shared.lab.kubeconfig
        kubeconfig.parent.mkdir()
        kubeconfig.touch(mode=0o600)
        kubeconfig.write_text(self._installed.run(FIRST, "cat", str(LOCAL_KUBECONFIG)))
        self.shared.prepare()

    def address(self, machine: str) -> str:
        """Return a machine's address."""
        return self._installed.addresses[machine]

    def gateways(self) -> list[str]:
        """Return the addresses in the sites' DNS records."""
        return [*map(self.address, self.in_dns)]

    def grow(self) -> None:
        """Make the other machines control nodes, and create a storage pool on all three."""
        for machine in MACHINES[1:]:
            self._installed.run(machine, *self.shared.administer(*ADD_MEMBER).split())
            self.log.append((time.time(), f"{machine} has joined"))
        for machine in MACHINES:
            self.machines.add_loop_devices(machine, LOOP_DEVICES)
        self.shared.administer(*ENABLE_POOL, "--size", POOL_DISK)
        self.log.append((time.time(), "the storage pool is enabled"))

    def switch_off(self, machine: str) -> float:
        """Cut a machine's power, and return the time."""
        self.in_dns = [name for name in self.in_dns if name != machine]
        self.log.append((cut_at := time.time(), f"{machine} loses power"))
        self.census.powerless = {machine}
        self.machines.power_off(machine)
        return cut_at

    def switch_on(self, machine: str) -> None:
        """Boot a machine."""
        self.log.append((time.time(), f"{machine} is switched on"))
        self.census.powerless = set()
        self.machines.power_on(machine)
        self.machines.add_loop_devices(machine, LOOP_DEVICES)

    def wait_until_whole(self) -> None:
        """Wait until all control nodes vote, all nodes are Ready and the pool can spare any."""
        self._installed.wait_until_ready()
        until(self._is_pool_whole, "a healthy storage pool", SETTLE_S, 5)

    def _is_pool_whole(self) -> bool:
        printed = self.shared.administer("get", "storagepool", replicated.POOL_NAME, "-o", "json")
        status = json.loads(printed)["status"]
        is_healthy = status["phase"] == pools.PoolPhase.HEALTHY
        return is_healthy and all(node.get("okToStop") for node in status["nodes"])


@contextlib.contextmanager
def booted() -> Iterator[GrowingCluster]:
    """Yield the cluster of one machine, beside two machines that only have the package."""
    with contextlib.ExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="shapes-")))
        machines = DrillLabs(cleanup).boot(_LAYOUT).machines
        cluster = GrowingCluster(machines, cleanup.enter_context(counting(machines)), directory)
        cluster.prepare()
        yield cluster
