"""A service's pod reports its ports, and is not ready before it listens on the awaited ones."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.objects import listening_ports
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.listening_ports import PodListeners
from holdfast.node.machine import events, transitions
from tests.node.machine.driver import PodDriver, deleted, pod
from tests.node.machine.probes import probe_finished

POLL, CHECK = "probe main Listening", "probe main Readiness"
HEALTHY = probe_finished(events.ProbeKind.READINESS, True, "")


def replica(mark: str = "", *, is_checked: bool = False) -> Pod:
    message = pod()
    message.metadata.labels[COMPOSE_PROJECT] = "shop"
    message.metadata.ownerReferences.add(kind="ReplicaSet", name="web", controller=True)
    if mark:
        message.metadata.annotations[listening_ports.AWAITED] = mark
    if is_checked:
        message.spec.containers[0].readinessProbe.handler.exec.command.append("true")
    return message


def started(message: Pod) -> PodDriver:
    driver = PodDriver(message)
    driver.run()
    return driver


def poll(driver: PodDriver, *sockets: str, has_unix: bool = False) -> list[str]:
    """Answer the next poll with sockets such as "0.0.0.0:80"."""
    record = driver.machine.containers[0]
    assert record.listener_state is not None
    if not record.listener_state.in_flight:
        assert POLL in driver.wait()
    parts = (each.rpartition(":") for each in sockets)
    tcp = tuple((ip_address(address), int(port)) for address, _, port in parts)
    driver.machine.dirty = False
    return driver.send(events.ListenersRead("main", record.id, PodListeners(tcp, has_unix)))


def report(driver: PodDriver) -> tuple[bool, str]:
    message = Pod(spec=driver.pod.spec, status=driver.status())
    ports = listening_ports.format_ports(listening_ports.reported(message))
    return driver.container_status().ready, listening_ports.obstacle(message, "main") or ports


@pytest.mark.parametrize(
    ("mark", "sockets", "is_ready", "text"),
    [
        ("Changed:", [], False, "does not listen on a port as earlier pods did"),
        ("Changed:", ["127.0.0.1:80"], False, "as earlier pods did, only on 127.0.0.1:80"),
        ("Changed:", [":::81", "::1:82"], True, "81"),
        ("Changed:80", ["0.0.0.0:81"], False, "port 80 as earlier pods did, only on 0.0.0.0:81"),
        ("Changed:80,81", ["0.0.0.0:81"], False, "port 80 as earlier pods did, only on 0.0.0.0:81"),
        ("Changed:80,81", ["10.0.0.9:80", "0.0.0.0:81"], True, "80,81"),
        ("", [], True, ""),
        ("Later:80", ["0.0.0.0:81"], True, "81"),
    ],
)
def test_a_pod_is_ready_once_it_listens(
    mark: str, sockets: list[str], is_ready: bool, text: str
) -> None:
    driver = started(replica(mark))
    assert report(driver)[0] == (not mark.startswith("Changed"))
    poll(driver, *sockets)
    assert report(driver)[0] == is_ready
    assert report(driver)[1].endswith(text)


def test_only_a_change_is_written_and_a_ready_pod_stays_so() -> None:
    driver = started(replica("Changed:"))
    for sockets, is_written, expected in (
        (["0.0.0.0:80"], True, "80"),
        (["0.0.0.0:80"], False, "80"),
        ([], True, ""),
    ):
        poll(driver, *sockets)
        assert (driver.machine.dirty, report(driver)) == (is_written, (True, expected))
    worker = started(replica())
    poll(worker)
    assert not worker.machine.dirty


def test_the_health_check_counts_in_addition_and_runs_afterwards() -> None:
    driver = started(replica("Changed:", is_checked=True))
    assert poll(driver) == []
    assert poll(driver, "0.0.0.0:80") == [CHECK]
    assert not report(driver)[0]
    driver.send(HEALTHY)
    assert report(driver) == (True, "80")


@pytest.mark.parametrize("sockets", [[], ["0.0.0.0:5432"]], ids=["worker", "server"])
def test_a_first_health_check_counts_without_a_temporary_server(sockets: list[str]) -> None:
    driver = started(replica("Initializing:", is_checked=True))
    driver.send(HEALTHY)
    assert not report(driver)[0]
    poll(driver, *sockets)
    assert report(driver)[0]


@pytest.mark.parametrize("sockets", [[], ["127.0.0.1:5432"]], ids=["unix", "loopback"])
def test_a_health_check_must_pass_again_after_a_temporary_server(sockets: list[str]) -> None:
    driver = started(replica("Initializing:", is_checked=True))
    driver.send(HEALTHY)
    poll(driver, *sockets, has_unix=not sockets)
    assert "only local connections" in report(driver)[1]
    assert poll(driver) == []
    assert poll(driver, "0.0.0.0:5432") == [CHECK]
    assert not report(driver)[0]
    driver.send(HEALTHY)
    assert report(driver) == (True, "5432")


@pytest.mark.parametrize(("mark", "limit_s"), [("Initializing:", 60), ("Unchanged:80", 300)])
def test_a_wait_that_no_rollout_would_end_has_a_limit(mark: str, limit_s: float) -> None:
    driver = started(replica(mark, is_checked=True))
    if mark == "Initializing:":
        driver.send(HEALTHY)
    began_at = driver.now
    while CHECK not in poll(driver, has_unix=True):
        assert driver.now < began_at + limit_s + 1
    assert driver.now >= began_at + limit_s
    driver.send(HEALTHY)
    assert report(driver) == (True, "")


@pytest.mark.parametrize(("mark", "waits"), [("Changed:", True), ("Initializing:", False)])
def test_a_restarted_container_waits_only_for_ports_that_it_had(mark: str, waits: bool) -> None:
    driver = started(replica(mark))
    poll(driver, "0.0.0.0:80")
    if "image main" not in driver.exited():
        driver.wait()
    driver.image()
    driver.started(attempt=1)
    assert report(driver)[0] != waits


def test_a_pod_that_was_ready_stays_so_under_a_new_agent() -> None:
    driver = started(replica("Changed:"))
    transitions.begin_probes(driver.machine.containers[0], driver.pod, started=True, ready=True)
    assert report(driver)[0]


def test_a_stopping_pod_keeps_its_report() -> None:
    driver = started(replica())
    poll(driver, "0.0.0.0:80")
    driver.wait()
    driver.send(events.PodChanged(deleted(driver.pod)))
    poll(driver)
    assert report(driver) == (True, "80")


def test_other_pods_are_not_polled() -> None:
    plain, one_off, on_host, probed = (replica("Changed:") for _ in range(4))
    plain.metadata.labels.clear()
    del one_off.metadata.ownerReferences[:]
    on_host.spec.hostNetwork = True
    probed.spec.containers[0].readinessProbe.handler.tcpSocket.port.intVal = 80
    for message in (plain, one_off, on_host, probed):
        assert started(message).machine.containers[0].listener_state is None
