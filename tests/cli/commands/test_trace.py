"""Tests for `holdfast trace`, and for the trace context of writes."""

from __future__ import annotations

import http.client
import json
import secrets
import ssl

import click

from holdfast.api.rpc.v1.traces_pb2 import ChangeTrace
from holdfast.cli.features.tracing.waterfall import format_waterfall
from tests.support.hollow_cluster import HollowCluster


def test_a_rollout_on_simulated_nodes(web: HollowCluster) -> None:
    web.eventually(" took ", "trace", "deploy/web")
    result = web.attempt("trace", "deploy/web")
    assert "Scheduler" in result.out and "no steps were reported by node-" in result.err
    [trace] = json.loads(web.run("trace", "deploy/web", "-o", "json"))["traces"]
    assert trace["startTime"].endswith("Z")
    assert "have no traces" in web.refused("trace", "service/web")
    assert "not found" in web.refused("trace", "deploy/missing")


def test_a_rejected_pod_fails_the_controllers_step(shared_cluster: HollowCluster) -> None:
    cluster = shared_cluster.inside("trace-quota")
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none"}}
    cluster.run("apply", "-f", "-", stdin=json.dumps(quota | {"spec": {"hard": {"pods": "0"}}}))
    cluster.run("create", "deployment", "web", "--image=web")
    assert "failing after" in cluster.eventually("exceeded quota", "trace", "deploy/web")


def test_a_rest_write_continues_the_callers_trace(local_cluster: HollowCluster) -> None:
    cluster, trace_id = local_cluster, secrets.token_hex(16)
    cluster.run("create", "deployment", "rest", "--image=web", "--replicas=0")
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "edit"},
        "roleRef": {"kind": "ClusterRole", "name": "edit"},
        "subjects": [{"kind": "ServiceAccount", "name": "default"}],
    }
    cluster.run("apply", "-f", "-", stdin=json.dumps(binding))
    headers = {
        "Authorization": f"Bearer {cluster.run('create', 'token', 'default').strip()}",
        "Content-Type": "application/merge-patch+json",
        "Traceparent": f"00-{trace_id}-{'1' * 16}-00",
    }
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", cluster.port - 1, context=tls)
    path = f"/apis/apps/v1/namespaces/{cluster.namespace}/deployments/rest"
    try:
        for replicas in (1, 2):  # The second request on the connection has no trace context.
            connection.request("PATCH", path, json.dumps({"spec": {"replicas": replicas}}), headers)
            response = connection.getresponse()
            assert (response.status, bool(response.read())) == (200, True)
            headers.pop("Traceparent", None)
    finally:
        connection.close()
    traces = json.loads(cluster.run("trace", "deploy/rest", "--limit=5", "-o", "json"))["traces"]
    assert [trace["traceId"] == trace_id for trace in traces] == [False, True, False]


def test_the_waterfall() -> None:
    trace = ChangeTrace(trace_id="ab" * 16, omitted_pods=2)
    failing = {"unfinished": True, "error": "not\x1bfound"}
    for span_id, parent_id, name, subject, start_ms, duration_ms, fields in (
        ("1", "", "Scale Job", "job/a", 0, 1200, failing),
        ("2", "1", "API write", "job/a", 0, 2.25, {"attributes": {"user.name": "ann"}}),
        ("3", "1", "Pod", "pod/a-1", 100, 1100, failing),
        ("4", "3", "Sandbox", "pod/a-1", 100, 500, {}),
        ("5", "3", "Pull", "pod/a-1", 600, 600, failing),
    ):
        span = trace.spans.add(span_id=span_id, parent_id=parent_id, name=name, **fields)
        span.object, span.start_ms, span.duration_ms = subject, start_ms, duration_ms
    assert list(map(click.unstyle, format_waterfall(trace, "10:02", 61))) == [
        "job/a: scale failing after 1,200 ms",
        f"10:02 by ann, trace {'ab' * 16}",
        "",
        "STEP       START     MS  0                           1,200 ms",
        "API write    0.0    2.2  ▏",
        "pod/a-1      100  1,100     ─────────────────────────────────",
        "  Sandbox    100    500     ███████████████",
        "  Pull       600    600                    ░░░░░░░░░░░░░░░░░░",
        "    failing: not found",
        "2 more pods are not shown.",
    ]
