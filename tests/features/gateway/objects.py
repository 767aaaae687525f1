"""Builds the objects that the tests of the gateway's leader side have in common."""

from __future__ import annotations

import json
from importlib import resources
from typing import Any

from holdfast.api.crd import objects
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.gateway import gateway
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.control.cache import served_kinds
from holdfast.control.registry import Intent, IntentVerb
from tests.features.gateway.controllers.gateway_api.cluster import key_pair
from tests.support.objects import pod
from tests.support.world import World

SLICES = "endpointslices.discovery.k8s.io"
CA_PEM = key_pair("ca")["tls.crt"]


def route(name: str, *services: str) -> RoutingItem:
    """Return a route to port 80 of Services in the default namespace."""
    item = RoutingItem(key=f"route/{name}")
    rule = item.route.rules.add()
    for service in services:
        reference = rule.backends.add(weight=1).reference
        reference.namespace, reference.service, reference.port = "default", service, 80
    return item


async def annotate(world: World, name: str, value: str) -> None:
    """Set an annotation of kube-system."""
    await world.change(
        "namespaces", "kube-system", lambda item: item.metadata.annotations.update({name: value})
    )


async def label_node(world: World, name: str, value: str) -> None:
    await world.change(
        "nodes", name, lambda node: node.metadata.labels.update({GATEWAY_NODE_LABEL: value})
    )


async def add_gateway_node(world: World, name: str, internal: str, external: str = "") -> None:
    def set_addresses(node: Any) -> None:
        node.status.addresses.add(type="InternalIP", address=internal)
        if external:
            node.status.addresses.add(type="ExternalIP", address=external)

    await world.node(name)
    await world.change("nodes", name, set_addresses, "status")
    await label_node(world, name, "true")


async def add_pod(world: World, name: str, *addresses: str, namespace: str = "default") -> None:
    tree = pod(name)
    tree["metadata"]["namespace"] = namespace
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-1", "uid": "1"}
    tree["metadata"]["ownerReferences"] = [{**owner, "controller": True}]
    message = type(created := await world.create("pods", tree))(status=created.status)
    message.status.podIP = addresses[0]
    for address in addresses:
        message.status.podIPs.add(ip=address)
    await world.do(Intent(IntentVerb.UPDATE, "pods", namespace, name, message, "status"))


async def add_service(world: World, name: str = "web", **spec: Any) -> None:
    spec = {"ports": [{"name": "http", "port": 80}], **spec}
    await world.create(
        "services", {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
    )


def endpoint(address: str, pod_name: str = "", **conditions: bool) -> dict[str, Any]:
    target = {"targetRef": {"kind": "Pod", "name": pod_name}} if pod_name else {}
    return {"addresses": [address], "conditions": conditions, **target}


async def add_slice(
    world: World, name: str, *endpoints: dict[str, Any], manager: str = "someone"
) -> None:
    """Create a slice of the Service "web"."""
    labels = {"kubernetes.io/service-name": "web"}
    labels["endpointslice.kubernetes.io/managed-by"] = manager
    tree = {
        "metadata": {"name": name, "namespace": "default", "labels": labels},
        "addressType": "IPv6" if ":" in endpoints[0]["addresses"][0] else "IPv4",
        "ports": [{"name": "metrics", "port": 9090}, {"name": "http", "port": 8080}],
        "endpoints": list(endpoints),
    }
    await world.create(SLICES, tree)


async def install_crd(world: World, plural: str) -> None:
    """Create a CRD of Gateway API. The CRD controller must be running."""
    text = (
        resources.files("holdfast.api.features.gateway") / "crds/gateway_api" / f"{plural}.json"
    ).read_text()
    await world.create(CRD_RESOURCE, json.loads(text))
    await world.settle(agents=False)


async def add_gateway(world: World, name: str) -> Any:
    kind: Any = served_kinds.by_resource(world.cache, gateway.GATEWAYS)
    listener = {"name": "http", "port": 80, "protocol": "HTTP"}
    tree = {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"gatewayClassName": "holdfast", "listeners": [listener]},
    }
    message, _ = objects.decode_tree(kind, tree)
    await world.do(Intent(IntentVerb.CREATE, gateway.GATEWAYS, "default", name, message))
    return world.cache.get(gateway.GATEWAYS, "default", name).message  # type: ignore[union-attr]
