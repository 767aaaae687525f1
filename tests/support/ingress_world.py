"""An in-memory cluster with the Ingress controller, and builders for its objects."""

from __future__ import annotations

import base64
import datetime
import functools
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api import codec, identity, kinds
from holdfast.api.features.gateway.gateway import CONTROLLER_NAME
from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.api.features.gateway.ingress.classes import DEFAULT_CLASS, INGRESS_CLASSES, INGRESSES
from holdfast.api.rpc.v1.gateways_pb2 import RouteRule
from holdfast.control.features.gateway.controllers.ingress import frontends, translation
from holdfast.control.features.gateway.controllers.ingress.controller import IngressController
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.world import World

Tree = dict[str, Any]
HOST = "shop.example"
ADDRESS = "192.0.2.7"
NAMESPACES = ("default", "other")


def backend(service: str = "web", port: int | str = 80) -> Tree:
    field = "name" if isinstance(port, str) else "number"
    return {"service": {"name": service, "port": {field: port}}}


def path(value: str = "/", path_type: str = "Prefix", to: Tree | None = None) -> Tree:
    return {"path": value, "pathType": path_type, "backend": to or backend()}


def ingress(
    name: str, *paths: Tree, host: str = HOST, nginx: Tree | None = None, **spec: Any
) -> Tree:
    """Return an Ingress with one rule. `name` may begin with "NAMESPACE/".

    `nginx` holds annotations, which get ingress-nginx's prefix unless they have another.
    """
    namespace, _, name = name.rpartition("/")
    annotations = {
        key if "/" in key else NGINX_PREFIX + key: value for key, value in (nginx or {}).items()
    }
    return {
        "metadata": {"name": name, "namespace": namespace or "default", "annotations": annotations},
        "spec": {"rules": [{"host": host, "http": {"paths": list(paths) or [path()]}}], **spec},
    }


def ingress_class(name: str, controller: str = CONTROLLER_NAME, *, default: bool = False) -> Tree:
    metadata = {"name": name, "annotations": {DEFAULT_CLASS: str(default).lower()}}
    return {"metadata": metadata, "spec": {"controller": controller}}


def service(name: str, namespace: str = "default") -> Tree:
    ports = [
        {"name": "http", "port": 80},
        {"name": "grpc", "port": 90, "appProtocol": "kubernetes.io/h2c"},
    ]
    return {"metadata": {"name": name, "namespace": namespace}, "spec": {"ports": ports}}


def secret(name: str, data: dict[str, bytes], namespace: str = "default") -> Tree:
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    return {"metadata": {"name": name, "namespace": namespace}, "data": encoded}


@functools.cache
def key_pair(host: str = HOST, since: float = 1_577_836_800, days: int = 36524) -> dict[str, bytes]:
    """Return the data of a TLS Secret with a self-signed certificate, by default from 2020."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, host)])
    start = datetime.datetime.fromtimestamp(since, datetime.UTC)
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 1, start, start + datetime.timedelta(days)
    ).add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
    pem = serialization.Encoding.PEM
    return {
        "tls.crt": builder.sign(key, hashes.SHA256()).public_bytes(pem),
        "tls.key": key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ),
    }


class IngressWorld(World):
    """A cluster with a default class of the gateway, and the Services "web" and "next"."""

    async def boot(self) -> IngressWorld:
        await super().boot()
        self.field_manager = identity.for_controller(IngressController.name).name
        await self.create("namespaces", {"metadata": {"name": "other"}})
        await self.create(INGRESS_CLASSES, ingress_class("holdfast", default=True))
        for namespace in NAMESPACES:
            for name in ("web", "next"):
                await self.create("services", service(name, namespace))
        self.start(IngressController())
        return self

    async def put(self, tree: Tree, resource: str = INGRESSES) -> None:
        """Create or replace an object, without running the controller."""
        message, _ = codec.from_json(kinds.by_resource(resource).message, tree)
        key = (resource, message.metadata.namespace, message.metadata.name)
        verb = IntentVerb.UPDATE if self.cache.get(*key) else IntentVerb.CREATE
        await self.do(Intent(verb, *key, message))

    async def apply(self, *trees: Tree, resource: str = INGRESSES) -> None:
        """Create or replace objects in order, and run the controller."""
        for tree in trees:
            await self.put(tree, resource)
        await self.settle(agents=False)

    async def remove(self, name: str, resource: str = INGRESSES) -> None:
        """Delete an object, and run the controller."""
        await self.do(Intent(IntentVerb.DELETE, resource, *_split(name)))
        await self.settle(agents=False)

    async def assign_address(self) -> None:
        """Give the gateway's Service an address, as a load balancer would."""
        message = kinds.by_resource("services").message()
        message.status.loadBalancer.ingress.add(ip=ADDRESS)
        await self.do(Intent(IntentVerb.UPDATE, *frontends.SERVICE_KEY, message, "status"))
        await self.settle(agents=False)

    def rules(self, name: str, host: str = HOST) -> list[RouteRule]:
        """Return the rules of an Ingress for a host."""
        item = self.routing_items.get("/".join(("ingress/route", *_split(name), host)))
        return [] if item is None else list(item.route.rules)

    def tls_hosts(self) -> dict[str, str]:
        """Return the name of the Ingress that provides TLS, by host."""
        items = [item.tls_host for item in self.routing_items.values() if item.HasField("tls_host")]
        return {
            item.hostname: item.owner.name
            for item in sorted(items, key=lambda item: item.precedence, reverse=True)
        }

    def reasons(self, name: str) -> list[str]:
        """Return the reasons of an Ingress's problems, as `why` gets them."""
        entry = self.cache.get(INGRESSES, *_split(name))
        assert entry is not None
        return [problem.reason for problem in translation.ingress_problems(self.cache, entry)]

    def status(self, name: str) -> list[tuple[str, ...]]:
        """Return each address in an Ingress's status, with the errors of the ports 80 and 443."""
        entry = self.cache.get(INGRESSES, *_split(name))
        assert entry is not None
        return [
            (item.ip, *(port.error.removeprefix("holdfast.dev/") for port in item.ports))
            for item in entry.message.status.loadBalancer.ingress
        ]


def _split(name: str) -> tuple[str, str]:
    namespace, _, name = name.rpartition("/")
    return namespace or "default", name
