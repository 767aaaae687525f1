"""An in-memory cluster with the Gateway API CRDs, and shorthands for its objects and statuses."""

from __future__ import annotations

import functools
import json
from datetime import UTC, datetime
from importlib import resources
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway import gateway as api
from holdfast.api.rpc.v1.gateways_pb2 import HttpRoute, TlsHost
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.controllers.crd import CrdController
from holdfast.control.features.gateway.controllers.gateway_api.controller import (
    GatewayApiController,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import KIND_NAMES, Tree
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import owned_by
from tests.support.world import World

ADDRESS = "192.0.2.10"
WEB = {"name": "web", "port": 80}
"""A backendRef to the Service that each namespace of the cluster has."""
TLS_TARGET = {"group": "", "kind": "Service", "name": "web"}
CA = {"group": "", "kind": "ConfigMap", "name": "ca"}


def definition(resource: str) -> Tree:
    """Return a built-in CRD without descriptions and CEL rules, which make creating it slow."""

    def lighten(tree: Tree) -> Tree:
        tree.pop("x-kubernetes-validations", None)
        if isinstance(tree.get("description"), str):
            del tree["description"]
        return tree

    path = (
        resources.files("holdfast.api.features.gateway")
        / "crds/gateway_api"
        / f"{resource.split('.')[0]}.json"
    )
    tree: Tree = json.loads(path.read_text(), object_hook=lighten)
    tree["spec"]["versions"] = [item for item in tree["spec"]["versions"] if item["storage"]]
    return tree


@functools.cache
def key_pair(name: str) -> dict[str, bytes]:
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    start, end = datetime(2020, 1, 1, tzinfo=UTC), datetime(2040, 1, 1, tzinfo=UTC)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, start, end)
    pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
    return {
        "tls.crt": builder.sign(key, hashes.SHA256()).public_bytes(pem),
        "tls.key": key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain),
    }


def listener(name: str = "http", port: int = 80, protocol: str = "HTTP", **fields: Any) -> Tree:
    return {"name": name, "port": port, "protocol": protocol, **fields}


def terminating(name: str, protocol: str = "HTTPS", hostname: str = "", **secret: str) -> Tree:
    """Return a listener on port 443 that terminates TLS with the Secret of the same name."""
    tls = {"certificateRefs": [{"name": name, **secret}]}
    return listener(name, 443, protocol, tls=tls, **({"hostname": hostname} if hostname else {}))


def summary(status: Tree) -> dict[str, str]:
    """Return each condition of a status, listener or parent as "True/Reason", by type."""
    return {item["type"]: f"{item['status']}/{item['reason']}" for item in status["conditions"]}


