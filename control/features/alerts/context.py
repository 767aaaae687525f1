"""What alerting reads from its control node, and how it changes a status there."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.alerts.v1.alerts_pb2 import AlertConfiguration, AlertConfigurationSpec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.alerts import alerts, rules
from holdfast.api.features.alerts.alerts import ALERTS, AnyAlert, AnyReceiver
from holdfast.api.identity import for_controller
from holdfast.api.objects import conditions
from holdfast.control.features.alerts.sender.protocol import AddressPolicy, SendError
from holdfast.control.registry.intents import Intent
from holdfast.control.store.engine import StoreError
from holdfast.control.timeslice import Slices
from holdfast.system.network.ip_families import host_port
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.cluster.manager import ControlManager

STORE_TIMEOUT_S = 5.0
_IDENTITY = for_controller("alerts")


class AlertContext:
    """The cluster, as the evaluator, the notifier and the tests of receivers see it."""

    def __init__(self, manager: ControlManager) -> None:
        self.cache = manager.cache
        self.clock = manager.clock
        self._manager = manager
        self._cluster_id = manager.engine.status().cluster_id

    def settings(self) -> AlertConfigurationSpec:
        """Return the settings with all defaults. `dashboardURL` is empty without a dashboard."""
        entry = self.cache.get(alerts.CONFIGURATIONS, "", alerts.CONFIGURATION_NAME)
        configuration = entry.copy_message() if entry else AlertConfiguration()
        rules.default_configuration(configuration)
        spec, config = configuration.spec, self._manager.config
        host, port = config.public_address
        if not spec.clusterName:
            members = (status.member.name for status in self._manager.group.members())
            spec.clusterName = host if config.control_plane_endpoint else min(members, default=host)
        if not spec.dashboardURL and config.dashboard and port:
            spec.dashboardURL = f"https://{host_port(host, port)}"
        return spec

    def alerts_of(self, audience: str) -> list[AnyAlert]:
        """Return an audience's alerts, to read only."""
        return [entry.message for entry in self.cache.list(ALERTS.of(audience), audience)]

    def origin(self, audience: str) -> str:
        """Return the value of `alerts.ORIGIN` for the receivers that were made here."""
        return hashlib.sha256(f"{self._cluster_id}/{audience}".encode()).hexdigest()[:16]

    def is_restored(self, receiver: AnyReceiver) -> bool:
        """Return whether a receiver belongs to another cluster or namespace (I14)."""
        meta = receiver.metadata
        return meta.annotations.get(alerts.ORIGIN) not in (None, self.origin(meta.namespace))

    def url_of(self, receiver: AnyReceiver) -> str:
        """Return a receiver's URL. Raises SendError."""
        namespace = alerts.secret_namespace(receiver.metadata.namespace)
        name = receiver.spec.secretName
        secret = self.cache.get("secrets", namespace, name)
        if secret is None or not (data := secret.message.data.get(alerts.URL_KEY)):
            raise SendError(
                f'there is no Secret {namespace}/{name} with the key "{alerts.URL_KEY}"'
            )
        try:
            return alerts.parse_url(data)
        except ValueError as error:
            raise SendError(str(error)) from None

    async def policy_of(self, audience: str) -> AddressPolicy | None:
        """Return what a team may reach. The cluster's addresses are denied even if public."""
        if not audience:
            return None
        config, slices = self._manager.config, Slices()
        denied = {*map(str, (*config.ranges.pod_ranges, *config.ranges.service_ranges))}
        denied.update(config.certificate_names)
        for status in self._manager.group.members():
            denied.update(item.rpartition(":")[0].strip("[]") for item in status.member.endpoints)
        for resource, addresses in _ADDRESSES.items():
            for entry in self.cache.list(resource):
                await slices.pause()
                denied.update(addresses(entry.message))
        return AddressPolicy(list(self.settings().allowedCIDRs), list(denied))

    async def leads(self, term: int) -> bool:
        """Return whether a quorum confirms that the term has not ended."""
        engine = self._manager.engine
        try:
            async with concurrency.timeout(STORE_TIMEOUT_S):
                await engine.barrier()
        except (StoreError, TimeoutError):
            return False
        return engine.term == term and self._manager.group.view.leads

    async def commit(self, intents: Sequence[Intent], term: int) -> list[ApiError]:
        """Make independent writes, and return the errors of those that failed."""
        results = await self._manager.registry.commit(intents, _IDENTITY, term=term)
        return [result for result in results if isinstance(result, ApiError)]

    async def change_status(self, of: CacheEntry, change: Callable[[Any], object]) -> None:
        """Change the present status of an object, unless it is gone. Raises ApiError."""
        uid = of.message.metadata.uid
        while (entry := self.cache.get(*of.key)) and entry.message.metadata.uid == uid:
            message = entry.copy_message()
            change(message)
            if message == entry.message:
                return
            errors = await self.commit([Intent.update_of(entry, message, "status")], term=0)
            if not errors:
                return
            if errors[0].reason is not Reason.CONFLICT or self.cache.get(*of.key) is entry:
                raise errors[0]

    async def report(self, receiver: CacheEntry, reason: str, error: str = "") -> None:
        """Set a receiver's condition Ready. If that fails, the next attempt to send sets it."""
        ready = (alerts.READY, str(not error), self.clock(), reason, error)
        with contextlib.suppress(ApiError):
            await self.change_status(
                receiver, lambda new: conditions.set_condition(new.status.conditions, *ready)
            )

    async def report_delivery(self, receiver: CacheEntry, error: str) -> None:
        """Record the outcome of an attempt to send."""
        await self.report(receiver, "DeliveryFailed" if error else "Delivered", error)


_ADDRESSES: dict[str, Callable[[Any], Sequence[str]]] = {
    "nodes": lambda node: [item.address for item in node.status.addresses],
    "services": lambda service: [
        *service.spec.externalIPs,
        *(item.ip for item in service.status.loadBalancer.ingress),
    ],
    "servicecidrs.networking.k8s.io": lambda item: item.spec.cidrs,
    "peernodes.holdfast.dev": lambda peer: [*peer.spec.addresses, *peer.spec.podCIDRs],
}
