"""The slow work of node pools: the calls to providers, and evictions."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

import structlog

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.nodepools import pools
from holdfast.api.features.nodepools.pools import NodeClaimPhase, NodeClaimReason
from holdfast.api.objects import readiness
from holdfast.api.objects.events import EventSource
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.nodepools import holds, lifecycle, user_data
from holdfast.control.features.nodepools.inventory import IDENTITY, inventories, pool_of
from holdfast.control.features.nodepools.lifecycle import MachineListing, PoolFacts
from holdfast.control.features.nodepools.providers import (
    MachineProvider,
    MachineProviderError,
    MachineProviderTimeoutError,
)
from holdfast.control.informer import wait_until
from holdfast.control.registry.intents import Intent
from holdfast.control.store.engine import StoreError
from holdfast.system.process.backoff import backoff_s
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim, NodePool
    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.control.access.join_tokens import JoinTokens
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry import Registry

CALLS_MAX = 5
"""The most machines that one pool creates or deletes at a time."""
LIST_S = 30.0
LIST_FAILURES_MAX = 3
WRITE_ATTEMPTS_MAX = 3
RETRY_FIRST_S, RETRY_MAX_S = 5.0, 120.0
SOURCE = EventSource("node-pool-controller")

log = structlog.get_logger()


@dataclass(frozen=True, kw_only=True)
class NodePoolDependencies:
    """What node pools need during one term."""

    cache: Cache
    registry: Registry
    term: int
    cluster_id: str
    clock: Callable[[], float]
    record: Callable[[RecordedEvent], None]
    provider: MachineProvider
    tokens: JoinTokens
    join_addresses: Callable[[], Sequence[str]]
    evict: Callable[[list[Pod]], Awaitable[None]]
    """Evicts pods within their budgets. Raises ApiError."""
    replace: Callable[[list[Pod]], Awaitable[None]]
    """Has Deployments start other pods, and then stop these. Raises ApiError."""
    forget_node: Callable[[str], Awaitable[None]]
    """Revokes a node's certificates and deletes its Node. Raises ApiError."""
    hold: Callable[[], str]
    """Returns why no idle machine may be drained now, or ""."""


