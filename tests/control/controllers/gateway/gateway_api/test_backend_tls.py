"""Tests that a backend for which a BackendTLSPolicy asks for TLS is never sent plain text."""

from __future__ import annotations

import pytest

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.gateway.gateway import GROUP, REFERENCE_GRANTS, TLS_ROUTES
from holdfast.control.features.gateway.controllers.gateway_api.objects import Tree
from tests.control.controllers.gateway.gateway_api.cluster import (
    GatewayWorld,
    definition,
    listener,
    terminating,
)

POLICIES = f"backendtlspolicies.{GROUP}"
TARGET = {"group": "", "kind": "Service", "name": "web"}


@pytest.fixture(autouse=True)
async def _install(cluster: GatewayWorld) -> None:
    tree = definition(REFERENCE_GRANTS)
    tree["metadata"]["name"] = POLICIES
    tree["spec"]["names"] = {"kind": "BackendTLSPolicy", "plural": "backendtlspolicies"}
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    tree["spec"]["versions"][0]["schema"] = {"openAPIV3Schema": schema}
    await cluster.create(CRD_RESOURCE, tree)
    await cluster.put("services", "web", {"ports": [{"name": "http", "port": 80}]})
    await cluster.idle()


@pytest.mark.parametrize(
    ("name", "spec", "applies"),
    [
        ("tls", {"targetRefs": [TARGET]}, True),
        ("tls", {"targetRef": TARGET}, True),
        ("tls", {"targetRefs": [TARGET | {"sectionName": "http"}]}, True),
        ("tls", {"targetRefs": [TARGET | {"sectionName": "admin"}]}, False),
        ("other/tls", {"targetRefs": [TARGET]}, False),
    ],
)
async def test_a_targeted_backend_is_invalid_while_the_policy_exists(
    cluster: GatewayWorld, name: str, spec: Tree, applies: bool
) -> None:
    async def result() -> tuple[bool, str]:
        await cluster.idle()
        route = cluster.served("shop")
        assert route is not None
        is_used = route.rules[0].backends[0].HasField("reference")
        return is_used, cluster.parent("shop")["ResolvedRefs"]

    valid, invalid = (True, "True/ResolvedRefs"), (False, "False/UnsupportedProtocol")
    await cluster.gateway()
    await cluster.route("shop")
    assert await result() == valid
    await cluster.put(POLICIES, name, spec)
    assert await result() == (invalid if applies else valid)
    await cluster.remove(POLICIES, name)
    assert await result() == valid


async def test_a_tls_route_is_affected_only_if_the_gateway_decrypts(cluster: GatewayWorld) -> None:
    await cluster.secret("shop")
    await cluster.put(POLICIES, "tls", {"targetRefs": [TARGET]})
    await cluster.route("shop", resource=TLS_ROUTES, hostnames=["a.example"])
    for tree, expected in (
        (listener("shop", 443, "TLS", tls={"mode": "Passthrough"}), "True/ResolvedRefs"),
        (terminating("shop", "TLS"), "False/UnsupportedProtocol"),
    ):
        await cluster.gateway(tree)
        await cluster.idle()
        assert cluster.parent("shop", TLS_ROUTES)["ResolvedRefs"] == expected
