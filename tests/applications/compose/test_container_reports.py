"""What `compose events` and `compose top` make of a pod's status, and of a container's /proc."""

from __future__ import annotations

import os
import subprocess
import time

import pytest

from holdfast.api.core.v1.core_pb2 import Container, ContainerStatus, Pod
from holdfast.applications.commands.compose import container_events, process_tables
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations.containers import ProjectContainer


def _container(*runs: int | None) -> ProjectContainer:
    """Each run is an exit code, or None if it is in progress."""
    status = ContainerStatus(containerID=str(len(runs)))
    states = zip(reversed([*enumerate(runs, 1)]), (status.state, status.lastState), strict=False)
    for (number, code), state in states:
        if code is None:
            state.running.SetInParent()
        else:
            state.terminated.containerID, state.terminated.exitCode = str(number), code
    pod = Pod()
    pod.status.containerStatuses.append(status)
    return ProjectContainer("shop-web-1", "web", 1, DockerState.RUNNING, Container(), pod)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (None, (), [("create", None)]),
        (None, (0,), [("create", None), ("start", None), ("die", 0)]),
        ((), (None,), [("start", None)]),
        ((None,), (None,), []),
        ((None,), (0,), [("die", 0)]),
        ((None,), (3, None), [("die", 3), ("start", None)]),
        ((3, None), (3, 4), [("die", 4)]),
    ],
)
def test_each_start_and_exit_is_reported_once(
    before: tuple[int | None, ...] | None,
    after: tuple[int | None, ...],
    expected: list[tuple[str, int | None]],
) -> None:
    earlier = None if before is None else _container(*before)
    events = container_events.between(earlier, _container(*after))
    assert [(each.action, each.exit_code) for each in events] == expected


def test_the_process_table_has_this_process_but_not_its_reader() -> None:
    output = subprocess.run(process_tables.COMMAND, capture_output=True, check=False).stdout
    rows = process_tables.parse(output.decode(errors="replace"), time.time())
    by_pid = {int(row["PID"]): row for row in rows}
    assert by_pid[os.getpid()]["PPID"] == str(os.getppid())
    assert int(output.split()[0]) not in by_pid
