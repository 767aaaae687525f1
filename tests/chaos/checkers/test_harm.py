"""Test that the chaos checkers detect harm to pods and volumes, and accept what is allowed.

`good` returns the observations of a run without violations. In it, node-1 has a power cut, and all
control nodes are then down (an outage) from second 40 to 50. `broken` returns the violations by the
numbers of the promises in docs/ARCHITECTURE.md:

- I7: pods keep running without control nodes.
- I11: a short silence (a node's pause, partition or disk stall of under a minute) makes no Job
  fail, and a pod is deleted during it only after it has been replaced. A one-time pod (one with
  `restartPolicy: Never`) runs only once.
- I12: a volume's data is never replaced by an empty directory.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.batch.v1 import batch_pb2 as batch
from holdfast.api.core.v1 import core_pb2 as core
from tests.chaos.checkers.pods import FINISHING, HOSTNAME
from tests.chaos.checkers.sample import OUTAGE, PROCESSES, good, object_change, one_time_pod, pod
from tests.chaos.checkers.violations import broken
from tests.chaos.evidence import Evidence, InjectedFault, ObjectChange, PodProcess, ProcessSnapshot
from tests.chaos.faults import NODE, Fault, Kind, Shape

WEB, ONCE, STATEFUL, DATABASE = PROCESSES
"""The pod processes on node-2. STATEFUL belongs to a StatefulSet, and ONCE is a one-time pod."""
PAUSE = Fault(Kind.PAUSE, ("node-2",), NODE)
SILENCES = [
    PAUSE,
    Fault(Kind.CUT, ("node-2",), shape=Shape.ALONE),
    Fault(Kind.STALL, ("node-2",), NODE),
]
RESOURCES = {core.Pod: "pods", apps.ReplicaSet: "replicasets.apps", batch.Job: "jobs.batch"}

Change = tuple[float, core.Pod | apps.ReplicaSet | batch.Job | str]
"""The time and new version of an object. A string is the name of a deleted pod."""


def with_changes(evidence: Evidence, *changes: Change) -> Evidence:
    """Add these changes to the evidence as watch events, and return it."""
    for revision, (at_s, message) in enumerate(changes, 100):
        if isinstance(message, str):
            evidence.object_changes.append(
                ObjectChange(at_s, revision, "pods", "chaos", message, None)
            )
        else:
            evidence.object_changes.append(
                object_change(at_s, revision, RESOURCES[type(message)], message)
            )
    return evidence


def swap_process(evidence: Evidence, from_s: float, old: PodProcess, *new: PodProcess) -> Evidence:
    """Replace a process on node-2 with others, or with none, from some time on."""
    evidence.snapshots = [
        snapshot._replace(pods=(*(p for p in snapshot.pods if p != old), *new))
        if snapshot.at_s >= from_s
        else snapshot
        for snapshot in evidence.snapshots
    ]
    return evidence


def silent_run(fault: Fault = PAUSE) -> Evidence:
    """Return a run in which node-2 is silent from second 30 to second 34."""
    evidence = good()
    evidence.injected.insert(1, InjectedFault(fault, 30.0, 34.0, 34.5))
    evidence.settlings.insert(1, evidence.settlings[0]._replace(at_s=35.0, took_s=1.0))
    return evidence


def mark_deleted(message: core.Pod) -> core.Pod:
    message.metadata.deletionTimestamp.seconds = 1
    return message


def replica(name: str, node_name: str = "node-2", ready: bool = True, kind: str = "ReplicaSet"):
    replica_pod = pod(name, node_name, cpu="0")
    replica_pod.metadata.ownerReferences.add(kind=kind, name="set", controller=True)
    replica_pod.status.conditions[0].status = str(ready)
    return replica_pod


def replica_set(replicas: int) -> apps.ReplicaSet:
    return apps.ReplicaSet(metadata={"name": "set"}, spec={"replicas": replicas})


def job(node_name: str, failed: bool) -> batch.Job:
    job = batch.Job(metadata={"name": "job"})
    job.spec.template.spec.nodeSelector[HOSTNAME] = node_name
    job.status.conditions.add(type="Failed", status=str(failed))
    return job


def restarted_pod() -> core.Pod:
    bare_pod = one_time_pod()
    bare_pod.status.containerStatuses.add(restartCount=1)
    return bare_pod


@pytest.mark.parametrize(
    ("from_s", "new", "outcome"),
    [
        (45, [], "stopped"),
        (45, [STATEFUL._replace(process="boot/9")], "was restarted"),
        (45, [STATEFUL._replace(uid="next", process="boot/9")], "stopped"),
        (51, [], "stopped"),
    ],
)
def test_interrupting_a_pod_in_an_outage_is_a_violation(
    from_s: int, new: list[PodProcess], outcome: str
) -> None:
    violations = broken(swap_process(good(), from_s, STATEFUL, *new))
    assert violations == {"I7": [f"pod member-0 on node-2 {outcome} because of an outage"]}


@pytest.mark.parametrize("from_s", [30, 55])
def test_a_pod_may_stop_outside_an_outage(from_s: int) -> None:
    assert not broken(swap_process(good(), from_s, STATEFUL))


def test_returning_control_nodes_must_not_stop_a_pod() -> None:
    evidence = good()
    evidence.injected[1] = replace(OUTAGE, undone_s=160.0, back_s=162.0)
    evidence.snapshots.append(ProcessSnapshot(172.0, "node-2", PROCESSES[1:]))
    with_changes(evidence, (171.0, mark_deleted(pod("web-1", "node-2"))))
    assert broken(evidence) == {"I7": ["pod web-1 on node-2 stopped because of an outage"]}


@pytest.mark.parametrize("ending", [mark_deleted(pod("web-1")), pod("web-1", app=FINISHING)])
def test_a_pod_that_was_ending_anyway_may_stop_in_an_outage(ending: core.Pod) -> None:
    assert not broken(swap_process(with_changes(good(), (39.0, ending)), 45, WEB))


@pytest.mark.parametrize("fault", SILENCES, ids=str)
@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        (mark_deleted(one_time_pod()), "was deleted"),
        ("once", "was deleted"),
        (one_time_pod(phase="Failed"), "failed"),
    ],
    ids=["terminating", "gone", "failed"],
)
def test_losing_a_bare_pod_in_a_short_silence_is_a_violation(
    fault: Fault, change: core.Pod | str, outcome: str
) -> None:
    violations = broken(with_changes(silent_run(fault), (33.0, change)))
    assert violations == {"I11": [f"pod once on node-2 {outcome} without a replacement ({fault})"]}


@pytest.mark.parametrize("fault", SILENCES, ids=str)
def test_a_job_failing_in_a_short_silence_is_a_violation(fault: Fault) -> None:
    evidence = with_changes(
        silent_run(fault), (1.0, job("node-2", False)), (37.0, job("node-2", True))
    )
    assert broken(evidence) == {"I11": [f"Job job on node-2 failed ({fault})"]}


def test_losing_a_stateful_pod_in_a_short_silence_is_a_violation() -> None:
    member = replica("member-0", kind="StatefulSet")
    successor = replica("member-0", "node-1", kind="StatefulSet")
    successor.metadata.uid = "next"
    (violation,) = broken(with_changes(silent_run(), (1.0, member), (33.0, successor)))["I11"]
    assert violation.startswith("pod member-0 on node-2 was deleted without a replacement")


def test_a_power_cut_may_end_one_time_pods_however_late_that_is_reported() -> None:
    """The pods ended in node-1's power cut, but their status changes only at second 36."""
    before = [(1.0, job("node-1", False)), (1.0, one_time_pod("other", "node-1"))]
    after = [(36.0, job("node-1", True)), (36.0, one_time_pod("other", "node-1", "Failed"))]
    assert not broken(with_changes(silent_run(), *before, *after))


