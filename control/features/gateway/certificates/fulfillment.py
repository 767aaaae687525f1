"""Obtains the certificate of one order and stores it, with the order's history and account.

Each namespace has its own ACME account. An issuer remembers for weeks that an account has validated
a host, so with a shared account any namespace could order that host without a challenge.

A namespace must have only one order in progress, because the order rewrites its history.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.core.v1.core_pb2 import ConfigMap, Secret
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta, OwnerReference
from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge, RoutingItem
from holdfast.api.tls import keys
from holdfast.control.features.gateway.certificates import issuers, orders, secrets
from holdfast.control.features.gateway.certificates.orders import (
    CertificateOrder,
    OrderFailedError,
    digest,
)
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from collections.abc import Callable

    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.features.gateway.distributor import RoutingTerm
    from holdfast.control.registry import Registry

CONTROLLER = "certificate-issuer"
ACCOUNT_PREFIX = "holdfast-acme-account."
ACCOUNT_KEY = "account.key"
CLUSTER_CA_LIFETIME_S = 90 * 86400.0
ORDER_TIMEOUT_S = 300.0
PUBLISH_TIMEOUT_S = 60.0


@dataclass(frozen=True, kw_only=True)
class OrderFulfiller:
    """Performs orders during one leader term."""

    cache: Cache
    registry: Registry
    routing: RoutingTerm
    ca: CertificateAuthority
    """The issuer cluster-ca. It must not be the CA that the cluster's own components trust."""
    clock: Callable[[], float]
    term: int
    is_wanted: Callable[[CertificateOrder], bool]
    """Whether the order may still be written to its Secret."""

    def can_answer(self, order: CertificateOrder) -> bool:
        """Return whether a connected gateway listens on a frontend of each of the order's hosts."""
        states = [state for state in self.routing.gateways.values() if state.connected]

        def is_served(frontend: str) -> bool:
            item = self.routing.items.get(frontend)
            if item is None or item.frontend.tls:
                return False
            return any(item.frontend.port in (state.listening_ports or ()) for state in states)

        return all(any(map(is_served, frontends)) for frontends in order.hosts.values())

    async def fulfill(self, order: CertificateOrder) -> secrets.StoredCertificate | None:
        """Return the certificate that was stored, or None if it is no longer wanted.

        Raises OrderFailedError. The Secret is then unchanged.
        """
        key = keys.new()
        data = {"tls.key": keys.to_pem(key)}
        if not order.issuer.is_acme:
            chain = self.ca.issue_for_hosts(key.public_key(), order.hosts, CLUSTER_CA_LIFETIME_S)
            data |= {"tls.crt": chain, "ca.crt": self.ca.pem}
            certificate = _check_issued(order, data)
            return certificate if await self._store(order, data) else None
        now = self.clock()
        recent = orders.stored_history(self.cache, order.namespace).with_start(now)
        interrupted = OrderFailedError(orders.INTERRUPTED)
        await self._save_history(order, recent.with_failure(order, interrupted, now))
        try:
            data["tls.crt"] = await self._order_from_acme(order, data["tls.key"])
            certificate = _check_issued(order, data)
            recent = recent.with_issuance(order, self.clock(), certificate.renew_at)
            is_stored = await self._store(order, data)
        except OrderFailedError as error:
            await self._save_history(order, recent.with_failure(order, error, self.clock()))
            raise
        await self._save_history(order, recent.with_success(order))
        return certificate if is_stored else None

    async def _order_from_acme(self, order: CertificateOrder, key_pem: bytes) -> bytes:
        account_key = await self._account_key(order)
        try:
            external_account = issuers.external_account(self.cache, order.issuer)
        except issuers.IssuerSettingsError as error:
            raise OrderFailedError(str(error)) from None
        loop, abandoned = asyncio.get_running_loop(), threading.Event()

        def publish(challenges: list[AcmeChallenge]) -> None:
            work = self._publish(order, challenges, abandoned)
            asyncio.run_coroutine_threadsafe(work, loop).result()

        def exchange() -> bytes:
            from holdfast.control.features.gateway.certificates.acme_client import order_certificate

            return order_certificate(
                order,
                key_pem,
                account_key=account_key,
                external_account=external_account,
                publish=publish,
                abandoned=abandoned,
                clock=self.clock,
            )

        try:
            async with asyncio.timeout(ORDER_TIMEOUT_S):
                return await _in_daemon_thread(exchange)
        except TimeoutError:
            raise OrderFailedError(f"The order took more than {ORDER_TIMEOUT_S:g} s") from None
        finally:
            abandoned.set()
            self.routing.put((CONTROLLER, order.namespace), ())

    async def _publish(
        self, order: CertificateOrder, challenges: list[AcmeChallenge], abandoned: threading.Event
    ) -> None:
        """Put the challenges into the routing table, and wait until the gateways serve them."""
        if abandoned.is_set():  # nothing would remove them
            raise OrderFailedError("The order was abandoned")
        items = [
            RoutingItem(key=f"challenge/{order.namespace}/{item.hostname}", challenge=item)
            for item in challenges
        ]
        self.routing.put((CONTROLLER, order.namespace), items)
        try:
            async with asyncio.timeout(PUBLISH_TIMEOUT_S):
                await self.routing.wait_applied()
        except (TimeoutError, ApiError):
            message = f"A gateway did not apply the challenge within {PUBLISH_TIMEOUT_S:g} s"
            raise OrderFailedError(message) from None
        if not self.can_answer(order):
            raise OrderFailedError("No gateway serves the challenge")

    async def _account_key(self, order: CertificateOrder) -> keys.PrivateKey:
        owner = self._namespace_owner(order)
        name = f"{ACCOUNT_PREFIX}{order.namespace}.{digest(owner.uid, order.issuer.directory)}"
        if entry := self.cache.get("secrets", SETTINGS_NAMESPACE, name):
            source = f"The {ACCOUNT_KEY} of the Secret {SETTINGS_NAMESPACE}/{name}"
            try:
                return keys.from_pem(entry.message.data.get(ACCOUNT_KEY, b""), source)
            except ApiError as error:
                raise OrderFailedError(error.message) from None
        key = keys.new()
        metadata = ObjectMeta(namespace=SETTINGS_NAMESPACE, name=name, ownerReferences=[owner])
        secret = Secret(metadata=metadata, data={ACCOUNT_KEY: keys.to_pem(key)})
        await self._write("secrets", secret, "The account key", replaces=None)
        return key

    async def _store(self, order: CertificateOrder, data: dict[str, bytes]) -> bool:
        if not self.is_wanted(order):
            return False
        # Only the revision that `is_wanted` has just seen may be replaced.
        entry = self.cache.get("secrets", order.namespace, order.secret)
        secret = secrets.build_secret(order, data, entry.message if entry else None)
        await self._write("secrets", secret, "The Secret", replaces=entry)
        return True

    async def _save_history(self, order: CertificateOrder, recent: orders.OrderHistory) -> None:
        name, owner = orders.NAME_PREFIX + order.namespace, self._namespace_owner(order)
        metadata = ObjectMeta(namespace=SETTINGS_NAMESPACE, name=name, ownerReferences=[owner])
        config_map = ConfigMap(metadata=metadata, data={orders.DATA_KEY: recent.to_json()})
        entry = self.cache.get("configmaps", SETTINGS_NAMESPACE, name)
        await self._write("configmaps", config_map, "The history of orders", replaces=entry)

    def _namespace_owner(self, order: CertificateOrder) -> OwnerReference:
        """Return the reference by which an object is deleted with the order's namespace."""
        if (entry := self.cache.get("namespaces", "", order.namespace)) is None:
            raise OrderFailedError("The namespace was deleted")
        uid = entry.message.metadata.uid
        return OwnerReference(apiVersion="v1", kind="Namespace", name=order.namespace, uid=uid)

    async def _write(
        self,
        resource: str,
        message: Secret | ConfigMap,
        subject: str,
        *,
        replaces: CacheEntry | None,
    ) -> None:
        metadata = message.metadata
        intent = Intent(IntentVerb.CREATE, resource, metadata.namespace, metadata.name, message)
        if replaces is not None:
            intent = intent._replace(verb=IntentVerb.UPDATE, expect_revision=replaces.revision)
        caller = identity.for_controller(CONTROLLER)
        (result,) = await self.registry.commit([intent], caller, term=self.term)
        if isinstance(result, ApiError):
            raise OrderFailedError(f"{subject} cannot be stored: {result.message}")


def _check_issued(order: CertificateOrder, data: dict[str, bytes]) -> secrets.StoredCertificate:
    certificate = secrets.read_certificate(Secret(data=data))
    if certificate is None or not certificate.hosts.issuperset(order.hosts):
        raise OrderFailedError("The issuer's certificate cannot be served for these hosts")
    return certificate


async def _in_daemon_thread(work: Callable[[], bytes]) -> bytes:
    """Run blocking work in a thread that, unlike those of an executor, cannot delay an exit."""
    future: concurrent.futures.Future[bytes] = concurrent.futures.Future()

    def run() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except Exception as error:
                future.set_exception(error)

    threading.Thread(target=run, name="acme", daemon=True).start()
    return await asyncio.wrap_future(future)
