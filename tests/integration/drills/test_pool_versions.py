"""A machine of the pool goes from the Ceph of Debian 12 to that of Debian 13."""

from __future__ import annotations

import re
import shutil

import pytest

from tests.integration.drills.drill import Drill
from tests.integration.drills.pool_space import DISKS, GIB, TEAM, as_team, wait_for
from tests.machines import packages
from tests.support.installed_cluster import FIRST

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

PACKAGES = (
    *("ceph-mon", "ceph-osd", "ceph-mgr", "ceph-mds", "ceph-fuse"),
    *("qemu-system-common", "qemu-block-extra", "qemu-utils", "xfsprogs"),
)
INSTALL = """
export DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp
echo 'deb [trusted=yes] file:/srv/trixie ./' >/etc/apt/sources.list
apt-get update
printf 'path-exclude=/usr/share/%s/*\\n' doc locale >/etc/dpkg/dpkg.cfg.d/test
apt-get --yes --no-install-recommends install eatmydata
eatmydata apt-get --yes --no-install-recommends -o Dpkg::Options::=--force-confold install "$@"
"""


def upgrade(pool: Drill, name: str) -> None:
    """Follow the guide, but upgrade only the pool's packages and what they need."""
    cluster = pool.cluster
    repository = packages.repository_for(cluster.machines.image, "trixie", [*PACKAGES, "eatmydata"])
    shutil.copytree(repository, cluster.machines.root(name) / "srv/trixie")
    pool.type(FIRST, f"holdfast drain {name} --ignore-daemonsets --timeout=5m")
    cluster.run(name, "sh", "-ec", INSTALL, "sh", *PACKAGES)
    (step,) = pool.wait_for_report("EngineRestartNeeded").steps
    pool.follow(step)
    cluster.holdfast("uncordon", name)
    wait_for(pool, "a whole pool", lambda now: all(node.get("okToStop") for node in now["nodes"]))


def test_one_machine_gets_a_newer_release(pool: Drill) -> None:
    pool.is_reusable, cluster = False, pool.cluster
    upgrade(pool, "node-2")
    report = pool.wait_for_report("EngineVersionsDiffer")
    assert re.search(r"16\.\S+ on control-1, node-1; 18\.\S+ on node-2", report.cause)

    manifest = TEAM.read_text().replace("250Mi", "300Mi")
    manifest += "  nodeSelector: {kubernetes.io/hostname: node-2}\n"
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=5m", stdin=manifest)
    as_team(pool, "date | dd of=/uploads/now conv=fsync")
    features = pool.type("node-2", "xfs_info $(findmnt -lnt xfs -o TARGET | grep globalmount)")
    assert {"rmapbt=0", "nrext64=0", "exchange=0", "parent=0"} <= {*re.split(r"[\s,]", features)}
    pool.type(FIRST, "holdfast storage usage")

    cluster.run("node-2", "sh", "-ec", f"truncate --size=30G {DISKS}/*/block")
    wait_for(
        pool,
        "the growth of the newer release's disk",
        lambda now: (
            now["phase"] == "Healthy"
            and any(disk["capacityBytes"] - disk["usedBytes"] > 29 * GIB for disk in now["disks"])
        ),
    )
    assert not pool.observer.symptoms()
    pool.observer.check_rows()
