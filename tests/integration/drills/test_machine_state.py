"""Accidents below Holdfast: disks, links, owners and packages, a lost member and a lost laptop."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.integration.drills.drill import Drill, DrillOutcome, about_machine
from tests.machines import images, packages
from tests.machines.data_disks import DataDisk
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

DATA = "/var/lib/holdfast"
WITH_DATABASE = (*about_machine(FIRST), "statefulsets*/db")


def commands_under(sentence: str, output: str) -> list[str]:
    """Return the commands of the step of `repair` whose sentence contains a text."""
    step = re.search(rf"Next: .*{sentence}.*\n((?: {{11}}.*\n)+)", output)
    assert step, output
    return [line.strip() for line in step[1].splitlines()]


def test_the_data_disk_is_missing_at_boot(single: Drill) -> None:
    single.is_reusable, cluster = False, single.cluster
    single.observer.write_row()
    disk = DataDisk(cluster.machines, FIRST)
    disk.boot_unplugged()
    assert "is not mounted" in single.wait_for_report("installation").cause
    assert "holdfast repair" in cluster.refused("why", "-A")
    advice = cluster.refused("repair", "--yes")
    assert "attach" in advice and not re.search("erases|backup|member remove", advice), advice
    assert not cluster.run(FIRST, "ls", "-A", DATA)
    disk.plug_in()
    assert single.recover(WITH_DATABASE) is DrillOutcome.CURED


def test_the_data_directory_is_a_symbolic_link(single: Drill) -> None:
    single.is_reusable, machines = False, single.cluster.machines
    single.observer.write_row()
    disk = DataDisk(machines, FIRST)

    def link(root: Path) -> None:
        (root / "etc/fstab").write_text("")
        (root / DATA[1:]).rmdir()
        (root / DATA[1:]).symlink_to(disk.contents)

    machines.power_off(FIRST)
    machines.power_on(FIRST, edit=link)
    single.wait_until_well()
    assert single.cluster.holdfast("repair") == "Nothing needs repair.\n"


@pytest.mark.parametrize("accident", ["chown -R 1234:1234", "chmod -R 777"])
def test_the_data_directory_is_given_away(single: Drill, accident: str) -> None:
    cluster = single.cluster
    single.observer.write_row()
    sampled = ("grep", "-F", '".": [999,', f"{DATA}/node/volume-owners.json")
    until(lambda: not cluster.attempt(FIRST, *sampled).returncode, "the volume's sample", 300, 3)
    listing = ("sh", "-c", f"stat -c '%u %g %a' {DATA}/node/volumes/*")
    before = cluster.run(FIRST, *listing)
    cluster.attempt(FIRST, "sh", "-c", f"{accident} {DATA}")
    damaged = cluster.run(FIRST, *listing)
    report = single.wait_for_report("FilesUnusable")
    assert not any(step.erases for each in single.reports() for step in each.steps)
    assert "--restore-volume-owners" in single.type(FIRST, report.steps[0].commands[0])
    assert cluster.run(FIRST, *listing) == damaged
    single.follow(single.wait_for_report("VolumeOwnersChanged").steps[0])
    assert cluster.run(FIRST, *listing) == before
    cluster.holdfast("delete", "pod/db-0")  # PostgreSQL looks at the modes only when it starts.
    single.wait_until_well()
    assert not single.local_reports(FIRST)


def test_the_data_directory_becomes_read_only(single: Drill) -> None:
    single.is_reusable, cluster = False, single.cluster
    cluster.run(FIRST, "mount", "--rbind", DATA, DATA)
    cluster.run(FIRST, "mount", "--options=remount,bind,ro", DATA)
    assert "read-only" in single.wait_for_report("FilesUnusable").cause
    assert single.recover(WITH_DATABASE) is DrillOutcome.CURED


def test_a_file_system_has_no_inodes_left(single: Drill) -> None:
    single.is_reusable, cluster = False, single.cluster
    script = f"""
    mkdir /srv/small
    mount -t tmpfs -o nr_inodes=100,mode=0700 tmpfs /srv/small
    mkdir -m 0700 /srv/small/sessions /srv/small/volumes
    mv {DATA}/node/volumes {DATA}/volumes
    ln -s /srv/small/volumes {DATA}/node/volumes
    seq -f /srv/small/sessions/%g 100 | xargs touch || :
    """
    cluster.run(FIRST, "sh", "-ec", script)
    advice = cluster.refused("repair", "--yes")
    assert "no inodes" in advice
    assert "/srv/small/sessions" in single.type(FIRST, commands_under("inodes", advice)[0])


def test_containerd_is_removed(single: Drill) -> None:
    single.is_reusable, cluster = False, single.cluster
    root = cluster.machines.root(FIRST)
    shutil.copytree(packages.dependencies(images.image("bookworm")), root / "srv/distribution")
    (root / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/distribution ./\n")
    cluster.run(
        FIRST, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-y", "remove", "containerd"
    )
    assert single.recover(about_machine(FIRST)) is DrillOutcome.CURED


def test_an_administrators_laptop_is_lost(single: Drill) -> None:
    cluster, kubeconfig = single.cluster, f"{DATA}/admin.kubeconfig"
    cluster.run(FIRST, "cp", kubeconfig, "/var/tmp/laptop")
    revoked = cluster.attempt(FIRST, "holdfast", "certificate", "revoke", "holdfast-admin")
    assert (revoked.returncode, revoked.stderr) == (0, "")
    assert FIRST in cluster.holdfast("get", "nodes")
    assert "was revoked" in cluster.refused("get", "nodes", "--kubeconfig", "/var/tmp/laptop")
    cluster.run(FIRST, "cp", "/var/tmp/laptop", kubeconfig)
    until(
        lambda: FIRST in cluster.attempt(FIRST, "holdfast", "get", "no").stdout, "a new one", 60, 1
    )
    single.observer.log_in()
    single.wait_until_well()


def test_one_of_two_control_nodes_is_lost(two_members: Drill) -> None:
    drill, cluster = two_members, two_members.cluster
    drill.is_reusable = False
    assert "worse than 1" in cluster.attempt(FIRST, "holdfast", "check").stdout
    cluster.machines.power_off("control-2")
    fixes = cluster.refused("check")
    assert "holdfast recover" in fixes and "holdfast member" not in fixes, fixes
    process = ("systemctl", "show", "--property=MainPID", "holdfast-control")
    before = cluster.run(FIRST, *process)
    advice = cluster.refused("repair", "--yes")
    assert "member remove" not in advice and cluster.run(FIRST, *process) == before
    for line in commands_under("gone for good", advice):
        drill.type(FIRST, line)
    drill.type(FIRST, "holdfast leave --dead control-2")
    del cluster.addresses["control-2"]
    drill.observer.nodes = cluster.names = [FIRST]
    drill.wait_until_well()
