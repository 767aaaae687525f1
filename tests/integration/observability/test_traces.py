"""Test traces with real containers and HAProxy. OpenTelemetry's own code is caller and decoder."""

from __future__ import annotations

import http.client
import json
import secrets
import socket
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.collector import FakeCollector, attributes
from tests.support.objects import (
    DEMO_PROBE,
    demo_pod_spec,
    deployment_manifest,
    documents,
    manifest,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

ADDRESS = "192.0.2.240"
WAIT_S = 120
POD_STEPS = {
    "ReplicaSet controller",
    "Scheduler",
    "Volumes",
    "Pull",
    "Sandbox",
    "Container",
    "Ready",
    "EndpointSlice",
    "Endpoints in kernel",
}
RESPOND = r"""#!/bin/sh
while read -r name value && [ -n "$value" ]; do
    case $name in traceparent:) body=${value%?} ;; esac
done
printf 'HTTP/1.1 200 OK\r\nContent-Length: %s\r\nConnection: close\r\n\r\n%s' "${#body}" "$body"
"""
"""Responds with the request's traceparent."""
SERVE = 'echo "$0" >/tmp/respond; chmod +x /tmp/respond; exec nc -ll -p 8080 -e /tmp/respond'
WEB_POD = demo_pod_spec("web", command=["sh", "-c", SERVE, RESPOND], readinessProbe=DEMO_PROBE)
WEB = documents(
    manifest("v1", "Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 8080}]}),
    deployment_manifest("web", WEB_POD | {"terminationGracePeriodSeconds": 0}, replicas=2),
)
INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 8080}}}}
"""


class TraceLab(NamedTuple):
    """A cluster with a collector, in which the span `caller` has created the Deployment "web"."""

    cluster: Cluster
    collector: FakeCollector
    caller: str


def new_traceparent() -> str:
    carrier: dict[str, str] = {}
    with TracerProvider(shutdown_on_exit=False).get_tracer("test").start_as_current_span("deploy"):
        TraceContextTextMapPropagator().inject(carrier)
    return carrier["traceparent"]


@pytest.fixture(scope="module")
def lab() -> Iterator[TraceLab]:
    with cluster() as local, node_address(local):
        with local.home.entered():
            collector = FakeCollector()
        with collector.serving():
            variables = (
                f"OTEL_EXPORTER_OTLP_ENDPOINT={collector.url}",
                "HOLDFAST_GATEWAY_TRACE_RATIO=1",
            )
            local.run("env", *variables, HOLDFAST, "up", "--detach")
            # The condition appears when the node's proxy has connected, without which no step ends
            # in the kernel.
            condition = "--for=condition=NetworkUnavailable=False"
            local.holdfast("wait", "node/node-1", condition, f"--timeout={WAIT_S}s")
            caller = new_traceparent()
            local.run("env", f"TRACEPARENT={caller}", HOLDFAST, "apply", "-f", "-", stdin=WEB)
            local.holdfast("rollout", "status", "deployment/web", f"--timeout={WAIT_S}s")
            yield TraceLab(local, collector, caller)


def latest_spans(lab: TraceLab, subject: str) -> list[dict[str, Any]]:
    traces = json.loads(lab.cluster.holdfast("trace", subject, "-o", "json"))["traces"]
    return list(traces[0]["spans"])


def test_the_exported_trace_continues_the_callers_and_has_every_step(lab: TraceLab) -> None:
    _, trace_id, caller_id, _ = lab.caller.split("-")

    def named(name: str) -> list[Any]:
        return [span for span in lab.collector.spans(trace_id) if span.name == name]

    def children(parent: Any) -> list[Any]:
        spans = lab.collector.spans(trace_id)
        return [span for span in spans if span.parent_span_id == parent.span_id]

    until(lambda: len(named("Endpoints in kernel")) == 2, "the exported trace", WAIT_S)
    (root,) = named("Create Deployment")
    assert root.parent_span_id.hex() == caller_id
    assert {span.name for span in children(root)} == {"API write", "Deployment controller", "Pod"}
    for pod in named("Pod"):
        assert {span.name for span in children(pod)} - {"NetworkPolicy"} == POD_STEPS
        for step in children(pod):
            assert step.start_time_unix_nano <= step.end_time_unix_nano
            assert not step.status.code
    details = [attributes(span)["holdfast.detail"] for span in named("API write")]
    assert "create services web" in details
    shown = {span["spanId"] for span in latest_spans(lab, "deploy/web")}
    assert shown < {span.span_id.hex() for span in lab.collector.spans(trace_id)}
    for columns in (80, 120):
        text = lab.cluster.run("env", f"COLUMNS={columns}", HOLDFAST, "trace", "deploy/web")
        assert text.startswith("deployment/web: create took ")
        assert max(map(len, text.splitlines())) <= columns


def test_a_failing_step_has_its_reason(lab: TraceLab) -> None:
    container = {"name": "app", "image": "localhost/missing:1", "imagePullPolicy": "Never"}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "broken"}}
    pod_text = json.dumps(pod | {"spec": {"containers": [container]}})
    lab.cluster.holdfast("apply", "-f", "-", stdin=pod_text)

    def has_failed() -> bool:
        return any(
            span["name"] == "Pull" and span["unfinished"] and "missing:1" in span["error"]
            for span in latest_spans(lab, "pod/broken")
        )

    until(has_failed, "the failed pull", WAIT_S)
    text = lab.cluster.holdfast("trace", "pod/broken")
    assert "failing: " in text


def test_a_reader_sees_only_what_they_may_read(lab: TraceLab) -> None:
    holdfast = lab.cluster.holdfast
    assert "cannot get" in lab.cluster.refused("trace", "deploy/web", "--as=ann")
    role = {"apiGroups": ["apps"], "resources": ["deployments"], "verbs": ["get"]}
    subject = {"kind": "User", "name": "ann"}
    for tree in (
        {"kind": "Role", "rules": [role]},
        {"kind": "RoleBinding", "subjects": [subject], "roleRef": {"kind": "Role", "name": "ann"}},
    ):
        header = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "ann"}}
        holdfast("apply", "-f", "-", stdin=json.dumps(header | tree))
    text = holdfast("trace", "deploy/web", "--as=ann", "-o", "json")
    assert "Deployment controller" in text
    assert "web-" not in text


def request(lab: TraceLab, headers: dict[str, str]) -> str:
    """Return the traceparent that the backend received, or "" if the request failed."""
    connection = http.client.HTTPConnection("shop.test")
    try:
        with lab.cluster.home.entered():
            connection.sock = socket.create_connection((ADDRESS, 80), 10)
        connection.request("GET", "/cart?secret=1", headers=headers)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else ""
    except (OSError, http.client.HTTPException):
        return ""
    finally:
        connection.close()


def gateway_span(lab: TraceLab, headers: dict[str, str]) -> Any:
    """Repeat a request until the span that a backend got as its parent is exported."""
    parents: set[str] = set()

    def exported() -> list[Any]:
        return [
            span
            for service, span in lab.collector.received
            if service == "holdfast-gateway"
            and f"00-{span.trace_id.hex()}-{span.span_id.hex()}-01" in parents
        ]

    until(lambda: parents.add(request(lab, headers)) or exported(), "the gateway's span", WAIT_S)
    return exported()[0]


def test_the_gateway_makes_the_span_between_caller_and_backend(lab: TraceLab) -> None:
    local = lab.cluster
    pool = f"holdfast.dev/load-balancer-pool={ADDRESS}/32"
    local.holdfast("annotate", "namespace", "kube-system", pool, "--overwrite")
    local.apply(INGRESS)
    caller = new_traceparent()
    span = gateway_span(lab, {"traceparent": caller})
    assert [span.trace_id.hex(), span.parent_span_id.hex()] == caller.split("-")[1:3]
    assert (span.name, span.kind) == ("GET", span.SPAN_KIND_SERVER)
    expected = {
        "http.request.method": "GET",
        "http.response.status_code": 200,
        "url.scheme": "http",
        "url.path": "/cart",
        "server.address": "shop.test",
        "holdfast.route": "Ingress/web",
    }
    assert expected.items() <= attributes(span).items()
    assert gateway_span(lab, {}).parent_span_id == b""
    unsampled = f"00-{secrets.token_hex(16)}-{secrets.token_hex(8)}-00"
    assert gateway_span(lab, {"traceparent": unsampled}).parent_span_id.hex() in unsampled
    until(lambda: request(lab, {"traceparent": "invalid"}) == "invalid", "a response", WAIT_S)
    assert f"trace={caller.split('-')[1]}" in local.holdfast("logs", "ingress/web").split()