class GatewayWorld(World):
    """A `World` that runs the Gateway API controller. A name is "namespace/name" or "name"."""

    async def install(self, *definitions: Tree) -> GatewayWorld:
        """Create the CRDs, our class, and a Service in the namespaces "default" and "other".

        The `definitions` replace the built-in CRDs of the same names.
        """
        await self.boot()
        self.restart()
        await self.create("namespaces", {"metadata": {"name": "other"}})
        for namespace in ("default", "other"):
            await self.put("services", f"{namespace}/web", {"ports": [{"port": 80}]})
        await self.settle()
        replaced = {tree["metadata"]["name"]: tree for tree in definitions}
        for resource in KIND_NAMES:
            await self.create(CRD_RESOURCE, replaced.get(resource) or definition(resource))
        await self.settle()
        await self.put(api.GATEWAY_CLASSES, "/holdfast", {"controllerName": api.CONTROLLER_NAME})
        return self

    def restart(self) -> None:
        self.start(CrdController(), GatewayApiController())

    async def idle(self) -> None:
        """Run the controllers until the delayed status writes are done too."""
        await self.settle(agents=False)
        while self.requeue_at:
            await self.wait(1, agents=False)

    async def put(self, resource: str, name: str, spec: Tree, status: Tree | None = None) -> None:
        """Create an object or replace its spec. With `status`, replace only that."""
        namespace, name = _split(name)
        entry = self.cache.get(resource, namespace, name)
        tree = {"metadata": {"namespace": namespace, "name": name}, "spec": spec}
        message, causes = codec.decode_as(
            by_resource(self.cache, resource), tree | ({"status": status} if status else {})
        )
        assert not causes, causes
        verb, subresource = IntentVerb.UPDATE if entry else IntentVerb.CREATE, ""
        if status:
            subresource = "status"
        revision = entry.revision if entry else None
        await self.do(Intent(verb, resource, namespace, name, message, subresource, revision))

    async def remove(self, resource: str, name: str) -> None:
        if self.cache.get(resource, *_split(name)):
            await self.do(Intent(IntentVerb.DELETE, resource, *_split(name)))

    async def gateway(self, *listeners: Tree, name: str = "main", **spec: Any) -> None:
        spec = {"gatewayClassName": "holdfast", "listeners": [*listeners] or [listener()], **spec}
        await self.put(api.GATEWAYS, name, spec)

    async def listener_set(self, name: str, *listeners: Tree) -> None:
        parent = {"name": "main", "namespace": "default"}
        await self.put(api.LISTENER_SETS, name, {"parentRef": parent, "listeners": [*listeners]})

    async def route(
        self, name: str, *rules: Tree, resource: str = api.HTTP_ROUTES, **spec: Any
    ) -> None:
        parents = [{"name": "main", "namespace": "default"}]
        default = {"parentRefs": parents, "rules": [*rules] or [{"backendRefs": [WEB]}]}
        await self.put(resource, name, default | spec)

    async def grant(self, from_kind: str, kind: str, **target: str) -> None:
        """Allow references from "default" to "other"."""
        origin = {"group": api.GROUP, "kind": from_kind, "namespace": "default"}
        spec = {"from": [origin], "to": [{"group": "", "kind": kind, **target}]}
        await self.put(api.REFERENCE_GRANTS, "other/grant", spec)

    async def secret(self, name: str, data: dict[str, bytes] | None = None) -> None:
        await self.remove("secrets", name)
        namespace, name = _split(name)
        secret = core.Secret(data=data or key_pair(name))
        secret.metadata.namespace, secret.metadata.name = namespace, name
        await self.do(Intent(IntentVerb.CREATE, "secrets", namespace, name, secret))

    async def ca(self, name: str, pem: bytes | None = None) -> None:
        await self.remove("configmaps", name)
        namespace, name = _split(name)
        data = {"ca.crt": (key_pair(name)["tls.crt"] if pem is None else pem).decode()}
        await self.create(
            "configmaps", {"metadata": {"namespace": namespace, "name": name}, "data": data}
        )

    async def tls_policy(self, name: str, section: str = "", **validation: Any) -> None:
        """Ask for TLS to the Service "web", with the policy's own name as the hostname."""
        target = TLS_TARGET | ({"sectionName": section} if section else {})
        validation = {"hostname": _split(name)[1], "caCertificateRefs": [CA]} | validation
        await self.put(
            api.BACKEND_TLS_POLICIES, name, {"targetRefs": [target], "validation": validation}
        )

    async def label(self, namespace: str, **labels: str) -> None:
        await self.change("namespaces", namespace, lambda copy: copy.metadata.labels.update(labels))

    async def assign_address(self, name: str = "main-holdfast") -> None:
        def assign(service: core.Service) -> None:
            service.status.loadBalancer.ingress.add(ip=ADDRESS)

        await self.change("services", name, assign, "status")

    async def listen(self, name: str = "main-holdfast") -> None:
        """Create the EndpointSlice that says that a gateway serves all ports of the Service."""
        service = self.get("services", name)
        owner = owned_by(service, "v1", "Service", controller=True)
        tree = {
            "metadata": {"name": name, "namespace": "default", "ownerReferences": [owner]},
            "addressType": "IPv4",
            "endpoints": [{"addresses": ["192.0.2.1"], "conditions": {"ready": True}}],
            "ports": [{"name": port.name, "port": port.nodePort} for port in service.spec.ports],
        }
        await self.create("endpointslices.discovery.k8s.io", tree)

    def status(self, resource: str = api.GATEWAYS, name: str = "main") -> Tree:
        entry = self.cache.get(resource, *_split(name))
        assert entry is not None
        status: Tree = content_of(entry.message).get("status", {})
        return status

    def listeners(self, resource: str = api.GATEWAYS, name: str = "main") -> dict[str, Tree]:
        return {item["name"]: item for item in self.status(resource, name)["listeners"]}

    def parent(self, name: str, resource: str = api.HTTP_ROUTES) -> dict[str, str]:
        """Return the summary of the only parent in a route's status."""
        [parent] = self.status(resource, name)["parents"]
        return summary(parent)

    def served(self, name: str, kind: str = "HTTPRoute") -> HttpRoute | None:
        item = self.routing_items.get("/".join(("route", kind, *_split(name))))
        return item.route if item else None

    def tls_hosts(self) -> list[TlsHost]:
        items = self.routing_items.values()
        hosts = [item.tls_host for item in items if item.HasField("tls_host")]
        return sorted(hosts, key=lambda host: (host.hostname, host.precedence))


def _split(name: str) -> tuple[str, str]:
    namespace, separator, name = name.rpartition("/")
    return namespace if separator else "default", name
