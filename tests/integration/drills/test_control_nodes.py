"""Control nodes get new addresses and lose their data."""

from __future__ import annotations

import json
import re
from functools import partial

import pytest

from tests.integration.ansible.playbooks import run_playbook
from tests.integration.drills.drill import Drill, DrillOutcome, about_machine
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

STORE = "/var/lib/holdfast/control/store.db"
KUBECONFIG = "/var/lib/holdfast/admin.kubeconfig"
CORRUPT = f"""
systemctl stop holdfast-control
dd if=/dev/urandom of={STORE} bs=4096 seek=1 count=64 conv=notrunc
systemctl start --no-block holdfast-control
"""
CORRUPT_AFTER_COPY = f"""
systemctl stop holdfast-control
cp --archive /var/lib/holdfast/control /var/tmp/control
{CORRUPT}
"""
PUT_COPY_BACK = """
systemctl stop holdfast-control
rm -r /var/lib/holdfast/control
mv /var/tmp/control /var/lib/holdfast/control
systemctl start holdfast-control
"""
DELETE_TOMBSTONE = f"""
import sqlite3
with sqlite3.connect("{STORE}") as store:
    assert store.execute("DELETE FROM changes WHERE name = 'deleted' AND value IS NULL").rowcount
"""


def member_ids(drill: Drill) -> set[str]:
    listed = drill.cluster.holdfast("member", "list").split()
    return {word for word in listed if len(word) == 16 and word.isalnum()}


def test_the_only_machine_gets_a_new_address(single: Drill) -> None:
    cluster, containers = single.cluster, single.cluster.containers()
    single.change_address(FIRST)
    for arguments in ((), ("--address", cluster.addresses[FIRST])):
        advice = cluster.refused("init", *arguments)
        assert "holdfast repair" in advice and "leave" not in advice
    assert "--yes" in cluster.refused("repair")
    assert single.recover() is DrillOutcome.CURED
    assert cluster.containers() == containers
    assert cluster.holdfast("repair") == "Nothing needs repair.\n"


def test_the_only_store_is_deleted_under_the_running_control_node(single: Drill) -> None:
    single.is_reusable, containers = False, single.cluster.containers()
    single.cluster.run(FIRST, "rm", "-r", "/var/lib/holdfast/control")
    step = single.wait_for_report("FilesLost").steps[0]
    assert not step.erases
    assert all(FIRST in each.subject or each.reason == "ImageLost" for each in single.reports())
    single.follow(step)
    single.give_up_lost_image()
    single.wait_until_well()
    assert single.cluster.containers() == containers


def test_the_only_store_is_corrupt(single: Drill) -> None:
    single.is_reusable, cluster = False, single.cluster
    cluster.holdfast("backup", "save", "/root/cluster.backup")
    cluster.run(FIRST, "sh", "-ec", CORRUPT)
    single.wait_for_report("installation")
    assert "--from-backup" in cluster.refused("repair", "--yes")
    cluster.refused("repair", "--yes", "--from-backup", "/etc/hostname")
    cluster.run(FIRST, "test", "-s", STORE)
    single.type(FIRST, "holdfast repair --from-backup /root/cluster.backup")
    single.wait_until_well()
    cluster.run(FIRST, "sh", "-c", "ls /var/lib/holdfast/control/images/*/*/blobs/sha256/*")


def test_the_kubeconfig_is_emptied_while_the_control_node_is_stopped(single: Drill) -> None:
    single.cluster.run(FIRST, "sh", "-ec", f"systemctl stop holdfast-control; : >{KUBECONFIG}")
    assert "is empty" in single.wait_for_report("files").cause
    assert single.recover() is DrillOutcome.CURED


def test_the_kubeconfig_is_overwritten(single: Drill) -> None:
    single.cluster.run(FIRST, "sh", "-c", f"echo 'users: [' >{KUBECONFIG}")
    advice = re.search(r"`(mv [^`]+)`", single.cluster.attempt(FIRST, "holdfast", "check").stdout)
    assert advice
    single.type(FIRST, advice[1])
    nodes = partial(single.cluster.attempt, FIRST, "holdfast", "get", "nodes")
    until(lambda: FIRST in nodes().stdout, "the new kubeconfig", poll_s=1)
    single.wait_until_well()


def test_one_control_node_gets_a_new_address(drill: Drill) -> None:
    members = member_ids(drill)
    drill.change_address("control-2")
    assert drill.recover(about_machine("control-2")) is DrillOutcome.CURED
    assert member_ids(drill) == members


