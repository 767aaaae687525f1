"""Test PostgreSQL through a TCPRoute, on the host ports of two nodes. Only one has the pod."""

from __future__ import annotations

import pytest

from tests.integration.gateway.applications import POLICY, WAIT_S
from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

ROUTE = """
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: main}
spec: {gatewayClassName: holdfast, listeners: [{name: db, protocol: TCP, port: 5432}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: db}
spec: {parentRefs: [{name: main}], rules: [{backendRefs: [{name: db, port: 5432}]}]}
"""


def test_postgres_answers_while_its_policy_admits_the_gateway() -> None:
    image = public_images.archive("postgres:18")
    with started_cluster("--nodes", "2") as lab:
        lab.holdfast("image", "import", str(image))
        lab.holdfast("annotate", "namespace/kube-system", "holdfast.dev/gateway-host-ports=5432")
        lab.holdfast("run", "db", "--image=postgres:18", "--env=POSTGRES_PASSWORD=test")
        lab.holdfast("expose", "pod/db", "--port=5432")
        lab.holdfast("apply", "--wait", "-f", "-", stdin=ROUTE + POLICY % "kube-system")
        path = "jsonpath={.status.addresses[*].value}"
        addresses = lab.holdfast("get", "gateway/main", "-o", path).split()

        def answers() -> list[str]:
            urls = (f"postgres://postgres:test@{host}?connect_timeout=9" for host in addresses)
            return [lab.attempt("psql", "-XAtc", "select 6 * 7", url).stdout for url in urls]

        until(lambda: answers() == ["42\n", "42\n"], "both gateways lead to PostgreSQL", WAIT_S)
        until(lambda: "pod=db" in lab.holdfast("logs", "tcproute/db"), "a connection is logged")
        lab.apply(POLICY % "monitoring")
        until(lambda: answers() == ["", ""], "both gateways are kept out", WAIT_S)
        assert "denies the gateway" in lab.attempt(HOLDFAST, "why", "tcproute/db").stdout
