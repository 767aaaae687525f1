"""Install the clusters of the drills once, and boot them from their saved disks as needed.

With HOLDFAST_DRILLS_DIR=DIR, the disks stay in DIR for later runs, which copy the checkout's source
over the installed release if they differ. To remove a cluster, run
`python -m tests.machines down --dir DIR/NAME`.
"""

from __future__ import annotations

import compileall
import contextlib
import os
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bundle import ROOT
from bundle.package.layers import SITE_PACKAGES
from tests.integration.lifecycle import applications
from tests.integration.lifecycle.clusters import FIRST, InstalledCluster
from tests.machines import packages, sets
from tests.machines.sets import Machines

_INSTALL_UFW = "apt-get update && apt-get install --yes --no-remove --no-install-recommends ufw"


class ClusterLayout(NamedTuple):
    """The machines of a cluster, and how it gets its database."""

    name: str
    control: int
    workers: int
    deploy_database: Callable[[InstalledCluster], None]
    storage: bool = False


def _deploy_on_pool(cluster: InstalledCluster) -> None:
    from tests.integration.drills import pools

    pools.set_up(cluster)


SINGLE = ClusterLayout("single", 1, 0, partial(applications.deploy_database, node=FIRST))
REPLICATED = ClusterLayout("drill", 3, 1, partial(applications.deploy_database, node="node-1"))
POOL = ClusterLayout("pool", 1, 2, _deploy_on_pool, storage=True)


class DrillLabs:
    """The clusters of a test session, of which at most one is powered on."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self._cleanup = cleanup
        self._kept = os.environ.get("HOLDFAST_DRILLS_DIR")
        self._installed: dict[str, Machines] = {}
        self._running: Machines | None = None

    def boot(self, layout: ClusterLayout) -> InstalledCluster:
        """Return the cluster with this layout, as the previous test left it if it still runs."""
        machines = self._installed.get(layout.name)
        if machines is None or machines is not self._running:
            self.power_off()
            machines = self._running = machines or self._create(layout)
            if not machines.is_saved:
                _install(machines, layout)
            self._installed[layout.name] = machines
            machines.restore(_copy_source if self._kept else lambda _: None)
        return InstalledCluster(machines)

    def power_off(self) -> None:
        """Discard the state of the running cluster."""
        if self._running:
            self._running.power_off(*(member.name for member in self._running.members))
        self._running = None

    def _create(self, layout: ClusterLayout) -> Machines:
        size = layout.control, layout.workers
        if not self._kept:
            booted = sets.booted(*size, same=True, installed=True, storage=layout.storage)
            return self._cleanup.enter_context(booted)
        if (directory := Path(self._kept, layout.name)).exists():
            if (machines := Machines(directory)).is_saved:
                return machines
            machines.down()
        system = sets.MachineSystem(installed=True, storage=layout.storage)
        return sets.up(directory, *size, colocated=True, system=system)


def _install(machines: Machines, layout: ClusterLayout) -> None:
    cluster = InstalledCluster(machines)
    if not layout.storage:
        packages.offer(machines, "ufw")
        for name in cluster.names:
            cluster.run(name, "env", "DEBIAN_FRONTEND=noninteractive", "sh", "-c", _INSTALL_UFW)
    cluster.create()
    layout.deploy_database(cluster)
    applications.deploy_web(cluster)
    for name in cluster.names:
        cluster.run(name, "sh", "-c", "rm -rf /var/tmp/*.deb /var/tmp/debs")
    machines.save()


def _copy_source(root: Path) -> None:
    installed = root / "usr/lib/holdfast" / SITE_PACKAGES / "holdfast"
    compare = ["diff", "-rq", "-x__pycache__", "-x*.pyi", "-x.*", ROOT / "holdfast", installed]
    if not subprocess.run(compare, stdout=subprocess.DEVNULL, check=False).returncode:
        return
    for package in (ROOT / "holdfast").iterdir():  # The units cannot write their own bytecode.
        compileall.compile_dir(package, quiet=2)
    # After `leave`, the commands `init` and `join` install the package's copy again.
    for release in ("opt/holdfast/current", "usr/lib/holdfast"):
        target = root / release / SITE_PACKAGES / "holdfast"
        subprocess.run(["rsync", "-rLt", "--delete", f"{ROOT}/holdfast/", target], check=False)
