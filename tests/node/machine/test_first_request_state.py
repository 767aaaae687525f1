"""Test how a container's first request decides its readiness. See driver.py for `PodDriver`."""

from __future__ import annotations

import math

import pytest

from holdfast.api.objects.first_request import ANSWERED as ANSWER_CONDITION
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.node.machine import events
from holdfast.node.machine.events import ProbeKind
from tests.node.machine.adoption import adopted, found, sandbox
from tests.node.machine.driver import PodDriver, deleted
from tests.node.machine.probes import probe_finished, with_probes

REQUEST = "probe main FirstRequest"
ANSWERED = probe_finished(ProbeKind.FIRST_REQUEST, True, "")
REFUSED = "connection refused"


def site(**probes):
    test_pod = with_probes(**probes)
    test_pod.metadata.annotations[FIRST_REQUEST] = "main=https://shop.example.com:80/"
    return test_pod


def test_the_request_comes_between_the_startup_and_the_readiness_probe():
    driver = PodDriver(site(startupProbe={}, readinessProbe={}))
    driver.run()
    assert driver.send(probe_finished(ProbeKind.STARTUP, True, "")) == [REQUEST]
    assert driver.machine.deadline() == math.inf  # A slow request is not repeated.
    assert driver.send(ANSWERED) == ["probe main Readiness"]
    assert not driver.container_status().ready
    driver.send(probe_finished(ProbeKind.READINESS, True, ""))
    assert driver.condition("Ready").status == "True"
    assert driver.wait() == ["probe main Readiness"]


def test_the_status_of_the_answer_is_reported():
    driver = PodDriver(site())
    driver.run()
    driver.send(ANSWERED._replace(http_status=404))
    assert driver.condition(ANSWER_CONDITION).reason == "Status404"


def test_each_start_needs_one_answer():
    driver = PodDriver(site())
    driver.run()
    assert not driver.container_status().ready
    assert driver.send(ANSWERED) == []
    assert driver.container_status().ready
    assert driver.machine.deadline() == math.inf
    driver.exited()
    driver.image()
    assert driver.started(attempt=1) == [REQUEST]
    assert not driver.container_status().ready


@pytest.mark.parametrize(
    ("message", "reported_at"),
    [
        (REFUSED, [10, 20]),
        ("status 500", [0, 10, 20]),
        (f"{REFUSED}; it listens only on 127.0.0.1:80", [0, 10, 20]),
    ],
)
def test_failures_are_reported_and_stop_nothing(message, reported_at):
    driver, times = PodDriver(site()), []
    driver.run()
    while driver.now < 1025:
        if issued := driver.send(
            probe_finished(ProbeKind.FIRST_REQUEST, False, message), message=True
        ):
            assert issued == ["event Unhealthy"]
            times.append(driver.now - 1000)
        assert driver.wait() == [REQUEST]
    assert times == reported_at


def test_a_probe_reports_the_listeners_without_waiting_for_its_period():
    driver = PodDriver(with_probes(readinessProbe={}))
    driver.run()
    failure = probe_finished(ProbeKind.READINESS, False, f"{REFUSED}; it listens only on [::1]:80")
    assert driver.send(failure, message=True) == ["event Unhealthy"]
    driver.wait()
    assert driver.send(failure, message=True) == []


def test_a_deletion_does_not_make_the_container_ready():
    driver = PodDriver(site())
    driver.run()
    driver.send(events.PodChanged(deleted(driver.pod)))
    assert not driver.container_status().ready


@pytest.mark.parametrize("was_ready", [True, False])
def test_a_restarted_agent_keeps_the_readiness(was_ready):
    test_pod = site()
    test_pod.status.containerStatuses.add(
        name="main", containerID="containerd://main-0", started=True, ready=was_ready
    )
    driver = adopted(test_pod, [sandbox()], [found()])
    assert driver.begin() == ([] if was_ready else [REQUEST])
    assert driver.container_status().ready is was_ready
