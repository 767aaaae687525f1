"""Test a dual-stack cluster on one node, from `up` to the packets and back to `down`."""

from __future__ import annotations

import ipaddress
from functools import partial

import pytest

from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

WAIT_S = 120
RANGES = ("--pod-cidr=10.244.0.0/16,fd00:244::/56", "--service-cidr=10.96.0.0/16,fd00:96::/112")
MANIFEST = """
apiVersion: v1
kind: Service
metadata: {name: server}
spec:
  ipFamilyPolicy: RequireDualStack
  selector: {role: server}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Pod
metadata: {name: server, labels: {role: server}}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "localhost/holdfast-demo:1"}]
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "localhost/holdfast-demo:1", command: [sleep, "600"]}]
"""


def server_answers(cluster: Cluster, address: str) -> bool:
    # The demo image's wget does not parse IPv6 addresses.
    script = f"printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 10 {address} 80"
    response = cluster.attempt(HOLDFAST, "exec", "client", "--", "sh", "-c", script).stdout
    return response.endswith("\nserver\n")


def test_pod_reaches_a_service_over_both_families_and_down_leaves_nothing() -> None:
    with started_cluster(*RANGES) as lab:
        lab.apply(MANIFEST)
        lab.holdfast(
            "wait", "pod/server", "pod/client", "--for=condition=Ready", f"--timeout={WAIT_S}s"
        )
        addresses = lab.holdfast("get", "service/server", "-o", "jsonpath={.spec.clusterIPs[*]}")
        ipv4, ipv6 = addresses.split()
        assert [ipaddress.ip_address(address).version for address in (ipv4, ipv6)] == [4, 6]
        for address in (ipv4, ipv6):
            until(partial(server_answers, lab, address), f"an answer from {address}", WAIT_S)

        lab.holdfast("down", "--purge")  # `cluster` checks the links, the tables and IPv4
        rules = lab.run("ip6tables-save")
        assert "HOLDFAST" not in rules and "CNI" not in rules, rules
        assert not lab.run("ip", "-6", "route")
