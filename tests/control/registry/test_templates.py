"""Test admission in template namespaces."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.objects import template_namespaces
from holdfast.control.registry import Intent, IntentVerb
from tests.sim.federation.clusters import (
    TEMPLATES,
    SimulatedFederation,
    SimulatedMember,
    manifest,
    placement,
)


@pytest.fixture
async def cluster() -> SimulatedMember:
    return await (await SimulatedFederation(["eu"], ["eu"]).boot())["eu"].boot()


def _namespace(name: str, target: str) -> dict[str, Any]:
    return {
        **manifest("namespaces", name),
        "metadata": {"name": name, "labels": {template_namespaces.TEMPLATES_FOR: target}},
    }


@pytest.mark.parametrize(
    ("tree", "namespace", "message"),
    [
        (manifest("pods", "web"), TEMPLATES, "pods cannot be placed"),
        (manifest("services", "web", spec={"clusterIP": "10.96.0.9"}), TEMPLATES, "spec.clusterIP"),
        (placement(), "default", "belongs in a template namespace"),
        (_namespace("default", "shop"), "", "only when the namespace is created"),
        (_namespace(TEMPLATES, "other"), "", "only when the namespace is created"),
        (_namespace("new", "new"), "", "must differ"),
        (_namespace("new", "kube-system"), "", "system namespace"),
        (_namespace("new", ""), "", "templates-for"),
    ],
)
async def test_rejections(
    cluster: SimulatedMember, tree: dict[str, Any], namespace: str, message: str
) -> None:
    with pytest.raises(ApiError, match=message):
        await cluster.apply(tree, namespace=namespace)


async def test_only_administrators_create_template_namespaces(cluster: SimulatedMember) -> None:
    namespace = core.Namespace(metadata=_namespace("new", "shop")["metadata"])
    create = Intent(IntentVerb.CREATE, "namespaces", "", "new", namespace)
    (result,) = await cluster.registry.commit([create], Identity("tenant"))
    assert isinstance(result, ApiError)
    assert 'cannot update resource "federationmembers"' in result.message


async def test_a_template_neither_takes_nor_releases_a_node_port(cluster: SimulatedMember) -> None:
    spec = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}
    await cluster.apply(manifest("services", "web", spec=spec))
    await cluster.apply(manifest("services", "web", spec=spec), namespace="default")
    await cluster.remove("services", "web")
    with pytest.raises(ApiError, match="30080"):
        await cluster.apply(manifest("services", "other", spec=spec), namespace="default")
