"""Test that only its own successful exit ends a pod that may complete."""

from __future__ import annotations

import asyncio

import pytest

from holdfast.node.agent.shutdown import CompletionGuard
from holdfast.node.machine import events
from holdfast.runtime.interface import ContainerState
from tests.node.machine.adoption import found, restart_agent, sandbox
from tests.node.machine.driver import PodDriver, pod


@pytest.fixture
def driver():
    message = pod()
    message.metadata.annotations["holdfast.dev/may-complete"] = "true"
    running = PodDriver(message)
    running.run()
    return running


def test_a_successful_exit_is_final(driver):
    assert "image main" not in driver.exited(code=0)
    assert driver.status().phase == "Succeeded"
    after = restart_agent(driver, [sandbox()], [found(state=ContainerState.EXITED)])
    assert "image main" not in after.begin()
    assert after.status().phase == "Succeeded"


def test_a_failure_is_restarted(driver):
    assert driver.exited(code=1) == ["image main"]


@pytest.mark.parametrize("limit", [0, 1])
def test_a_failure_beyond_the_limit_is_final(driver, limit):
    driver.machine.pod.metadata.annotations["holdfast.dev/max-restarts"] = str(limit)
    driver.send(events.ContainerDisrupted("main", driver.machine.find("main").id))
    for attempt in range(limit + 1):  # The first run was disrupted, and does not count.
        driver.exited(attempt=attempt, code=143)
        assert driver.status().phase == "Running"
        if attempt:  # The first restart has no delay.
            driver.wait()
        driver.image()
        driver.started(attempt=attempt + 1)
    driver.exited(attempt=limit + 1, code=3)
    assert driver.status().phase == "Failed"
    assert driver.container_status().state.terminated.exitCode == 3


def test_a_server_that_stops_with_its_node_has_not_completed(driver):
    driver.send(events.NodeStopping(10))
    driver.exited(code=0)
    assert driver.status().phase == "Running"


def test_an_exit_while_the_agent_was_away_is_no_completion(driver):
    after = restart_agent(driver, [sandbox()], [found(state=ContainerState.EXITED)])
    after.begin()
    assert after.status().phase == "Running"


def test_a_run_that_an_earlier_agent_may_have_stopped_does_not_complete(driver):
    driver.send(events.NodeStopping(10))
    after = restart_agent(driver, [sandbox()], [found()])
    after.begin()
    assert "image main" in after.exited(code=0)
    after.image()
    after.started(attempt=1)
    after.exited(attempt=1, code=0)
    assert after.status().phase == "Succeeded"


def test_a_server_that_the_fencing_watchdog_may_stop_does_not_complete(driver):
    driver.machine.pod.metadata.annotations["holdfast.dev/self-fencing"] = "true"
    assert "image main" in driver.exited(code=0)


@pytest.mark.parametrize(("is_shutting_down", "phase"), [(True, "Running"), (False, "Succeeded")])
async def test_an_exit_during_a_reboot_is_no_completion(driver, is_shutting_down, phase):
    delivered = asyncio.Event()

    def deliver(_, event):
        driver.send(event)
        delivered.set()

    guard = CompletionGuard({"uid": driver.machine}, deliver, lambda: is_shutting_down)
    run = driver.machine.find("main").id
    guard.deliver("uid", events.ContainerExited("main", run, 0, "", "", 1.0, 2.0))
    await delivered.wait()
    assert driver.status().phase == phase


def restart(driver, attempt, code):
    driver.exited(attempt=attempt, code=code)
    assert driver.status().phase == "Running"
    if attempt:
        driver.wait()
    driver.image()
    driver.started(attempt=attempt + 1)


def limit(driver, count, timing):
    annotations = driver.machine.pod.metadata.annotations
    annotations["holdfast.dev/max-restarts"] = str(count)
    annotations["holdfast.dev/restart-timing"] = timing


def test_only_the_failures_within_the_window_count(driver):
    limit(driver, 1, '{"window_s": 100}')
    for attempt in range(3):
        driver.now += 101
        restart(driver, attempt, 1)
    driver.exited(attempt=3, code=1)
    assert driver.status().phase == "Failed"


def test_successful_exits_can_count_too(driver):
    limit(driver, 2, '{"after_success": true}')
    restart(driver, 0, 0)
    restart(driver, 1, 1)
    driver.exited(attempt=2, code=0)
    assert driver.status().phase == "Succeeded"


def test_even_the_first_restart_waits_for_the_delay(driver):
    limit(driver, 2, '{"delay_s": 7}')
    assert driver.exited(code=1).count("image main") == 0
    assert driver.machine.find("main").next_at == driver.now + 7