def test_a_pod_may_be_lost_when_its_node_is_silent_for_a_minute() -> None:
    evidence = with_changes(silent_run(), (33.0, "once"))
    evidence.injected[1] = InjectedFault(PAUSE, 30.0, 90.0, 91.0)
    assert not broken(evidence)


NEW, STARTING = replica("new", "node-1"), replica("new", "node-1", ready=False)
# Maps a test ID to the changes during a silence and the pods that must be reported as lost. Pods
# "a" and "b" are the two replicas at the start. In a change, a bare name means a deletion.
REPLACEMENTS: dict[str, tuple[list[Change], list[str]]] = {
    "no replacement": ([(33.0, "a")], ["a"]),
    "a replacement that is not Ready": ([(32.0, STARTING), (33.0, "a"), (34.0, NEW)], ["a"]),
    "a Ready replacement": ([(32.0, NEW), (33.0, "a")], []),
    "one replacement for two": ([(32.0, NEW), (33.0, "a"), (33.0, "b")], ["b"]),
    "the node returns first": ([(32.0, STARTING), (35.0, "new")], []),
    "the node returns and a Ready replacement goes": ([(32.0, NEW), (35.0, "new")], []),
    "a rolling update": ([(32.0, replica_set(1)), (33.0, "a")], []),
}


@pytest.mark.parametrize(("changes", "lost"), REPLACEMENTS.values(), ids=REPLACEMENTS)
def test_a_replica_may_be_deleted_only_once_replaced(
    changes: list[Change], lost: list[str]
) -> None:
    start = [(1.0, replica_set(2)), (1.0, replica("a")), (1.0, replica("b"))]
    violations = broken(with_changes(silent_run(), *start, *changes)).get("I11", [])
    assert [sentence.split()[1] for sentence in violations] == lost


def test_a_second_process_of_a_one_time_pod_is_a_violation() -> None:
    evidence = swap_process(good(), 20, ONCE, ONCE._replace(process="next boot/2"))
    assert broken(evidence) == {
        "I11": ["pod once has restartPolicy Never, but ran again on node-2"]
    }


@pytest.mark.parametrize(
    ("versions", "outcome"),
    [
        ([one_time_pod(phase="Succeeded"), one_time_pod()], "went from Succeeded to Running"),
        (
            [one_time_pod(phase="Failed"), one_time_pod(phase="Pending")],
            "went from Failed to Pending",
        ),
        ([restarted_pod(), restarted_pod()], "reports a restart"),
    ],
)
def test_a_second_run_in_the_status_of_a_one_time_pod_is_a_violation(
    versions: list[core.Pod], outcome: str
) -> None:
    evidence = with_changes(good(), *((20.0, version) for version in versions))
    assert broken(evidence) == {"I11": [f"pod once has restartPolicy Never, but {outcome}"]}


@pytest.mark.parametrize("uid", [DATABASE.uid, "next"])
@pytest.mark.parametrize(
    ("data_id", "expected"),
    [
        ("first", {}),
        ("second", {"I12": ["pod database-0 started on node-2 without its volume's data"]}),
    ],
)
def test_a_restarted_pod_must_find_its_volume_data(
    uid: str, data_id: str, expected: dict[str, list[str]]
) -> None:
    new_process = PodProcess(DATABASE.name, uid, "boot/9", data_id)
    assert broken(swap_process(good(), 20, DATABASE, new_process)) == expected
