"""Test when the pod state machine runs probes, and how it acts on their results.

Each `driver` is a `PodDriver` (see driver.py). It delivers events to the state machine of one pod,
and returns the resulting instructions as short strings. For example, "stop main 30" stops the
container "main" with a grace period of 30 s. Kubernetes Events, such as "event Unhealthy", are
included only if `send` is called with `message=True`. The clock `driver.now` starts at 1000 s.
"""

from __future__ import annotations

import math

import pytest

from holdfast.node.machine import events
from holdfast.node.machine.events import ProbeKind
from tests.node.machine.driver import PodDriver, deleted, pod
from tests.node.machine.probes import probe_finished, with_probes


def test_a_liveness_probe_that_fails_often_enough_restarts_the_container():
    test_pod = pod()
    probe = test_pod.spec.containers[0].livenessProbe
    probe.handler.tcpSocket.port.intVal = 80
    probe.periodSeconds, probe.failureThreshold = 5, 2
    driver = PodDriver(test_pod)
    driver.begin()
    driver.sandbox()
    driver.image()
    assert driver.started() == ["probe main Liveness"]
    failure = events.ProbeFinished("main", "main-0", ProbeKind.LIVENESS, False, "refused")
    assert driver.send(failure, message=True) == ["event Unhealthy"]
    before = driver.now
    assert driver.wait() == ["probe main Liveness"]
    assert driver.now - before == 5
    assert driver.send(failure, message=True) == [
        "event Unhealthy",
        "event Killing",
        "stop main 30",
    ]
    assert driver.send(failure) == []
    assert "image main" in driver.exited(code=137)


def test_other_probes_wait_for_the_startup_probe():
    driver = PodDriver(with_probes(startupProbe={}, readinessProbe={}, livenessProbe={}))
    driver.begin()
    driver.sandbox()
    driver.image()
    assert driver.started() == ["probe main Startup"]
    assert not driver.container_status().started
    assert not driver.container_status().ready
    assert driver.condition("ContainersReady").status == "False"
    assert driver.send(probe_finished(ProbeKind.STARTUP, True)) == [
        "probe main Readiness",
        "probe main Liveness",
    ]
    assert driver.container_status().started
    driver.send(probe_finished(ProbeKind.READINESS, True))
    assert driver.container_status().ready
    assert driver.send(probe_finished(ProbeKind.STARTUP, False)) == []
    assert driver.container_status().started


@pytest.mark.parametrize(("threshold", "period", "initial"), [(1, 10, 0), (3, 10, 5), (30, 1, 0)])
def test_startup_probe_allows_the_full_threshold_of_periods(threshold, period, initial):
    fields = {
        "failureThreshold": threshold,
        "periodSeconds": period,
        "initialDelaySeconds": initial,
    }
    driver = PodDriver(with_probes(startupProbe=fields))
    driver.run()
    started_at, issued, recorded = driver.now, [], []
    while "stop main 30" not in issued:
        if "probe main Startup" not in issued and driver.machine.deadline() < math.inf:
            assert driver.wait() == ["probe main Startup"]
        issued = driver.send(probe_finished(ProbeKind.STARTUP, False), message=True)
        recorded += [instruction for instruction in issued if instruction.startswith("event")]
    assert driver.now - started_at == pytest.approx(initial + (threshold - 1) * period)
    assert recorded[-2:] == ["event Unhealthy", "event Killing"]


def test_startup_probe_is_retried_early_with_backoff():
    driver = PodDriver(with_probes(startupProbe={"failureThreshold": 1, "periodSeconds": 60}))
    driver.run()
    driver.send(probe_finished(ProbeKind.STARTUP, None))
    probed_after_s = []
    while driver.now < 1003:
        assert driver.wait() == ["probe main Startup"]
        probed_after_s.append(round(driver.now - 1000, 1))
        driver.send(probe_finished(ProbeKind.STARTUP, None))
    assert probed_after_s == [0.1, 0.3, 0.7, 1.5, 3.1]


@pytest.mark.parametrize("kind", [ProbeKind.STARTUP, ProbeKind.LIVENESS])
def test_probe_can_override_the_grace_period(kind):
    fields = {"failureThreshold": 1, "terminationGracePeriodSeconds": 100}
    driver = PodDriver(with_probes(**{f"{kind.lower()}Probe": fields}))
    driver.run()
    assert driver.send(probe_finished(kind, False)) == ["stop main 100"]
    driver.now += 10
    assert driver.send(events.PodChanged(driver.pod)) == []
    assert driver.send(events.PodChanged(deleted(driver.pod))) == ["stop main 30"]


