"""Install the clusters of the drills once, and boot them from their saved disks as needed.

With HOLDFAST_DRILLS_DIR=DIR, the disks stay in DIR for later runs. Each run boots its own copy of
them, and gives that the checkout's source, so several checkouts can share DIR at the same time. To
have a cluster installed again, delete DIR/NAME.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.integration.drills.source_updates import SourceUpdate
from tests.integration.drills.upstream_dns import UpstreamDns
from tests.integration.lifecycle import applications
from tests.machines import packages, sets
from tests.machines.sets import Machines
from tests.support.installed_cluster import FIRST, InstalledCluster

_PROGRAMS = 3
"""About how many programs of a machine are busy at a time."""
_INSTALL_UFW = "apt-get update && apt-get install --yes --no-remove --no-install-recommends ufw"


class ClusterLayout(NamedTuple):
    """The machines of a cluster, and what is done on them before their disks are saved."""

    name: str
    control: int
    workers: int
    set_up: Callable[[InstalledCluster], None]
    storage: bool = False


def _deploy_on_node(cluster: InstalledCluster, node: str) -> None:
    packages.offer(cluster.machines, "ufw")
    for name in cluster.names:
        cluster.run(name, "env", "DEBIAN_FRONTEND=noninteractive", "sh", "-c", _INSTALL_UFW)
    cluster.create()
    applications.deploy_database(cluster, node=node)
    applications.deploy_web(cluster)


def _deploy_on_pool(cluster: InstalledCluster) -> None:
    from tests.integration.drills import pools

    cluster.create()
    pools.set_up(cluster)
    applications.deploy_web(cluster)


SINGLE = ClusterLayout("single", 1, 0, partial(_deploy_on_node, node=FIRST))
WITH_WORKER = ClusterLayout("worker", 1, 1, partial(_deploy_on_node, node="node-1"))
TWO_MEMBERS = ClusterLayout("two", 2, 0, partial(_deploy_on_node, node=FIRST))
REPLICATED = ClusterLayout("drill", 3, 1, partial(_deploy_on_node, node="node-1"))
POOL = ClusterLayout("pool", 1, 2, _deploy_on_pool, storage=True)


class DrillLab(NamedTuple):
    """The machines of a layout, and the DNS server that they use."""

    machines: Machines
    upstream: UpstreamDns
    update: Callable[[Path], None]
    """Brings the source on a machine's disk up to date."""


class DrillLabs:
    """The clusters of a test session, of which at most one is powered on."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self._cleanup = cleanup
        self._scratch = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self._kept = Path(os.environ.get("HOLDFAST_DRILLS_DIR") or self._scratch)
        self._labs: dict[str, DrillLab] = {}
        self._running: DrillLab | None = None

    def boot(self, layout: ClusterLayout) -> DrillLab:
        """Return the cluster with this layout, as the previous test left it if it still runs."""
        lab = self._labs.get(layout.name)
        if lab is None or lab is not self._running:
            self.power_off()
            lab = self._running = self._labs[layout.name] = lab or self._create(layout)
            lab.upstream.is_answering = True
            lab.machines.restore(lab.update)
            _share_cpu(lab.machines)
        return lab

    def power_off(self) -> None:
        """Discard the state of the running cluster."""
        if self._running:
            machines = self._running.machines
            machines.power_off(*(member.name for member in machines.members))
        self._running = None

    def _create(self, layout: ClusterLayout) -> DrillLab:
        machines = self._cleanup.enter_context(sets.imported(install(layout, self._kept)))
        upstream = self._cleanup.enter_context(UpstreamDns(machines.lan))
        update = SourceUpdate(machines.image, self._scratch / f"{layout.name}-source")
        return DrillLab(machines, upstream, update.apply)


def install(layout: ClusterLayout, directory: Path) -> Path:
    """Return the folder of `directory` with a cluster's disks, and create it if necessary."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / f"{layout.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not sets.is_exported(directory / layout.name):
            size = layout.control, layout.workers
            with sets.booted(*size, same=True, installed=True, storage=layout.storage) as machines:
                with UpstreamDns(machines.lan):
                    _set_up(InstalledCluster(machines), layout)
                machines.save()
                machines.export(directory / layout.name)
    return directory / layout.name


def _share_cpu(machines: Machines) -> None:
    """Weigh the machines like their programs on the host, because the drills have time limits."""
    machines.set_cpu_weight(_PROGRAMS * len(machines.members))


def _set_up(cluster: InstalledCluster, layout: ClusterLayout) -> None:
    _share_cpu(machines := cluster.machines)
    for name in cluster.names:
        resolv_conf = machines.root(name) / "etc/resolv.conf"
        resolv_conf.write_text(f"nameserver {machines.lan.own_address}\n")
    layout.set_up(cluster)
    for name in cluster.names:
        cluster.run(name, "sh", "-c", "rm -rf /var/tmp/*.deb /var/tmp/debs")
