"""The state machine of stopped, ended and kept containers, and its two layouts."""

import itertools

import pytest

from holdfast.api import release
from holdfast.api.apps.v1.apps_pb2 import Deployment
from holdfast.api.core.v1.core_pb2 import Node, Pod
from holdfast.api.objects import run_states
from holdfast.api.objects.run_states import (
    RUN_STATE,
    TRANSITIONS,
    PodRetention,
    PodRun,
    PodRunState,
    ReplicaFailure,
    RunDemand,
    RunEnding,
    RunEvent,
    StateLayout,
    WorkloadRunState,
)

MACHINES = (RunDemand, PodRetention, RunEnding, PodRun)
FAILURE = ReplicaFailure("web-1", "main", exit_code=3, lost=1, replicas=1)
NEW = WorkloadRunState()
STOPPED = WorkloadRunState(RunDemand.STOPPED, 2)
KEPT = STOPPED._replace(pods=PodRetention.KEPT)
COMPLETED = WorkloadRunState(ending=RunEnding.COMPLETED)
FAILED = WorkloadRunState(ending=RunEnding.FAILED, failure=FAILURE)
OVER = WorkloadRunState(ending=RunEnding.OVER)
WORKLOAD_STATES = [
    WorkloadRunState(*fields, FAILURE).trimmed()
    for fields in itertools.product(RunDemand, (0, 2), PodRetention, RunEnding)
]
POD_STATES = [
    PodRunState(run, *files) for run in PodRun for files in (("", ""), ("uid", ""), ("uid", "a,b"))
]


def deployment(state, replicas, layout=StateLayout.ONE_KEY):
    message = Deployment()
    message.spec.replicas = replicas
    run_states.store(message, state, layout)
    return message


def ended(code):
    pod = Pod()
    pod.metadata.name, pod.status.phase = "web-2", "Failed" if code else "Succeeded"
    pod.status.containerStatuses.add(name="main").state.terminated.exitCode = code
    return pod


def old_keys(**values):
    return {f"holdfast.dev/{key.replace('_', '-')}": value for key, value in values.items()}


def test_the_table_has_every_state_and_every_event():
    assert [*TRANSITIONS] == [state for machine in MACHINES for state in machine]
    assert {event for moves in TRANSITIONS.values() for event in moves} == {*RunEvent}


@pytest.mark.parametrize("machine", MACHINES)
def test_a_machine_reaches_all_of_its_states_and_no_others(machine):
    first, *_ = machine
    reached = {to for state in machine for to in TRANSITIONS[state].values()}
    assert reached | {first} == {*machine}


@pytest.mark.parametrize(
    ("before", "event", "after"),
    [
        (KEPT, RunEvent.START, WorkloadRunState(pods=PodRetention.KEPT)),
        (STOPPED, RunEvent.CREATE, WorkloadRunState(RunDemand.CREATED, 2)),
        (WorkloadRunState(RunDemand.CREATED), RunEvent.STOP, WorkloadRunState(RunDemand.CREATED)),
        (COMPLETED, RunEvent.STOP, COMPLETED._replace(demand=RunDemand.STOPPED)),
        (FAILED, RunEvent.REVIVE, OVER),
    ],
)
def test_an_event_moves_only_the_machines_that_know_it(before, event, after):
    assert before.after(event) == after


@pytest.mark.parametrize(
    ("state", "replicas", "cleared"),
    [
        (KEPT, 0, KEPT),
        (KEPT, 1, STOPPED),
        (COMPLETED, 0, COMPLETED),
        (COMPLETED, 1, NEW),
        (FAILED, 1, FAILED),
        (FAILED, 0, NEW),
        (FAILED, 2, NEW),
        (OVER, 1, NEW),
    ],
)
def test_the_spec_has_the_last_word(state, replicas, cleared):
    message = deployment(state, replicas)
    assert run_states.cleared(message) == cleared
    assert run_states.was_started_again(message) == (cleared != state)


@pytest.mark.parametrize(
    ("state", "replicas", "code", "after"),
    [
        (NEW, 2, 0, NEW),
        (NEW, 1, 0, COMPLETED),
        (WorkloadRunState(pods=PodRetention.KEPT), 1, 0, COMPLETED),
        (OVER, 2, 4, FAILED._replace(failure=ReplicaFailure("web-2", "main", 4, 1, 1))),
        (FAILED, 1, 4, FAILED._replace(failure=ReplicaFailure("web-2", "main", 4, 2, 0))),
        (FAILED, 1, 0, FAILED._replace(failure=FAILURE._replace(replicas=0))),
        (FAILED, 3, 0, NEW),
    ],
)
def test_the_end_of_a_pod(state, replicas, code, after):
    assert run_states.after_end(deployment(state, replicas), ended(code), replicas - 1) == after


