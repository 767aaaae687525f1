"""An in-memory cluster that can run the certificate loop. No gateway is connected to it."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from pathlib import Path

from holdfast.api import codec
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.access.ca import CertificateAuthority, open_ca
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.controllers.crd import CrdController
from holdfast.control.event_budget import EventBudget
from holdfast.control.features.gateway.certificates import issuers, secrets
from holdfast.control.features.gateway.certificates.loop import CertificateLoop
from holdfast.control.features.gateway.certificates.status import (
    CertificateState,
    CertificateStatus,
    certificate_statuses,
)
from holdfast.control.features.gateway.distributor import RoutingTerm
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator, Intent, IntentVerb
from tests.features.gateway.controllers.gateway_api.cluster import definition
from tests.support.async_waiting import until
from tests.support.ingress_world import HOST, IngressWorld, Tree, ingress

ACME = {ISSUER_ANNOTATION: "test"}


class CertificateWorld(IngressWorld):
    """A cluster with the ACME issuer "test"."""

    ca: CertificateAuthority
    recorded: list[RecordedEvent]
    wait_s = 30.0

    async def configure(self, **data: str) -> None:
        metadata = {"name": issuers.SETTINGS_NAME, "namespace": "kube-system"}
        data = {"test": "directory: https://acme.test/directory"} | data
        await self.put({"metadata": metadata, "data": data}, "configmaps")

    async def request(self, annotations: Tree, host: str = HOST, name: str = "shop") -> None:
        tls = [{"hosts": [host], "secretName": "tls"}]
        await self.put(ingress(name, host=host, nginx=annotations, tls=tls))

    async def install_gateway_api(self, *routes: str) -> None:
        self.start(CrdController())
        for resource in (gateway.GATEWAY_CLASSES, gateway.GATEWAYS, *routes):
            await self.create(CRD_RESOURCE, definition(resource))
        await self.settle(agents=False)
        spec = {"controllerName": gateway.CONTROLLER_NAME}
        await self._create_custom(gateway.GATEWAY_CLASSES, {"name": "holdfast"}, spec)

    async def add_gateway(self, namespace: str, annotations: Tree, *listeners: Tree) -> None:
        metadata = {"namespace": namespace, "name": "main", "annotations": annotations}
        spec = {"gatewayClassName": "holdfast", "listeners": list(listeners)}
        await self._create_custom(gateway.GATEWAYS, metadata, spec)

    async def add_route(self, namespace: str, host: str, gateway_namespace: str) -> None:
        spec = {
            "hostnames": [host],
            "parentRefs": [{"namespace": gateway_namespace, "name": "main"}],
        }
        await self._create_custom(
            gateway.HTTP_ROUTES, {"namespace": namespace, "name": "web"}, spec
        )

    async def _create_custom(self, resource: str, metadata: Tree, spec: Tree) -> None:
        tree = {"metadata": metadata, "spec": spec}
        message, _ = codec.decode_as(by_resource(self.cache, resource), tree)
        await self.do(Intent(IntentVerb.CREATE, resource, "", "", message))

    def statuses(
        self, name: str = "shop", namespace: str = "default", resource: str = INGRESSES
    ) -> list[CertificateStatus]:
        entry = self.cache.get(resource, namespace, name)
        assert entry is not None
        return certificate_statuses(self.cache, entry, self.now)

    def certificate(self) -> secrets.StoredCertificate | None:
        stored = self.get("secrets", "tls")
        return None if stored is None else secrets.read_certificate(stored)

    @contextlib.asynccontextmanager
    async def leading(self, reason: str) -> AsyncIterator[None]:
        """Run the loop of a new leader, and wait at the end for an Event with that reason."""
        self.recorded = []
        cache, registry, clock = self.cache, self.registry, lambda: self.now
        ids = IdGenerator(random.Random(1))
        recorder = EventRecorder(EventBudget(lambda: 0, clock), registry, clock, ids)
        routing = RoutingTerm(cache, registry, clock, recorder, lambda _node, _revision: None)
        loop = CertificateLoop(cache, registry, routing, self.ca, clock, self.recorded.append, 0)
        task = asyncio.create_task(loop.run())
        try:
            yield
            await until(
                lambda: any(event.info.reason == reason for event in self.recorded),
                most_s=self.wait_s,
            )
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

    async def lead_until(self, reason: str) -> None:
        async with self.leading(reason):
            pass


async def certificate_world(directory: Path) -> CertificateWorld:
    world = CertificateWorld()
    world.ca = open_ca(directory, lambda: world.now, random.Random(1))
    await world.boot()
    await world.configure()
    return world


def problem_of(statuses: list[CertificateStatus]) -> str:
    (status,) = statuses
    (problem,) = status.problems
    assert status.state is CertificateState.BLOCKED
    return problem.message
