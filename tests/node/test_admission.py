"""Test the node agent's pod admission: which pods it rejects, and which warnings it records."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node import admission
from holdfast.node.admission import NodeFeatures
from holdfast.node.machine.pod import PodMachine
from holdfast.node.specs.pod_dns import ClusterDns
from tests.node.machine.driver import PodDriver, pod

MODERN_NODE = NodeFeatures(kernel=(6, 1))
DNS = ClusterDns()


def with_sysctl(name, **spec):
    test_pod = core.Pod(spec=core.PodSpec(**spec))
    test_pod.spec.securityContext.sysctls.add(name=name, value="1")
    return test_pod


@pytest.mark.parametrize(
    ("sysctl_pod", "features", "message"),
    [
        (with_sysctl("net.ipv4.tcp_syncookies"), MODERN_NODE, ""),
        (with_sysctl("net/ipv4/tcp_fin_timeout"), MODERN_NODE, ""),
        (
            with_sysctl("net.ipv4.tcp_rmem"),
            NodeFeatures(kernel=(4, 14)),
            'forbidden sysctl: "net.ipv4.tcp_rmem" not allowlisted',
        ),
        (
            with_sysctl("net.core.somaxconn"),
            MODERN_NODE,
            'forbidden sysctl: "net.core.somaxconn" not allowlisted',
        ),
        (
            with_sysctl("kernel.shm_rmid_forced", hostIPC=True),
            MODERN_NODE,
            'forbidden sysctl: "kernel.shm_rmid_forced" not allowed with host IPC enabled',
        ),
    ],
)
def test_sysctl_allowlist(sysctl_pod, features, message):
    """The expected rejection message is "" if the pod is admitted."""
    rejection = admission.check_features(sysctl_pod, features)
    assert (rejection.message if rejection else "") == message


def test_features_that_the_runtime_or_kernel_lacks_are_rejected():
    strict = core.Pod()
    strict.spec.securityContext.supplementalGroupsPolicy = "Strict"
    assert (
        admission.check_features(strict, MODERN_NODE).reason
        == "SupplementalGroupsPolicyNotSupported"
    )
    assert admission.check_features(strict, MODERN_NODE._replace(strict_groups=True)) is None
    profiled = core.Pod()
    profile = profiled.spec.containers.add(name="a").securityContext.appArmorProfile
    profile.type = "RuntimeDefault"
    assert admission.check_features(profiled, MODERN_NODE).reason == "AppArmor"
    assert admission.check_features(profiled, MODERN_NODE._replace(apparmor=True)) is None
    profile.type = "Unconfined"
    assert admission.check_features(profiled, MODERN_NODE) is None


def test_rejected_pod_fails_before_anything_is_created():
    test_pod = pod(volumes=("data",), inits=("init",))
    test_pod.spec.securityContext.sysctls.add(name="vm.swappiness", value="1")
    machine = PodMachine(test_pod, 1000.0)
    (event,) = admission.admit(machine, MODERN_NODE, DNS, 1000.0)
    assert (event.type, event.reason) == ("Warning", "SysctlForbidden")
    driver = PodDriver(test_pod, machine)
    assert driver.begin() == []
    status = driver.status()
    assert (status.phase, status.reason) == ("Failed", "SysctlForbidden")
    assert status.message.startswith("Pod was rejected: forbidden sysctl")
    assert not status.containerStatuses


def test_selinux_options_without_selinux_record_an_event():
    test_pod = pod()
    test_pod.spec.containers[0].securityContext.seLinuxOptions.type = "spc_t"
    (event,) = admission.admit(PodMachine(test_pod, 1000.0), MODERN_NODE, DNS, 1000.0)
    assert "seLinuxOptions" in event.message
    assert (
        admission.admit(
            PodMachine(test_pod, 1000.0), MODERN_NODE._replace(selinux=True), DNS, 1000.0
        )
        == []
    )


def test_too_many_nameservers_record_an_event():
    test_pod = pod()
    test_pod.spec.dnsConfig.nameservers.extend(["192.0.2.1", "192.0.2.2", "192.0.2.3"])
    (event,) = admission.admit(PodMachine(test_pod, 1000.0), MODERN_NODE, DNS, 1000.0)
    assert event.reason == "DNSConfigForming"
    assert event.message.endswith("nameserver line is: 10.96.0.10 192.0.2.1 192.0.2.2")


@pytest.mark.parametrize(
    ("port", "reasons"),
    [
        ({}, ["NodePorts"]),
        ({"hostIP": ""}, ["NodePorts"]),
        ({"hostIP": "192.0.2.2"}, []),
        ({"protocol": "UDP"}, []),
        ({"hostPort": 81}, []),
    ],
)
def test_host_port_conflicts_are_rejected(port, reasons):
    """Without the PodScheduled condition, the pods count as having bypassed the scheduler."""
    first, second, host_port = (
        pod(),
        pod(),
        {"hostPort": 80, "protocol": "TCP", "hostIP": "192.0.2.1"},
    )
    for test_pod in (first, second):
        test_pod.status.ClearField("conditions")
    first.spec.containers[0].ports.add(**host_port)
    second.spec.containers[0].ports.add(**host_port | port)
    machine = PodMachine(second, 1000.0)
    events = admission.admit(machine, MODERN_NODE, DNS, 1000.0, [PodMachine(first, 1000.0)])
    assert [event.reason for event in events] == reasons
    assert not admission.admit(PodMachine(first, 1000.0), MODERN_NODE, DNS, 1000.0, [machine])


def test_scheduled_pod_is_admitted_before_its_predecessor_releases_the_port():
    first, second = pod(), pod()
    for test_pod in (first, second):
        test_pod.spec.containers[0].ports.add(hostPort=80, protocol="TCP")
    others = [PodMachine(first, 1000.0)]
    assert not admission.admit(PodMachine(second, 1000.0), MODERN_NODE, DNS, 1000.0, others)


@pytest.mark.parametrize(
    ("cpu", "has_started", "reasons"),
    [("2", False, []), ("3", False, ["OutOfcpu"]), ("3", True, [])],
)
def test_new_pod_that_is_larger_than_the_node_is_rejected(cpu, has_started, reasons):
    test_pod = pod()
    test_pod.spec.containers[0].resources.requests.get_or_create("cpu").string = cpu
    if has_started:
        test_pod.status.startTime.seconds = 900
    machine = PodMachine(test_pod, 1000.0)
    events = admission.admit(machine, MODERN_NODE, DNS, 1000.0, allocatable={"cpu": "2"})
    assert [event.reason for event in events] == reasons
