"""A cluster whose issuer checks DNS challenges."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any

from holdfast.control.features.gateway.certificates.dns01 import records
from tests.features.gateway.certificates.cluster import CertificateWorld
from tests.integration.certificates.servers import ZONE, AcmeServer, NameServer
from tests.support.async_waiting import until
from tests.support.ingress_world import secret

WAIT_S = 90
SHOP = f"shop.{ZONE}"
ZONES = {
    ZONE: "*.shop CNAME balancer.customer.test.\n_acme-challenge.moved.shop CNAME moved.acme\n"
    "_acme-challenge.loop.shop CNAME _acme-challenge.loop.shop",
    "customer.test": f"_acme-challenge.www CNAME moved.acme.{ZONE}.\n"
    f"_acme-challenge.wrong CNAME _acme-challenge.bank.{ZONE}.",
}
GRANTS = {"default": [SHOP, f"*.{SHOP}", f"moved.acme.{ZONE}", "*.customer.test"], "other": [SHOP]}


@dataclass
class DnsLab:
    world: CertificateWorld
    names: NameServer
    acme: AcmeServer

    async def configure(self, **fields: Any) -> None:
        solver = {"zone": ZONE, "provider": self.names.provider, "secret": "dns"}
        solver |= {"namespaces": GRANTS, "settleSeconds": 0}
        solver |= {"nameservers": [self.names.endpoint], "resolvers": [self.names.endpoint]}
        await self.world.configure(
            test=json.dumps(self.acme.settings | {"dns01": [solver | fields]})
        )

    async def set_options(self, **options: str) -> None:
        data = {key: value.encode() for key, value in (self.names.options | options).items()}
        await self.world.put(secret("dns", data, "kube-system"), "secrets")

    def stored(self, resource: str, prefix: str) -> list[str]:
        entries = self.world.cache.list(resource, "kube-system")
        return [entry.key.name for entry in entries if entry.key.name.startswith(prefix)]

    def is_clean(self) -> bool:
        return not self.stored("configmaps", records.NAME_PREFIX)

    def validations(self) -> int:
        return self.acme.log.read_text().count("set VALID by completed challenge")

    async def order(self, reason: str = "CertificateIssued", count: int = 1) -> str:
        """Lead until the orders have ended and their records are gone. Return the last Event."""

        def has_ended() -> bool:
            self.world.now += 0.002  # The loop requeues by this clock.
            return len(events) >= 2 * count and self.is_clean()

        async with self.world.leading(reason):
            events = self.world.recorded
            await until(has_ended, most_s=WAIT_S)
            assert [event.info.reason for event in events].count(reason) == count, events
        return events[-1].info.message