class MachineProvisioner:
    """Its `follow` methods each run in one task for each object, until they are cancelled."""

    def __init__(self, deps: NodePoolDependencies, facts: PoolFacts) -> None:
        self._deps = deps
        self._cache = deps.cache
        self._listings = facts.listings
        self._data = facts.data
        self._slots = WeakValueDictionary[str, asyncio.Semaphore]()
        self._list_locks = WeakValueDictionary[str, asyncio.Lock]()

    async def commit(self, writes: Sequence[Intent]) -> bool:
        """Write all or nothing, record the claims' new phases, and return whether it succeeded."""
        if not writes:
            return True
        deps, before = self._deps, [self._claim(write.name) for write in writes]
        results = await deps.registry.commit(writes, IDENTITY, term=deps.term, atomic=True)
        for old, result in zip(before, results, strict=True):
            if isinstance(result, ApiError):
                log.info("a node pool's write failed", why=result.message)
                return False
            if result.entry and result.entry.key.resource == pools.CLAIMS:
                self._announce(old, result.entry.message)
        return True

    async def follow_pool(self, name: str) -> None:
        """Keep a pool's listing up to date."""
        while entry := self._cache.get(pools.POOLS, "", name):
            with log_failure("machines not listed"):
                await self._list(entry.message)
            await asyncio.sleep(LIST_S)

    async def follow_drain(self, name: str) -> None:
        """Evict the pods of a machine."""
        while claim := self._claim(name):
            try:
                if claim.message.status.phase in pools.LEAVING:
                    await self._drain(claim)
            except ApiError as error:
                log.info("a node pool's eviction failed", node=name, why=error.message)
            await asyncio.sleep(RETRY_FIRST_S)

    async def follow_claim(self, name: str) -> None:
        """Create a machine, and later delete it. One task does both, so they never overlap."""

        def has_work() -> bool:
            claim, phases = self._claim(name), (NodeClaimPhase.PENDING, NodeClaimPhase.DELETING)
            return claim is not None and claim.message.status.phase in phases

        for attempt in itertools.count():
            await wait_until(self._cache, has_work, pools.CLAIMS)
            with log_failure("a node pool's machine was not handled"):
                try:
                    await self._work(name)
                except (ApiError, StoreError, MachineProviderError) as error:
                    await self._report(name, str(error))
            await asyncio.sleep(backoff_s(attempt, RETRY_FIRST_S, RETRY_MAX_S))

    def _claim(self, name: str) -> CacheEntry[NodeClaim] | None:
        return self._cache.get(pools.CLAIMS, "", name)

    def _announce(self, old: CacheEntry[NodeClaim] | None, claim: NodeClaim) -> None:
        status, pool = claim.status, self._cache.get(pools.POOLS, "", claim.spec.poolName)
        is_new = old is None or old.message.status.phase != status.phase
        if pool and is_new and status.phase not in (NodeClaimPhase.PENDING, NodeClaimPhase.JOINING):
            text = f"{claim.metadata.name}: {status.message}"
            is_fault = status.reason in (*pools.FAILURES, NodeClaimReason.DEAD)
            event = event_about(SOURCE, pool, f"Machine{status.phase}", text, warning=is_fault)
            self._deps.record(event)

    async def _report(self, name: str, obstacle: str) -> None:
        if claim := self._claim(name):
            await self.commit(lifecycle.set_obstacle(claim, obstacle))

    async def _list(self, pool: NodePool) -> MachineListing:
        """List one call at a time, so that an older answer never replaces a newer one."""
        uid = pool.metadata.uid
        async with self._list_locks.setdefault(uid, asyncio.Lock()):
            asked_at, earlier = self._deps.clock(), self._listings.get(uid)
            claims = (each.message for each in self._cache.list(pools.CLAIMS))
            running = {
                claim.metadata.name
                for claim in claims
                if claim.spec.poolUID == uid and claim.status.phase == NodeClaimPhase.RUNNING
            }
            try:
                names = await self._deps.provider.call(pool, "list")
            except MachineProviderError as failure:
                error = str(failure)
            else:
                # It may be looking into another project or region, where every deletion succeeds.
                if not (missing := min(filter(self._is_ready, running - names), default="")):
                    self._listings[uid] = MachineListing(asked_at, names)
                    return self._listings[uid]
                error = f"it does not list {missing}, which is running"
            failures = earlier.failures + 1 if earlier else LIST_FAILURES_MAX
            listing = MachineListing(asked_at, error=error, failures=failures)
            kept = earlier if earlier and failures < LIST_FAILURES_MAX else listing
            self._listings[uid] = kept._replace(failures=failures)
        return listing

    def _is_ready(self, name: str) -> bool:
        node = self._cache.get("nodes", "", name)
        return node is not None and readiness.node_ready(node.message)

    async def _drain(self, claim: CacheEntry[NodeClaim]) -> None:
        cache, name = self._cache, claim.key.name
        pods, pool = holds.pods_to_move(cache, name), pool_of(cache, claim.message)
        if not pods or pool is None or self._data.reason(name):
            return
        if claim.message.status.phase == NodeClaimPhase.DELETING:
            if self._is_ready(name):
                await self._deps.evict(pods)
        elif claim.is_deleting or pool.metadata.HasField("deletionTimestamp"):
            await self._deps.evict(pods)
        elif not holds.pinned_pod(pods):
            # Unlike a user's drain, this one never goes on without the replacements.
            last = [pod for pod in pods if holds.is_last_replica(cache, pod)]
            await (self._deps.replace(last) if last else self._deps.evict(pods))

    async def _work(self, name: str) -> None:
        async with self._slots.setdefault(name.rpartition("-")[0], asyncio.Semaphore(CALLS_MAX)):
            if (claim := self._claim(name)) and (pool := pool_of(self._cache, claim.message)):
                if claim.message.status.phase == NodeClaimPhase.PENDING:
                    await self._create(pool, claim)
                elif claim.message.status.phase == NodeClaimPhase.DELETING:
                    await self._delete(pool, claim)

    async def _create(self, pool: NodePool, claim: CacheEntry[NodeClaim]) -> None:
        deps, name, spec = self._deps, claim.key.name, pool.spec
        inventory = next(
            each for each in inventories(self._cache) if each.name == pool.metadata.name
        )
        is_outdated = claim.message.spec != inventory.new_claim(name, 0).spec
        is_outdated |= not inventory.has_issued(name)  # The original cluster may have created it.
        if claim.is_deleting or is_outdated or inventory.growth_obstacle(0):
            if await self.commit(lifecycle.removal(claim)):
                await self._revoke_tokens(name)
            return
        timeout_s = spec.provider.timeoutSeconds
        token = await deps.tokens.create_for_node(timeout_s + spec.joinTimeoutSeconds, name)
        networks = len(set(spec.provider.hetzner.networks))
        script = user_data.render(
            spec.bootstrap, name, str(token), deps.join_addresses(), private_networks=networks
        )
        began_at = deps.clock()
        write = lifecycle.transition(claim, NodeClaimPhase.CREATING, began_at)
        write.message.status.settleTime.seconds = int(began_at) + 2 * timeout_s + 1
        write.message.status.unanswered = True
        # After a long pause, a successor may be about to give the claim up.
        if not await self.commit([write]) or deps.clock() > began_at + timeout_s / 2:
            return
        phase, reason, message = NodeClaimPhase.JOINING, "", ""
        try:
            await deps.provider.call(pool, "create", name, script)
        except MachineProviderTimeoutError:
            raise  # The machine may still come, so the claim goes on waiting.
        except MachineProviderError as error:
            if not self._cache.get("nodes", "", name):
                phase, reason = NodeClaimPhase.DELETING, NodeClaimReason.CREATE_FAILED
                message = str(error)
        await self._record_answer(name, phase, reason, message)

    async def _record_answer(self, name: str, phase: str, reason: str, message: str) -> None:
        for _ in range(WRITE_ATTEMPTS_MAX):
            if (claim := self._claim(name)) is None:
                return
            write = Intent.update_of(claim, claim.copy_message(), "status")
            if claim.message.status.phase == NodeClaimPhase.CREATING:
                write = lifecycle.transition(claim, phase, self._deps.clock(), reason, message)
            write.message.status.ClearField("unanswered")
            if await self.commit([write]):
                return

    def _deletion_obstacle(self, name: str) -> str:
        """A machine may have joined or recovered, and got pods, since the decision to delete it."""
        is_in_use = self._is_ready(name) and holds.pods_to_move(self._cache, name)
        return self._data.reason(name) or ("its pods have not stopped yet" if is_in_use else "")

    async def _delete(self, pool: NodePool, claim: CacheEntry[NodeClaim]) -> None:
        deps, name = self._deps, claim.key.name
        await self._revoke_tokens(name)
        # This write shows that this is still the leader, so the cache has every volume and pod.
        if not (obstacle := self._deletion_obstacle(name)):
            fence = claim.copy_message()
            fence.status.deleteAttempts += 1
            cordon = lifecycle.set_cordon(self._cache.get("nodes", "", name), True)
            if not await self.commit([Intent.update_of(claim, fence, "status"), *cordon]):
                return
            obstacle = self._deletion_obstacle(name)
        if obstacle:
            await self._report(name, obstacle)
            return
        await deps.provider.call(pool, "delete", name)
        listing, status = await self._list(pool), claim.message.status
        settle_s = pool.spec.provider.settleSeconds if status.unanswered else 0
        if not listing.lacks(name):
            await self._report(name, listing.error or "the provider still lists it")
        elif not listing.lacks(name, status.settleTime.seconds + settle_s):
            limit = (
                f" for {settle_s} s (spec.provider.settleSeconds of its pool)" if settle_s else ""
            )
            await self._report(name, f"the call that creates it may still take effect{limit}")
        elif self._is_ready(name):
            await self._report(name, "the provider does not list it, but its Node is still ready")
        else:
            # Deleting the Node starts its stateful pods elsewhere, so the machine goes first (I5).
            await deps.forget_node(name)
            if latest := self._claim(name):
                await self.commit(lifecycle.removal(latest))

    async def _revoke_tokens(self, name: str) -> None:
        for row in await self._deps.tokens.valid():
            if row.node == name:
                with tolerating(Reason.NOT_FOUND):
                    await self._deps.tokens.revoke(row.id)
