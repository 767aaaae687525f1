"""Test the `wait` option of writes in the Python client, over gRPC and over REST."""

from __future__ import annotations

import asyncio
import base64
import http.client
import json
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from holdfast.api import codec, kinds, kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError, CauseReason, Reason
from holdfast.api.rpc.v1 import resources_pb2 as wire
from tests.cli import objects
from tests.cli.commands.waited_objects import FAILING_JOB, web
from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(180)
RESOURCES = "/holdfast.api.rpc.v1.Resources/"
UNSCHEDULABLE = (
    web().replace("web", "big")
    + """      nodeSelector: {site: nowhere}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: r}
rules: [{apiGroups: [apps], resources: [deployments], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: r}
roleRef: {kind: Role, name: r}
subjects: [{kind: User, name: ann}]
"""
)


@pytest.fixture
async def client(local_cluster: HollowCluster) -> AsyncIterator[Client]:
    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,), None)) as connected:
        yield connected


def message(resource: str, text: str) -> Any:
    return codec.decode_as(kinds.by_resource(resource), yaml.safe_load(text))[0]


async def test_the_client_waits_for_create_scale_and_delete(
    client: Client, local_cluster: HollowCluster
) -> None:
    resource, namespace = "deployments.apps", local_cluster.namespace
    created = await client.create(resource, message(resource, web()), namespace, wait=90)
    assert created.status.availableReplicas == 1
    body = b'{"spec":{"replicas":2}}'
    scale = await client.patch(
        resource, "web", namespace, "merge", body, subresource="scale", wait=90
    )
    assert scale.status.replicas == 2
    await client.delete(resource, "web", namespace, propagation="Foreground", wait=90)
    with pytest.raises(ApiError, match="not found"):
        await client.get(resource, "web", namespace)


async def test_grpc_says_that_the_write_was_made(
    client: Client, local_cluster: HollowCluster
) -> None:
    request = wire.CreateRequest(
        resource="jobs.batch",
        namespace=local_cluster.namespace,
        object=message("jobs.batch", FAILING_JOB).SerializeToString(),
        options=wire.WriteOptions(wait_ms=90_000),
    )
    with pytest.raises(ApiError, match="was made, but it failed: Job has reached") as raised:
        await client.unary(RESOURCES + "Create", request, wire.ObjectReply.FromString, timeout_s=99)
    assert raised.value.reason is Reason.NOT_READY
    assert raised.value.causes[0].reason is CauseReason.WAIT_FAILED
    request.resource = "configmaps"
    request.object = message("configmaps", objects.config("c")).SerializeToString()
    assert (await client.unary(RESOURCES + "Create", request, wire.ObjectReply.FromString)).ready
    batch = wire.BatchRequest(options=request.options)
    with pytest.raises(ApiError, match="wait cannot be used with a batch"):
        await client.unary(RESOURCES + "Batch", batch, wire.BatchReply.FromString)


async def test_reasons_respect_permissions(client: Client, local_cluster: HollowCluster) -> None:
    namespace = local_cluster.namespace
    await asyncio.to_thread(local_cluster.run, "apply", "-f", "-", stdin=UNSCHEDULABLE)
    target = wire.WaitTarget(resource="deployments.apps", namespace=namespace, name="big")
    request = wire.WaitRequest(targets=[target], timeout_ms=100, waited_ms=60_000)
    while "no node can take it" not in (await client.wait(request)).results[0].reason:
        continue
    endpoint = kubeconfig.load((local_cluster.kubeconfig,), None)
    async with Client.connect(endpoint, "", (("impersonate-user", "ann"),)) as ann:
        (result,) = (await ann.wait(request)).results
        assert result.state == wire.WAIT_IN_PROGRESS
        assert not result.pod and "node" not in result.reason
        request.targets[0].resource = "secrets"
        with pytest.raises(ApiError) as raised:
            await ann.wait(request)
        assert raised.value.reason is Reason.FORBIDDEN


def test_rest(local_cluster: HollowCluster, files: Path) -> None:
    config = yaml.safe_load(local_cluster.kubeconfig.read_text())
    server, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    pem = (base64.b64decode(user[f"client-{part}-data"]) for part in ("certificate", "key"))
    (files / "user.pem").write_bytes(b"".join(pem))
    tls = ssl.create_default_context(
        cadata=base64.b64decode(server["certificate-authority-data"]).decode()
    )
    tls.load_cert_chain(files / "user.pem")

    def call(method: str, path: str, text: str = "") -> tuple[int, Any]:
        connection = http.client.HTTPSConnection("127.0.0.1", local_cluster.port - 1, context=tls)
        url = f"/api/v1/namespaces/{local_cluster.namespace}/{path}"
        try:
            connection.request(method, url, text, {"Content-Type": "application/yaml"})
            response = connection.getresponse()
            has_waited = "wait=" in path and response.status < 300
            assert response.getheader("Holdfast-Ready") == ("true" if has_waited else None)
            return response.status, json.load(response)
        finally:
            connection.close()

    for query in ("wait=soon", "wait=0s", "wait=2h", "wait=1s&dryRun=All"):
        assert call("POST", f"pods?{query}", objects.pod("p"))[0] == 400
    probe = "    readinessProbe: {tcpSocket: {port: 80}}\n"
    code, pod = call("POST", "pods?wait=90s", objects.pod("p") + probe)
    assert (code, pod["status"]["phase"]) == (201, "Running")
    assert call("DELETE", "pods?wait=90s")[0] == 400
    assert call("DELETE", "pods/p?wait=90s")[0] == 200
    assert call("GET", "pods/p")[0] == 404
    code, status = call("POST", "services?wait=200ms", objects.SERVICE.replace("web", "lonely"))
    assert (code, status["reason"]) == (424, "NotReady")
    assert "was made, but it is not ready after 0.2 s: it has no endpoints" in status["message"]
    assert call("GET", "services/lonely")[0] == 200