@pytest.mark.parametrize(("first", "second"), [*itertools.permutations(StateLayout)])
def test_every_state_survives_each_layout_and_replaces_the_other(first, second):
    for state in WORKLOAD_STATES:
        message = deployment(FAILED._replace(demand=RunDemand.CREATED), 0, first)
        run_states.store(message, state, second)
        assert run_states.workload_state(message.metadata.annotations) == state
        assert message == deployment(state, 0, second)
    for pod_state in POD_STATES:
        pod = Pod()
        run_states.store(pod, PodRunState(PodRun.HALTED, "other", "c"), first)
        run_states.store(pod, pod_state, second)
        assert run_states.pod_state(pod) == pod_state


def test_the_stored_form():
    text = '{"demand":"Stopped","replicas":2,"pods":"Kept"}'
    assert deployment(KEPT, 0).metadata.annotations == {RUN_STATE: text}
    assert not deployment(NEW, 0).metadata.annotations


@pytest.mark.parametrize(
    ("state", "annotations"),
    [
        (KEPT, old_keys(stopped="2", keep_pods="true")),
        (WorkloadRunState(RunDemand.CREATED), old_keys(stopped="0", never_started="true")),
        (COMPLETED, old_keys(completed="true")),
        (OVER, old_keys(failed="over")),
        (
            FAILED,
            old_keys(
                failed='{"pod": "web-1", "container": "main", "exit_code": 3, "lost": 1,'
                ' "replicas": 1}'
            ),
        ),
    ],
)
def test_a_workload_has_the_keys_of_0_5_0(state, annotations):
    assert deployment(state, 0, StateLayout.OLD_KEYS).metadata.annotations == annotations
    assert run_states.workload_state(annotations) == state


@pytest.mark.parametrize(
    ("state", "annotations"),
    [
        (PodRunState(PodRun.HALTED), old_keys(stop="true", completed="true")),
        (PodRunState(PodRun.ENDED), old_keys(completed="true")),
        (
            PodRunState(files_from="u", changed="a"),
            old_keys(files_from="u", changed_containers="a"),
        ),
    ],
)
def test_a_pod_has_the_keys_of_0_5_0(state, annotations):
    pod = Pod()
    run_states.store(pod, state, StateLayout.OLD_KEYS)
    assert pod.metadata.annotations == annotations


def test_a_stop_by_an_old_client_is_added_to_the_new_annotation():
    annotations = {**deployment(COMPLETED, 0).metadata.annotations, **old_keys(stopped="2")}
    assert run_states.workload_state(annotations) == STOPPED._replace(ending=RunEnding.COMPLETED)


@pytest.mark.parametrize(
    "text",
    [
        *("", "{", "[]", "1", "[" * 100_000),
        *('{"demand":"Gone","run":"Gone"}', '{"demand":[],"run":[]}', '{"files_from":1}'),
        *('{"demand":"Stopped","replicas":-1}', '{"demand":"Stopped","replicas":"1"}'),
        '{"files_from":"\\ud800"}',
    ],
    ids=lambda text: text[:40],
)
def test_an_invalid_annotation_is_no_state(text):
    pod = Pod()
    pod.metadata.annotations[RUN_STATE] = text
    assert run_states.workload_state({RUN_STATE: text}) == NEW
    assert run_states.pod_state(pod) == PodRunState()


@pytest.mark.parametrize("failure", ["null", "[]", "{}", '{"pod":"a","container":1}'])
def test_an_invalid_failure_is_over(failure):
    text = f'{{"ending":"Failed","failure":{failure}}}'
    assert run_states.workload_state({RUN_STATE: text}) == OVER
    assert run_states.workload_state(old_keys(failed=failure)) == OVER


@pytest.mark.parametrize(
    ("storage_format", "features", "layout"),
    [
        (release.KNOWN, [run_states.FEATURE], StateLayout.ONE_KEY),
        (release.KNOWN, [], StateLayout.OLD_KEYS),
        (release.OLDEST_FORMAT, [run_states.FEATURE], StateLayout.OLD_KEYS),
    ],
)
def test_a_pod_has_one_key_only_if_all_readers_know_it(storage_format, features, layout):
    node = Node()
    node.status.declaredFeatures.extend(features)
    assert run_states.pod_layout(storage_format, node) is layout
