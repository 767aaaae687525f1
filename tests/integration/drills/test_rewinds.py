"""Drills in which control nodes come back from a provider's snapshots."""

from __future__ import annotations

import pytest

from tests.integration.drills.drill import Drill, DrillOutcome
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

LOST = "{apiVersion: v1, kind: ConfigMap, metadata: {name: %s-%d}}\n"
MEMBERS = ("control-1", "control-2", "control-3")


def write(drill: Drill, prefix: str, count: int) -> None:
    objects = "---\n".join(LOST % (prefix, number) for number in range(count))
    drill.cluster.apply(objects)


def recover(drill: Drill) -> None:
    """Check that everything works by itself, and that the notice's own step ends it."""
    drill.is_reusable = False
    until(lambda: not drill.observer.symptoms(), "the nodes follow the rewound cluster", 180)
    report = drill.wait_for_report("ClusterRewound")
    assert "by about" in report.cause and "at least" in report.cause
    assert drill.recover(["cluster/history"]) is DrillOutcome.CURED
    assert [step.commands for step in drill.taken] == [report.steps[0].commands]


def test_the_only_control_node_is_restored_from_a_snapshot(with_worker: Drill) -> None:
    drill, machines = with_worker, with_worker.cluster.machines
    machines.take_snapshot("control-1")
    write(drill, "lost", 160)
    assert not drill.observer.symptoms()
    machines.restore_snapshot("control-1")
    recover(drill)
    write(drill, "new", 320)  # Without a gap, this would pass the lost revisions.
    drill.wait_until_well()


def test_all_control_nodes_are_restored_from_different_moments(drill: Drill) -> None:
    cluster, machines = drill.cluster, drill.cluster.machines
    for name in reversed(MEMBERS):
        machines.take_snapshot(name)
        write(drill, f"after-{name}", 5)
    assert not drill.observer.symptoms()
    # The newest disk returns after the others have a leader.
    cluster.run("control-1", "systemctl", "stop", "holdfast-control")
    machines.restore_snapshot(*MEMBERS[1:])
    create = ("holdfast", "create", "configmap", "new")
    until(lambda: not cluster.attempt("control-2", *create).returncode, "two have a leader", 180)
    machines.restore_snapshot("control-1")
    recover(drill)
    assert cluster.run("control-1", "find", "/var/lib/holdfast/control/diverged", "-type", "f")
    cluster.holdfast("member", "transfer", "control-1")
    drill.wait_until_well()
