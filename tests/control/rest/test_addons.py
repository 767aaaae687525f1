"""Tests that the API accepts what add-ons' installers send, as a Kubernetes cluster does."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from holdfast.api import codec, kinds
from holdfast.api.crd import bundles
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.gateway.gateway import GROUP, TLS_ROUTES
from holdfast.api.identity import for_controller
from holdfast.api.rbac.v1.rbac_pb2 import ClusterRole
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.aggregation.autoregister import AutoRegisterController
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.backups import archive
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.bootstrap import IDENTITY
from holdfast.control.registry.preparation import key_of
from holdfast.control.rest.handler import ApiServerHandler
from holdfast.control.verbs import requests
from tests.kubernetes.rest import exchanges
from tests.kubernetes.rest.harness import answer_of, gateway
from tests.support.registry import RegistryLab

Tree = dict[str, Any]
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
APPLY = "?fieldManager=helm @content-type=application/apply-patch+yaml"
MERGE = "@content-type=application/merge-patch+json"
HELM = "@User-Agent=Helm/4.0.0"
ROUTES = f"/apis/{GROUP}/%s/namespaces/default/tlsroutes"
ROUTE = {
    "apiVersion": f"{GROUP}/v1",
    "kind": "TLSRoute",
    "metadata": {"name": "db"},
    "spec": {"hostnames": ["db.test"], "rules": [{"backendRefs": [{"name": "db", "port": 1}]}]},
}
ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


class AddonCluster(NamedTuple):
    rest: ApiServerHandler
    env: RegistryLab

    async def send(self, line: str, body: Tree | None = None, status: int = 0) -> Tree:
        """Send a request, which must succeed unless a status is given."""
        request = exchanges.request(f"{line} {json.dumps(body)}" if body else line, {})
        response = await answer_of(self.rest, request)
        assert response.status == status if status else response.status < 300, response.body
        return json.loads(response.body)

    async def ship(self, directory: str = "gateway_api") -> Tree:
        """Install TLSRoute or else a bundle's last CRD. Return an add-on's, of another version."""
        crds = bundles.read(directory)
        crd = next((crd for crd in crds if crd.metadata.name == TLS_ROUTES), crds[-1])
        tree = codec.to_json(crd, kinds.by_resource(CRD_RESOURCE))
        await self.env.registry.commit(
            [Intent(IntentVerb.CREATE, CRD_RESOURCE, "", "", crd)], IDENTITY
        )
        status = {
            "conditions": [{"type": "Established", "status": "True"}],
            "acceptedNames": tree["spec"]["names"],
        }
        await self.send(f"PATCH {CRDS}/{crd.metadata.name}/status {MERGE}", {"status": status})
        version = {"name": "v1alpha3", "served": True, "storage": True}
        tree["spec"]["versions"] = [version | {"schema": {"openAPIV3Schema": ANYTHING}}]
        return tree


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[AddonCluster]:
    async with gateway(tmp_path / "data") as (rest, env):
        yield AddonCluster(rest, env)


@pytest.mark.parametrize(
    "line",
    [f"POST {CRDS}", f"PATCH {CRDS}/{TLS_ROUTES}{APPLY}", f"PATCH {CRDS}/{TLS_ROUTES} {MERGE}"],
    ids=["create", "apply", "patch"],
)
async def test_a_shipped_crd_is_replaced_once_and_keeps_its_objects(
    cluster: AddonCluster, line: str
) -> None:
    theirs = await cluster.ship()
    route = await cluster.send(f"POST {ROUTES % 'v1'}", ROUTE)
    await cluster.send(f"GET {CRDS}/{TLS_ROUTES} {HELM}")
    await cluster.send(f"PATCH {CRDS}/{TLS_ROUTES} {MERGE}", {"metadata": {"labels": {"a": "b"}}})
    assert (await cluster.send(line, theirs))["status"]["storedVersions"] == ["v1alpha3"]
    assert (await cluster.send(f"GET {ROUTES % 'v1alpha3'}/db"))["spec"] == route["spec"]
    cache = cluster.env.cache
    saved = archive.encode(by_resource(cache, TLS_ROUTES), cache.list(TLS_ROUTES)[0])
    assert f'"apiVersion":"{GROUP}/v1alpha3"'.encode() in saved
    await cluster.send(f"POST {CRDS}", theirs, 409)
    theirs["spec"]["versions"][0]["name"] = "v2"
    await cluster.send(f"PATCH {CRDS}/{TLS_ROUTES} {MERGE}", theirs, 422)


async def test_a_crd_that_would_prune_a_stored_field_is_rejected(cluster: AddonCluster) -> None:
    theirs = await cluster.ship()
    await cluster.send(f"POST {ROUTES % 'v1'}", ROUTE)
    schema = {"type": "object", "properties": {"spec": {"type": "object"}}}
    theirs["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = schema
    error = await cluster.send(f"PATCH {CRDS}/{TLS_ROUTES}{APPLY}", theirs, 403)
    assert '"default/db" would lose the field spec.hostnames' in error["message"]
    await cluster.send(f"POST {CRDS}", theirs, 409)


@pytest.mark.parametrize("directory", bundles.DIRECTORIES)
async def test_helm_finds_the_place_of_an_unused_crd_free(
    cluster: AddonCluster, directory: str
) -> None:
    theirs = await cluster.ship(directory)
    path = f"{CRDS}/{theirs['metadata']['name']}"
    await cluster.send(f"GET {path}")
    await cluster.send(f"GET {path} {HELM}", status=404)
    await cluster.send(f"PATCH {path}{APPLY}", theirs)
    await cluster.send(f"GET {path} {HELM}")


async def test_metrics_server_takes_the_metrics_api(cluster: AddonCluster) -> None:
    name, path = "v1beta1.metrics.k8s.io", "/apis/apiregistration.k8s.io/v1/apiservices"
    controller = AutoRegisterController()
    (action,) = controller.reconcile(cluster.env.cache, ReconcileKey("", name), 0).actions
    await cluster.env.registry.commit([action.intent], for_controller(controller.name))
    await cluster.send(f"GET {path}/{name} {HELM}", status=404)
    theirs = await cluster.send(f"GET {path}/{name}") | {"metadata": {"name": name}}
    theirs["spec"] |= {"versionPriority": 100, "service": {"namespace": "a", "name": "metrics"}}
    await cluster.send(f"POST {path}", theirs, 201)
    assert (await cluster.send(f"GET {path}/{name} {HELM}"))["spec"]["versionPriority"] == 100


async def test_the_namespace_of_a_cluster_scoped_object_is_ignored(cluster: AddonCluster) -> None:
    version = "rbac.authorization.k8s.io/v1"
    path = f"/apis/{version}/clusterroles"
    for name, line in (
        ("a", f"POST {path}"),
        ("a", f"PUT {path}/a"),
        ("a", f"PATCH {path}/a {MERGE}"),
        ("a", f"PATCH {path}/a{APPLY}"),
        ("b", f"PATCH {path}/b{APPLY}"),
    ):
        metadata = {"name": name, "namespace": "shop"}
        role = {"apiVersion": version, "kind": "ClusterRole", "metadata": metadata}
        assert "namespace" not in (await cluster.send(line, role))["metadata"]


@pytest.mark.parametrize("namespace", ["", "shop"])
async def test_such_a_grpc_write_is_authorized_for_the_whole_cluster(
    cluster: AddonCluster, namespace: str
) -> None:
    fields = {
        "resource": "clusterroles.rbac.authorization.k8s.io",
        "namespace": namespace,
        "object": ClusterRole(metadata={"name": "a", "namespace": "shop"}).SerializeToString(),
    }
    for intent in (
        requests.create_intent(wire.CreateRequest(**fields), cluster.env.cache),
        requests.update_intent(wire.UpdateRequest(**fields), cluster.env.cache),
        requests.batch_intent(wire.BatchWrite(verb=wire.CREATE, **fields), cluster.env.cache),
    ):
        assert key_of(intent).namespace == ""
