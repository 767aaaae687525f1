"""Conformance tests for the lifecycle of sandboxes and containers in a container runtime.

The fixture `lab` is a `Lab`: the runtime under test, with helpers. `lab.pod` returns a sandbox
spec, `lab.container` creates a container, and `lab.running` starts a sandbox with one container.
`lab.end` makes a container exit, and `lab.ended` waits for that. `recorder.wait_for(id, 2)` waits
for two events of a container or sandbox: its start and its exit.
"""

from __future__ import annotations

import asyncio

import pytest

from holdfast.runtime.interface import (
    ContainerRuntimeError,
    ContainerSpec,
    ContainerState,
    RuntimeErrorCode,
    RuntimeEventKind,
)
from tests.runtime.conformance.lab import UNKNOWN_ID, RuntimeEventRecorder, fails


class Containers:
    """States, events and termination of sandboxes and containers."""

    async def test_the_life_of_a_container(self, lab):
        runtime = lab.runtime
        sandbox_id = await runtime.run_sandbox(lab.pod("life"))
        sandbox = await runtime.sandbox_status(sandbox_id)
        assert sandbox.ready
        assert sandbox.ip.count(".") == 3
        assert (sandbox.name, sandbox.uid, sandbox.attempt) == ("life", "uid-life", 0)
        container_id = await lab.container("life", sandbox_id)
        status = await runtime.container_status(container_id)
        assert (status.state, status.started_at) == (ContainerState.CREATED, 0)
        await runtime.start_container(container_id)
        status = await runtime.container_status(container_id)
        assert (status.state, status.finished_at) == (ContainerState.RUNNING, 0)
        assert status.started_at >= status.created_at > 0
        (summary,) = await runtime.list_containers()
        assert (summary.id, summary.sandbox_id) == (container_id, sandbox_id)
        assert (summary.name, summary.attempt, summary.state) == ("main", 0, ContainerState.RUNNING)
        assert summary.annotations["example.com/note"] == "life"
        await runtime.stop_container(container_id, 10)
        status = await runtime.container_status(container_id)
        assert status.state is ContainerState.EXITED
        assert status.finished_at >= status.started_at
        await runtime.remove_container(container_id)
        await lab.remove(sandbox_id)
        assert await runtime.list_sandboxes() == []
        assert await runtime.list_containers() == []

    @pytest.mark.parametrize(("code", "reason"), [(0, "Completed"), (3, "Error")])
    async def test_a_container_that_ends_by_itself(self, lab, code, reason):
        async with RuntimeEventRecorder(lab.runtime) as recorder:
            sandbox_id, container_id = await lab.running("ends")
            await lab.end(container_id, code)
            _, event = await recorder.wait_for(container_id, 2)
        assert (event.kind, event.exit_code) == (RuntimeEventKind.EXITED, code)
        status = await lab.ended(container_id)
        assert (status.state, status.exit_code) == (ContainerState.EXITED, code)
        assert status.reason == reason
        assert status.finished_at == pytest.approx(event.at, abs=1)
        assert (await lab.runtime.sandbox_status(sandbox_id)).ready
        await fails(lab.runtime.start_container(container_id), RuntimeErrorCode.FAILED)
        await lab.remove(sandbox_id)

    async def test_events_arrive_in_order(self, lab):
        async with RuntimeEventRecorder(lab.runtime) as recorder:
            sandbox_id, container_id = await lab.running("events")
            await lab.runtime.exec_sync(container_id, ("true",), 10)  # An exec causes no event.
            await lab.runtime.stop_container(container_id, 10)
            await recorder.wait_for(container_id, 2)
            await lab.runtime.stop_sandbox(sandbox_id)
            await recorder.wait_for(sandbox_id, 2)
        assert [(event.kind, event.id) for event in recorder.events] == [
            (RuntimeEventKind.STARTED, sandbox_id),
            (RuntimeEventKind.STARTED, container_id),
            (RuntimeEventKind.EXITED, container_id),
            (RuntimeEventKind.EXITED, sandbox_id),
        ]
        times = [event.at for event in recorder.events]
        assert times == sorted(times)
        await lab.remove(sandbox_id)

    async def test_stopping_a_sandbox_ends_its_containers(self, lab):
        sandbox_id, container_id = await lab.running("stop")
        await lab.runtime.stop_sandbox(sandbox_id)
        await lab.runtime.stop_sandbox(sandbox_id)
        assert not (await lab.runtime.sandbox_status(sandbox_id)).ready
        status = await lab.runtime.container_status(container_id)
        assert (status.state, status.exit_code) == (ContainerState.EXITED, 137)
        await lab.runtime.remove_sandbox(sandbox_id)
        await lab.runtime.remove_sandbox(sandbox_id)
        await fails(lab.runtime.container_status(container_id), RuntimeErrorCode.NOT_FOUND)

    async def test_a_container_can_be_removed_twice_at_once(self, lab):
        sandbox_id, container_id = await lab.running("ended")
        await lab.runtime.stop_container(container_id, 10)
        await asyncio.gather(*(lab.runtime.remove_container(container_id) for _ in range(4)))
        assert await lab.runtime.list_containers() == []
        await lab.remove(sandbox_id)

    async def test_stop_and_remove_are_idempotent(self, lab):
        sandbox_id, container_id = await lab.running("ended")
        for _ in range(2):
            await lab.runtime.stop_container(container_id, 10)
        for _ in range(2):
            await lab.runtime.remove_container(container_id)
        await lab.runtime.stop_container(container_id, 10)
        running = await lab.container("ended", sandbox_id, "other")
        await lab.runtime.start_container(running)
        await lab.runtime.remove_container(running)  # A running container can be removed too.
        assert await lab.runtime.list_containers() == []
        await lab.remove(sandbox_id)

    async def test_attempt_numbers_cannot_be_reused(self, lab):
        sandbox_id, container_id = await lab.running("once")
        with pytest.raises(ContainerRuntimeError, match="reserved"):
            await lab.runtime.run_sandbox(lab.pod("once"))
        with pytest.raises(ContainerRuntimeError, match="reserved"):
            await lab.container("once", sandbox_id)
        await fails(lab.runtime.start_container(container_id), RuntimeErrorCode.FAILED)
        await lab.runtime.stop_container(container_id, 0)
        second = await lab.container("once", sandbox_id, attempt=1)
        assert (await lab.runtime.container_status(second)).attempt == 1
        await lab.remove(sandbox_id)

    async def test_unknown_ids(self, lab):
        runtime = lab.runtime
        for call in (
            runtime.sandbox_status(UNKNOWN_ID),
            runtime.container_status(UNKNOWN_ID),
            runtime.start_container(UNKNOWN_ID),
            runtime.reopen_log(UNKNOWN_ID),
            runtime.connect(UNKNOWN_ID, 80),
            lab.container("none", UNKNOWN_ID),
        ):
            await fails(call, RuntimeErrorCode.NOT_FOUND)
        await runtime.stop_container(UNKNOWN_ID, 0)
        await runtime.remove_container(UNKNOWN_ID)
        await runtime.stop_sandbox(UNKNOWN_ID)
        await runtime.remove_sandbox(UNKNOWN_ID)

    async def test_a_container_needs_its_sandbox_and_its_image(self, lab):
        pod = lab.pod("needs")
        sandbox_id = await lab.runtime.run_sandbox(pod)
        spec = ContainerSpec("main", 0, "localhost/none:1")
        await fails(lab.runtime.create_container(sandbox_id, spec, pod), RuntimeErrorCode.NOT_FOUND)
        container_id = await lab.container("needs", sandbox_id)
        await lab.runtime.stop_sandbox(sandbox_id)
        await fails(lab.runtime.start_container(container_id), RuntimeErrorCode.FAILED)
        await lab.remove(sandbox_id)