def test_period_is_measured_between_probe_starts():
    driver = PodDriver(with_probes(livenessProbe={"periodSeconds": 10, "timeoutSeconds": 4}))
    driver.run()
    driver.now += 4
    driver.send(probe_finished(ProbeKind.LIVENESS, False, "no answer"))
    assert driver.machine.deadline() == 1010


def test_a_container_that_is_stopped_for_its_liveness_probe_is_not_ready():
    test_pod = pod()
    main = test_pod.spec.containers[0]
    main.livenessProbe.failureThreshold = 1
    main.readinessProbe.handler.httpGet.path = "/"
    driver = PodDriver(test_pod)
    driver.run()
    assert not driver.container_status().ready
    failure = events.ProbeFinished("main", "main-0", ProbeKind.LIVENESS, False, "refused")
    assert driver.send(failure) == ["stop main 30"]
    assert not driver.container_status().ready
    assert driver.condition("Ready").status == "False"


def test_a_deleted_pod_keeps_only_its_readiness_probe():
    probe = {"failureThreshold": 1}
    driver = PodDriver(with_probes(readinessProbe=probe, livenessProbe=probe))
    driver.run()
    for kind in (ProbeKind.LIVENESS, ProbeKind.READINESS):
        driver.send(probe_finished(kind, True))
    assert driver.send(events.PodChanged(deleted(driver.pod))) == ["stop main 30"]
    assert driver.condition("Ready").status == "True"
    for ok in (False, True):
        assert driver.wait() == ["probe main Readiness"]
        driver.machine.clear_dirty()
        assert driver.send(probe_finished(ProbeKind.READINESS, ok, ""), message=True) == []
        assert driver.machine.dirty
        assert driver.condition("Ready").status == str(ok)
    assert driver.exited(code=0) == ["CleanPod"]
    assert driver.condition("Ready").status == "False"
    assert driver.machine.deadline() == math.inf


def test_readiness_is_probed_during_the_pre_stop_hook_of_a_deleted_pod():
    test_pod = with_probes(readinessProbe={})
    test_pod.spec.containers[0].lifecycle.preStop.sleep.seconds = 20
    driver = PodDriver(test_pod)
    driver.run()
    driver.send(probe_finished(ProbeKind.READINESS, True))
    assert driver.send(events.PodChanged(deleted(test_pod))) == ["hook main PreStop 30"]
    assert driver.wait() == ["probe main Readiness"]
    assert driver.finish_hook() == ["stop main 20"]


def test_unknown_probe_result_is_not_counted():
    test_pod = pod()
    main = test_pod.spec.containers[0]
    main.livenessProbe.failureThreshold = main.readinessProbe.failureThreshold = 1
    driver = PodDriver(test_pod)
    driver.run()
    for kind in (ProbeKind.LIVENESS, ProbeKind.READINESS):
        driver.send(events.ProbeFinished("main", "main-0", kind, True, ""))
    driver.wait()
    for _ in range(5):
        for kind in (ProbeKind.LIVENESS, ProbeKind.READINESS):
            unknown = events.ProbeFinished("main", "main-0", kind, None, "runtime is away")
            assert driver.send(unknown, message=True) == ["event Unhealthy"]
        assert driver.wait() == ["probe main Readiness", "probe main Liveness"]
    assert driver.container_status().ready


def test_successful_probe_can_record_a_warning():
    test_pod = pod()
    test_pod.spec.containers[0].readinessProbe.handler.httpGet.path = "/"
    driver = PodDriver(test_pod)
    driver.run()
    warned = events.ProbeFinished("main", "main-0", ProbeKind.READINESS, True, "leads away")
    assert driver.send(warned, message=True) == ["event ProbeWarning"]
    assert driver.container_status().ready


def test_readiness_probe_sets_ready_and_is_retried_early():
    test_pod = pod()
    test_pod.spec.containers[0].readinessProbe.handler.httpGet.path = "/"
    driver = PodDriver(test_pod)
    driver.begin()
    driver.sandbox()
    driver.image()
    assert driver.started() == ["probe main Readiness"]
    assert not driver.container_status().ready
    failure = events.ProbeFinished("main", "main-0", ProbeKind.READINESS, False, "refused")
    before = driver.now
    assert driver.send(failure, message=True) == []
    driver.wait()
    assert driver.now - before == pytest.approx(0.1)
    driver.send(events.ProbeFinished("main", "main-0", ProbeKind.READINESS, True, ""))
    assert driver.container_status().ready
    assert driver.condition("Ready").status == "True"


def test_readiness_respects_the_success_threshold():
    driver = PodDriver(with_probes(readinessProbe={"successThreshold": 2}))
    driver.run()
    driver.send(probe_finished(ProbeKind.READINESS, True))
    assert not driver.container_status().ready
    driver.wait()
    driver.send(probe_finished(ProbeKind.READINESS, True))
    assert driver.container_status().ready
