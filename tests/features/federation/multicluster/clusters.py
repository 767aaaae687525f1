"""In-memory members of a federation, which exchange their ExportedServices when a test says so."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.crd.objects import content_of
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation, multicluster
from holdfast.api.features.federation.multicluster import EXPORTED_SERVICES, EXPORTS, IMPORTS
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.identity import for_controller
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.api.objects import conditions, topology
from holdfast.api.tls import keys
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.controllers import create_controllers
from holdfast.control.features.federation.multicluster.controller import (
    MultiClusterServiceController,
)
from holdfast.control.features.federation.services.copies import ExportCopyController
from holdfast.control.features.federation.services.watcher import MCS_API
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.shipped_crds import install_crds
from holdfast.netproxy.forwarding import ports_of
from tests.support.world import World

SLICES = "endpointslices.discovery.k8s.io"
NUMBERS = {"east": 1, "west": 2}
"""The second byte of each cluster's pod range."""


def member_object(name: str, number: int, ca: CertificateAuthority, *, is_local: bool) -> Any:
    spec: dict[str, Any] = {
        "endpoints": [f"{name}.example:7443"],
        "caCertificate": ca.pem.decode(),
        "publicKey": keys.public_to_pem(keys.new().public_key()).decode(),
        "podCIDRs": [f"10.{number}.0.0/16"],
        "serviceCIDRs": [f"10.{100 + number}.0.0/16"],
        "mayCoordinate": True,
    }
    if is_local:
        spec["membership"] = {"federationID": "f", "coordinator": "east", "epoch": 1}
    return codec.from_json(FederationMember, {"metadata": {"name": name}, "spec": spec})[0]


class Member(World):
    """One cluster, with the controllers of multi-cluster Services."""

    def __init__(self, name: str) -> None:
        super().__init__(NUMBERS[name])
        self.name = name
        self.writer = for_controller("federation")
        self.copier = ExportCopyController()

    async def join(self, ca: CertificateAuthority) -> Member:
        await self.boot()
        await install_crds(self.registry, self.cache, MCS_API)
        self.start(*create_controllers())
        await self.settle()  # The CRDs are established.
        for name, number in NUMBERS.items():
            member = member_object(name, number, ca, is_local=name == self.name)
            await self._write_member(Intent(IntentVerb.CREATE, federation.RESOURCE, "", "", member))
        self.elect()
        return self

    async def leave(self) -> None:
        for name in NUMBERS:
            await self._write_member(Intent(IntentVerb.DELETE, federation.RESOURCE, "", name))
        await self.settle()

    async def _write_member(self, intent: Intent) -> None:
        [result] = await self.registry.commit([intent], self.writer)
        assert not isinstance(result, ApiError), result

    def elect(self) -> None:
        """Start new controllers, which have not heard from any member."""
        self.copier = ExportCopyController()
        self.start(self.copier, MultiClusterServiceController())

    async def pull(self, peer: Member) -> None:
        """Receive the complete list of what a peer publishes."""
        await peer.settle()
        await self.receive(peer.name, *peer.all(EXPORTED_SERVICES, ""))

    async def receive(self, cluster: str, *published: Any) -> None:
        self.copier.forget(cluster)
        changes = {(item.metadata.namespace, item.metadata.name): item for item in published}
        self._keys[0].update(dict.fromkeys(self.copier.observe(self.cache, cluster, changes)))
        await self.settle()

    async def set_reachable(self, peer: str, status: str) -> None:
        member = self.copy(federation.RESOURCE, peer)
        conditions.set_condition(member.status.conditions, federation.REACHABLE, status, self.now)
        await self._write_member(
            Intent(IntentVerb.UPDATE, federation.RESOURCE, "", peer, member, "status")
        )
        await self.settle()

    async def serve(self, *addresses: str, name: str = "web", **spec: Any) -> None:
        """Create a Service, and a slice with these endpoints on the port 8080."""
        metadata = {"name": name, "namespace": "default"}
        spec = {"ports": [{"name": "http", "port": 80}], **spec}
        await self.create("services", {"metadata": metadata, "spec": spec})
        endpoints = [
            {
                "addresses": [address],
                "nodeName": "n1",
                "targetRef": {"kind": "Pod", "name": "pod", "uid": address},
            }
            for address in addresses
        ]
        await self.create(
            SLICES,
            {
                "metadata": {**metadata, "labels": {"kubernetes.io/service-name": name}},
                "addressType": "IPv4",
                "ports": [{"name": port.get("name", ""), "port": 8080} for port in spec["ports"]],
                "endpoints": endpoints,
            },
        )

    async def export(self, name: str = "web", **spec: Any) -> None:
        await self.create_custom(EXPORTS, name, spec)

    async def create_custom(self, resource: str, name: str, spec: dict[str, Any]) -> None:
        tree = {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
        message: Any = codec.from_json(CustomObject, tree)[0]
        message.version = multicluster.VERSION
        await self.do(Intent(IntentVerb.CREATE, resource, "default", name, message))
        await self.settle()

    async def unexport(self) -> None:
        await self.do(Intent(IntentVerb.DELETE, EXPORTS, "default", "web"))
        await self.settle()

    def content(self, resource: str = IMPORTS, name: str = "web") -> Any:
        entry = self.cache.get(resource, "default", name)
        return content_of(entry.message) if entry else None

    def reasons(self, resource: str = EXPORTS, name: str = "web") -> dict[str, str]:
        """Return the reason of each condition."""
        trees = self.content(resource, name)["status"]["conditions"]
        return {tree["type"]: tree["reason"] for tree in trees}

    def imported_slices(self) -> list[Any]:
        return [
            item
            for item in self.all(SLICES)
            if topology.SOURCE_CLUSTER_LABEL in item.metadata.labels
        ]

    def targets(self, port: int = 80) -> list[str]:
        """Return the addresses to which netproxy would forward a port of the ClusterSet IP."""
        service = self.get("services", "web-clusterset")
        [forwarded] = [
            item for item in ports_of(service, self.imported_slices()) if item.port == port
        ]
        return [target.address for target in forwarded.targets]
