"""Obtains the certificate of one order and stores it, with the order's history and account.

All namespaces share one ACME account for each issuer, except those that have an account from an
earlier release, which a CAA record may name. `orders.AnsweredChallenges` keeps them apart.

A namespace must have only one order in progress, because the order rewrites its history. Orders
that overlap must not run together either.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import threading
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, TypeVar

from holdfast.api import identity
from holdfast.api.core.v1.core_pb2 import ConfigMap, Secret
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta, OwnerReference
from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge
from holdfast.api.tls import keys
from holdfast.control.features.gateway.certificates import http01, issuers, orders, secrets
from holdfast.control.features.gateway.certificates.orders import (
    ACCOUNT_PREFIX,
    CertificateOrder,
    OrderFailedError,
    digest,
)
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.process import concurrency, imports
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.features.federation.peers import Peers
    from holdfast.control.features.gateway.certificates.dns01.records import ChallengeRecords
    from holdfast.control.features.gateway.distributor import RoutingTerm
    from holdfast.control.registry import Registry

CONTROLLER = "certificate-issuer"
ACCOUNT_KEY = "account.key"
CLUSTER_CA_LIFETIME_S = 90 * 86400.0
ORDER_TIMEOUT_S = 300.0
"""The time for an order, besides the waits of its DNS solvers."""
PUBLISH_TIMEOUT_S = 60.0

_Result = TypeVar("_Result")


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
    records: ChallengeRecords | None = None
    """Required for orders that use DNS-01."""
    peers: Callable[[], Peers | None] = lambda: None
    """Returns the other members, if the cluster is in a federation."""
    account_lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held while an account's key is found or created."""

    def can_answer(self, order: CertificateOrder) -> bool:
        """Return whether a gateway listens on a frontend of each host that uses HTTP-01."""
        return all(
            host in order.solvers or http01.is_listening(self.routing, frontends)
            for host, frontends in order.hosts.items()
        )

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
        has_account = orders.own_account(self.cache, order.namespace, order.issuer)
        shared_issuer = "" if has_account else order.issuer.name
        begun = recent.with_requests(shared_issuer, 1, now)
        await self._save_history(order, begun.with_failure(order, interrupted, now))
        requests = 0

        def count_request() -> None:
            nonlocal requests
            requests += 1

        try:
            try:
                data["tls.crt"] = await self._order_from_acme(order, data["tls.key"], count_request)
            finally:
                recent = recent.with_requests(shared_issuer, requests, now)
            certificate = _check_issued(order, data)
            recent = recent.with_issuance(order, self.clock(), certificate.renew_at)
            is_stored = await self._store(order, data)
        except OrderFailedError as error:
            await self._save_history(order, recent.with_failure(order, error, self.clock()))
            raise
        if is_stored:
            recent = recent.with_held(order, certificate.expires_at)
        await self._save_history(order, recent.with_success(order))
        return certificate if is_stored else None

    async def _order_from_acme(
        self, order: CertificateOrder, key_pem: bytes, on_new_order: Callable[[], None]
    ) -> bytes:
        async with self.account_lock:
            account_key, is_shared = await self._account_key(order)
        answered = orders.answered_challenges(
            self.cache, order.namespace, is_account_shared=is_shared
        )
        try:
            external_account = issuers.external_account(self.cache, order.issuer)
        except issuers.IssuerSettingsError as error:
            raise OrderFailedError(str(error)) from None
        loop, abandoned = asyncio.get_running_loop(), threading.Event()
        published, publishing = contextlib.AsyncExitStack(), TaskSet()

        async def publish_on_loop(challenges: list[AcmeChallenge]) -> None:
            if abandoned.is_set():  # nothing would remove them
                raise OrderFailedError("The order was abandoned")
            await publishing.spawn(self._publish(order, challenges, published))

        def publish(challenges: list[AcmeChallenge]) -> None:
            asyncio.run_coroutine_threadsafe(publish_on_loop(challenges), loop).result()

        def exchange() -> bytes:
            from holdfast.control.features.gateway.certificates.acme_client import order_certificate

            return order_certificate(
                replace(order, answered=answered, on_new_order=on_new_order),
                key_pem,
                account_key=account_key,
                external_account=external_account,
                publish=publish,
                abandoned=abandoned,
                clock=self.clock,
            )

        used = [solver for solver in order.issuer.solvers if solver in order.solvers.values()]
        timeout_s = ORDER_TIMEOUT_S + sum(s.propagation_timeout_s + s.settle_s for s in used)
        async with published:
            try:
                async with concurrency.timeout(timeout_s):
                    return await in_daemon_thread(exchange)
            except TimeoutError:
                raise OrderFailedError(f"The order took more than {timeout_s:g} s") from None
            finally:
                abandoned.set()
                await cancel_and_wait(*publishing)

    async def _publish(
        self,
        order: CertificateOrder,
        challenges: list[AcmeChallenge],
        stack: contextlib.AsyncExitStack,
    ) -> None:
        """Return once the issuer can validate the challenges. Closing `stack` withdraws them."""
        recent = orders.stored_history(self.cache, order.namespace)
        await self._save_history(order, recent, [item.token for item in challenges])
        if over_dns := [item for item in challenges if item.hostname in order.solvers]:
            assert self.records is not None
            await stack.enter_async_context(self.records.present(order, over_dns))
        if over_http := [item for item in challenges if item.hostname not in order.solvers]:
            stack.callback(http01.put, self.routing, order.namespace, ())
            http01.put(self.routing, order.namespace, over_http)
            await http01.wait_served(self.routing, over_http, PUBLISH_TIMEOUT_S)
        if over_http and (peers := self.peers()):
            await imports.preload(f"{__package__}.federated.presenter")
            from holdfast.control.features.gateway.certificates.federated.presenter import present

            await stack.enter_async_context(present(self.cache, peers, order, over_http))

    async def _account_key(self, order: CertificateOrder) -> tuple[keys.PrivateKey, bool]:
        """Return the key of the order's account, and whether other namespaces use it too."""
        shared = ACCOUNT_PREFIX + digest(order.issuer.name, order.issuer.directory)
        name = orders.own_account(self.cache, order.namespace, order.issuer) or shared
        if entry := self.cache.get("secrets", SETTINGS_NAMESPACE, name):
            source = f"The {ACCOUNT_KEY} of the Secret {SETTINGS_NAMESPACE}/{name}"
            try:
                key = keys.from_pem(entry.message.data.get(ACCOUNT_KEY, b""), source)
            except ApiError as error:
                raise OrderFailedError(error.message) from None
            return key, name == shared
        key = keys.new()
        metadata = ObjectMeta(namespace=SETTINGS_NAMESPACE, name=shared)
        secret = Secret(metadata=metadata, data={ACCOUNT_KEY: keys.to_pem(key)})
        await self.write("secrets", secret, "The account key", replaces=None)
        return key, True

    async def _store(self, order: CertificateOrder, data: dict[str, bytes]) -> bool:
        if not self.is_wanted(order):
            return False
        # Only the revision that `is_wanted` has just seen may be replaced.
        entry = self.cache.get("secrets", order.namespace, order.secret)
        secret = secrets.build_secret(order, data, entry.message if entry else None)
        await self.write("secrets", secret, "The Secret", replaces=entry)
        return True

    async def _save_history(
        self, order: CertificateOrder, recent: orders.OrderHistory, new_tokens: Sequence[str] = ()
    ) -> None:
        """Store a history, but keep the stored tokens, which grow while the order runs."""
        stored = orders.stored_history(self.cache, order.namespace).tokens
        recent = replace(recent, tokens=[*stored, *map(digest, new_tokens)][-orders.TOKENS_MAX :])
        name, owner = orders.NAME_PREFIX + order.namespace, self._namespace_owner(order)
        metadata = ObjectMeta(namespace=SETTINGS_NAMESPACE, name=name, ownerReferences=[owner])
        config_map = ConfigMap(metadata=metadata, data={orders.DATA_KEY: recent.to_json()})
        entry = self.cache.get("configmaps", SETTINGS_NAMESPACE, name)
        await self.write("configmaps", config_map, "The history of orders", replaces=entry)

    def _namespace_owner(self, order: CertificateOrder) -> OwnerReference:
        """Return the reference by which an object is deleted with the order's namespace."""
        if (entry := self.cache.get("namespaces", "", order.namespace)) is None:
            raise OrderFailedError("The namespace was deleted")
        uid = entry.message.metadata.uid
        return OwnerReference(apiVersion="v1", kind="Namespace", name=order.namespace, uid=uid)

    async def write(
        self,
        resource: str,
        message: Secret | ConfigMap,
        subject: str,
        *,
        replaces: CacheEntry | None,
    ) -> None:
        """Create or update an object. Raises OrderFailedError, whose text begins with `subject`."""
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


async def in_daemon_thread(work: Callable[[], _Result]) -> _Result:
    """Run blocking work in a thread that, unlike those of an executor, cannot delay an exit."""
    future: concurrent.futures.Future[_Result] = concurrent.futures.Future()

    def run() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except Exception as error:
                future.set_exception(error)

    threading.Thread(target=run, name="acme", daemon=True).start()
    return await asyncio.wrap_future(future)