def test_all_control_nodes_get_new_addresses(drill: Drill) -> None:
    # A machine is unreachable until its turn, so by default its replicas would fail over.
    drill.is_reusable, toleration = (
        False,
        {"key": "node.kubernetes.io/unreachable", "operator": "Exists"},
    )
    patch = json.dumps({"spec": {"template": {"spec": {"tolerations": [toleration]}}}})
    drill.cluster.holdfast("patch", "deployment/web", "--patch", patch)
    drill.cluster.holdfast("rollout", "status", "deployment/web")
    until(lambda: len(drill.cluster.items("pods")) == 4, "the old pods are gone", 60, 1)
    members, containers = member_ids(drill), drill.cluster.containers()
    for name in drill.cluster.names[:3]:
        drill.change_address(name)
    assert drill.recover() is DrillOutcome.CURED
    assert member_ids(drill) == members
    assert drill.cluster.containers() == containers


def test_the_playbook_moves_all_machines_to_the_inventorys_addresses(drill: Drill) -> None:
    machines = drill.cluster.machines
    for name in drill.cluster.names:
        drill.change_address(name)
    for flags, changes in ((("--check",), True), ((), True), ((), False)):
        result = run_playbook(machines, "repair", *flags, package=machines.directory / "unused")
        assert not result.broken, result.output
        assert all(bool(count) == changes for count in result.changed.values()), result.output
        if not flags:
            drill.wait_until_well()


def test_a_members_store_is_corrupt(drill: Drill) -> None:
    cluster, members = drill.cluster, member_ids(drill)
    cluster.run("control-3", "sh", "-ec", CORRUPT)
    assert drill.recover(about_machine("control-3")) is DrillOutcome.CURED
    assert len(member_ids(drill)) == 3 and len(member_ids(drill) - members) == 1
    cluster.run("control-3", "sh", "-c", f"ls /var/lib/holdfast/set-aside/*{STORE}")


def test_the_data_of_a_replaced_member_is_put_back(drill: Drill) -> None:
    cluster, blames = drill.cluster, about_machine("control-3")
    cluster.run("control-3", "sh", "-ec", CORRUPT_AFTER_COPY)
    assert drill.recover(blames) is DrillOutcome.CURED
    members = member_ids(drill)
    cluster.run("control-3", "sh", "-ec", PUT_COPY_BACK)
    drill.wait_for_report("ControlNodeDown")
    assert "earlier member" in cluster.holdfast("repair", "--dry-run", on="control-3")
    assert drill.recover(blames) is DrillOutcome.CURED
    assert len(member_ids(drill)) == 3 and len(member_ids(drill) - members) == 1
    assert cluster.holdfast("repair", on="control-3") == "Nothing needs repair.\n"


def test_repair_does_not_undo_the_removal_of_a_member(drill: Drill) -> None:
    drill.is_reusable, cluster = False, drill.cluster
    cluster.holdfast("member", "remove", "control-3")
    advice = cluster.refused("repair", "--yes", on="control-3")
    assert "was removed from the cluster" in advice
    assert len(member_ids(drill)) == 2


def test_a_deleted_object_is_back_in_a_members_store(drill: Drill) -> None:
    cluster, members = drill.cluster, member_ids(drill)
    for verb in ("create", "delete"):
        cluster.holdfast(verb, "configmap", "deleted", on="control-3")
    cluster.run("control-3", "systemctl", "stop", "holdfast-control")
    cluster.run("control-3", "/opt/holdfast/current/bin/python3", "-c", DELETE_TOMBSTONE)
    cluster.run("control-3", "systemctl", "start", "--no-block", "holdfast-control")
    assert drill.recover(about_machine("control-3")) is DrillOutcome.CURED
    assert len(member_ids(drill) - members) == 1
    assert "not found" in cluster.refused("get", "configmap/deleted", on="control-3")


def test_join_replaces_a_corrupt_member_only_after_its_removal(drill: Drill) -> None:
    cluster = drill.cluster
    cluster.run("control-3", "sh", "-ec", CORRUPT)
    join = cluster.holdfast("member", "add", "--print-join-command").split()[1:]
    assert "holdfast repair" in cluster.refused(*join, on="control-3")
    cluster.holdfast("member", "remove", "control-3")
    cluster.holdfast(*join, on="control-3")
    drill.wait_until_well()
    assert len(member_ids(drill)) == 3


def test_a_worker_loses_its_credentials(drill: Drill) -> None:
    drill.cluster.run("node-1", "truncate", "-s0", "/var/lib/holdfast/node/credentials/tls.key")
    drill.wait_for_report("FilesLost")
    assert drill.recover(about_machine("node-1")) is DrillOutcome.CURED
