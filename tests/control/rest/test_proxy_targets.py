"""Tests for resolving the `proxy` subresource of a pod or Service to a pod and port.

The parameter `named` is the target as a URL names it: NAME, NAME:PORT or SCHEME:NAME:PORT.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.errors import ApiError
from holdfast.control.rest.streams.proxy import ProxyTargets
from tests.support.registry import ADMIN, pod, registry_lab, service


@pytest.fixture
async def resolver(tmp_path: Path) -> AsyncIterator[ProxyTargets]:
    """Yield a resolver of proxy targets for two pods and a two-port Service.

    One of the Service's two pods is ready. Its third endpoint is a bare address.
    """
    async with registry_lab(tmp_path / "data") as cluster:
        named_pod = pod("named")
        named_pod.spec.containers[0].ports.add(containerPort=8080)
        await cluster.create("pods", named_pod)
        await cluster.create("pods", pod("plain"))
        web = service("web")
        web.spec.ports[0].name = "http"
        web.spec.ports.add(name="more", port=81, protocol="TCP")
        await cluster.create("services", web)
        endpoint_slice = discovery.EndpointSlice(addressType="IPv4")
        endpoint_slice.metadata.name, endpoint_slice.metadata.namespace = "web-1", "default"
        endpoint_slice.metadata.labels["kubernetes.io/service-name"] = "web"
        endpoint_slice.ports.add(name="http", port=8080, protocol="TCP")
        for name, ready in (("one", True), ("two", False)):
            endpoint = endpoint_slice.endpoints.add(addresses=["10.0.0.1"])
            endpoint.conditions.ready = ready
            endpoint.targetRef.kind, endpoint.targetRef.name = "Pod", name
            endpoint.targetRef.namespace = "other"
        endpoint_slice.endpoints.add(addresses=["10.0.0.2"])
        await cluster.create("endpointslices.discovery.k8s.io", endpoint_slice)
        yield ProxyTargets(cluster.cache, random.Random(1))


@pytest.mark.parametrize(
    ("resource", "named", "expected"),
    [
        ("pods", "named", ("named", 8080)),
        ("pods", "plain", ("plain", 80)),
        ("pods", "http:plain:9", ("plain", 9)),
        ("pods", "https:plain:443", ("plain", 443)),
        ("services", "web:http", ("one", 8080)),
        ("services", "web:80", ("one", 8080)),
    ],
)
def test_ports(
    resolver: ProxyTargets, resource: str, named: str, expected: tuple[str, int]
) -> None:
    target = resolver.find(ADMIN, "get", resource, "default", named)
    assert (target.pod, target.port) == expected


@pytest.mark.parametrize(
    ("resource", "named", "why"),
    [
        ("pods", "nobody", 'pods "nobody" not found'),
        ("pods", "plain:x", "a port of a pod must be a number"),
        ("pods", "plain:0000000019999999999", "a port of a pod must be a number"),
        ("pods", "ftp:plain:1", "is not NAME, NAME:PORT"),
        ("pods", "a:b:c:d", "is not NAME, NAME:PORT"),
        ("services", "web", "has several ports"),
        ("services", "web:82", 'has no port "82"'),
        ("services", "web:\N{SUPERSCRIPT TWO}", "has no port"),
        ("services", "web:more", "no endpoints available"),
    ],
)
def test_unresolvable_targets_raise_an_error(
    resolver: ProxyTargets, resource: str, named: str, why: str
) -> None:
    with pytest.raises(ApiError, match=why):
        resolver.find(ADMIN, "get", resource, "default", named)


def test_a_slice_leads_only_to_pods_of_its_namespace(resolver: ProxyTargets) -> None:
    targets = [resolver.find(ADMIN, "get", "services", "default", "web:http") for _ in range(20)]
    assert {(target.namespace, target.pod) for target in targets} == {("default", "one")}
