"""Accidents after which everything looks alive, but a node does not do what is on record."""

from __future__ import annotations

import json
import time

import pytest

from holdfast.api.objects.storage import directories
from tests.integration.drills.drill import EFFECT_S, Drill, DrillOutcome
from tests.support.installed_cluster import FIRST, WAIT_S
from tests.support.manifests import NOTES, READ_NOTE, WRITE_NOTE
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

WORKER = "node-1"


def wait_for_report(drill: Drill, reason: str):
    """Return a report, while the observer's pods keep looking up outside names."""

    def find():
        drill.observer.symptoms()
        return next((report for report in drill.reports() if report.reason == reason), None)

    return until(find, reason, EFFECT_S, 1)


def used_at(drill: Drill) -> int:
    (volume,) = drill.cluster.items("persistentvolumes")
    return int(volume["metadata"]["annotations"].get(directories.USED_AT, 0))


def test_the_upstream_dns_server_is_dead(single: Drill) -> None:
    single.upstream.is_answering = False
    assert single.upstream.address in wait_for_report(single, "UpstreamDNSFailing").cause
    single.upstream.is_answering = True
    single.wait_until_well()


def test_resolv_conf_is_emptied(single: Drill) -> None:
    single.cluster.run(FIRST, "sh", "-c", ": >/etc/resolv.conf")
    single.follow(wait_for_report(single, "NoUpstreamDNS").steps[0])
    single.wait_until_well()


def test_containerd_hangs(single: Drill) -> None:
    single.cluster.run(FIRST, "systemctl", "kill", "--kill-who=main", "-s", "STOP", "containerd")
    assert single.recover([f"nodes/{FIRST}"]) is DrillOutcome.CURED


def test_containerd_loses_its_state_and_the_machine_reboots_twice(single: Drill) -> None:
    script = "find /run/containerd -xdev ! -type d -delete; systemctl restart containerd"
    single.is_reusable = False
    single.cluster.run(FIRST, "sh", "-ec", script)
    single.wait_until_well()  # The observer counts the containers on each volume.
    for _ in range(10):
        single.observer.write_row()
    machines = single.cluster.machines
    for _ in range(2):
        machines.run(FIRST, "systemctl", "--no-block", "poweroff")
        until(lambda: not machines.on(FIRST), "the shutdown", WAIT_S, 0.5)
        machines.power_on(FIRST)
        until(lambda: not single.observer.symptoms(), "a working cluster", WAIT_S, 1)
    # The observer's own requests have failed during the boot, so that report is true.
    assert {report.reason for report in single.reports()} <= {"RequestsFail"}, (
        "a reboot is no crash"
    )
    single.wait_until_well()


def test_the_cluster_forgets_a_volume(with_worker: Drill) -> None:
    drill, cluster = with_worker, with_worker.cluster
    drill.is_reusable = False
    manifest = json.loads(NOTES)
    manifest["spec"]["template"]["spec"]["nodeSelector"] = {"kubernetes.io/hostname": WORKER}
    apply = ("apply", "-f", "-", "--wait", "--timeout=5m")
    cluster.machines.take_snapshot(FIRST)
    cluster.holdfast(*apply, stdin=json.dumps(manifest))
    cluster.holdfast(*WRITE_NOTE)
    cluster.machines.restore_snapshot(FIRST)
    until(lambda: not drill.observer.symptoms(), "a working cluster", WAIT_S, 1)
    cluster.holdfast(*apply, stdin=json.dumps(manifest))
    report = drill.wait_for_report("VolumeForgotten")
    assert "default/data-notes-0" in report.cause
    drill.follow(report.steps[0])
    until(lambda: cluster.attempt(FIRST, "holdfast", *READ_NOTE).stdout, "the note", WAIT_S, 1)
    assert "VolumeForgotten" not in [report.reason for report in drill.reports()]
    drill.observer.check_rows()


def test_a_workers_disk_is_restored_but_a_power_cut_is_no_loss(with_worker: Drill) -> None:
    drill, machines = with_worker, with_worker.cluster.machines
    drill.is_reusable = False
    until(lambda: used_at(drill), "the first record", WAIT_S, 1)
    rows = set(drill.observer.rows)
    machines.take_snapshot(WORKER)
    taken_at = time.time()
    until(lambda: used_at(drill) > taken_at, "a later record", WAIT_S, 0.2)
    machines.power_off(WORKER)
    machines.power_on(WORKER)
    drill.wait_until_well(WAIT_S)
    drill.observer.rows = rows
    machines.restore_snapshot(WORKER)
    report = drill.wait_for_report("VolumeRewound", WAIT_S)
    assert report.subject == "persistentvolumeclaims/default/data-db-0"
    drill.follow(report.steps[0])
    drill.wait_until_well(WAIT_S)
