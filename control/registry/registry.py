"""`Registry.commit`, through which the API objects of a cluster are written.

The API handlers, node sessions, controllers and scheduler call it inside the leader. It prepares
each intent (a requested write) against the cache, runs admission, submits the drafts (the prepared
writes) to the storage engine, and returns a result for each. When it returns, the cache has applied
the writes.

Each write is conditional on the revision from which it was prepared. If that turns out to be stale,
the write is prepared again, a limited number of times.

A request is split into groups of intents, and each group is one commit of the engine. Groups that
can be committed concurrently form a wave. Waves are committed one after another (see `batches`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import replace

from holdfast.api.errors import ApiError, Reason, conflict
from holdfast.api.identity import Identity
from holdfast.api.kinds import is_custom
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.control.cache import Cache, CacheEntry
from holdfast.control.registry import batch_preparation, batches, outcomes, plugins
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.registry.addresses.services import ip_pool
from holdfast.control.registry.admission import AdmissionChain
from holdfast.control.registry.admission.conversion import WebhookConverter
from holdfast.control.registry.admission.history import AdmissionHistory
from holdfast.control.registry.admission.transport import WebhookTransport
from holdfast.control.registry.commit_request import WriteBatch
from holdfast.control.registry.database_quota import DatabaseQuota, GrowthQuota
from holdfast.control.registry.drafts import Draft, RequestContext, probe, rejected
from holdfast.control.registry.ids import IdGenerator
from holdfast.control.registry.intents import CREATING, Intent, WriteResult
from holdfast.control.registry.memory_quota import MemoryQuota
from holdfast.control.registry.metadata import MANAGER_CHARACTERS_MAX
from holdfast.control.registry.observers import CommitObserver, ObservedCommit, describe_prepared
from holdfast.control.registry.outcomes import ATTEMPTS_MAX, WriteOutcome
from holdfast.control.registry.oversized_workloads import OversizedWorkloads
from holdfast.control.registry.preparation import key_of, needs_own_commit
from holdfast.control.registry.quotas.enforcement import QuotaEnforcer, QuotaTicket
from holdfast.control.registry.spec_cache import PodSpecCache
from holdfast.control.registry.strategies import classes
from holdfast.control.registry.submission import submit
from holdfast.control.sequences import sized_chunks
from holdfast.control.store import formats
from holdfast.control.store.commands import (
    ABSENT,
    ANY,
    Commit,
    CommitResult,
    Key,
    StoreWrite,
    StoreWriteOutcome,
)
from holdfast.control.store.engine import READ_BYTES, Engine
from holdfast.control.timeslice import SLICE_S
from holdfast.system.network.ip_families import IPV4
from holdfast.system.process.side_work import log_failure

__all__ = ["CREATED_ONCE", "SLICE_S", "Registry"]

CREATED_ONCE = "~made"
"""The internal resource that records which objects `create_once` has created.

A leading "~" marks store keys that are not API objects.
"""
_FAMILIES = Key(CREATED_ONCE, "", "ip-families")
"""The key under which `record_families` stores the cluster's IP families."""

IntentResult = WriteResult | ApiError


class Registry:
    """Validates, admits and commits writes. `clock` returns Unix seconds."""

    prefers_large_commits = False
    """Whether concurrent requests should wait a moment for more to share their commit."""

    def __init__(
        self,
        engine: Engine,
        cache: Cache,
        clock: Callable[[], float],
        ids: IdGenerator,
        ranges: AddressRanges | None = None,
        webhooks: WebhookTransport | None = None,
    ) -> None:
        self.ranges = ranges or AddressRanges()
        self.quotas = QuotaEnforcer(engine, cache, clock)
        self.database_quota: DatabaseQuota | None = None
        self.memory_quota: MemoryQuota | None = None
        self._oversized = OversizedWorkloads(cache, clock)
        self.admission_history = AdmissionHistory(clock)
        self.admission = AdmissionChain(cache, ids.uid, webhooks, self.admission_history)
        self.conversions = WebhookConverter(cache, ids.uid, webhooks)
        self.observers: list[CommitObserver] = []
        self._engine = engine
        self._cache = cache
        self._warners = plugins.registered().request_warners
        self._clock = clock
        self._ids = ids
        self._spec_cache = PodSpecCache()
        # The store keys of the addresses that the drafts of unfinished commits have chosen.
        self._reserved: set[Key] = set()
        # The number of groups with a create in flight, by namespace or custom resource.
        self._creating: dict[str, int] = {}
        for resource in (classes.PRIORITIES, classes.RUNTIMES):  # cached specs depend on these
            cache.subscribe(resource, lambda _: self._spec_cache.clear())

    async def commit(
        self,
        intents: Sequence[Intent],
        identity: Identity,
        *,
        term: int = 0,
        atomic: bool = False,
        request_id: bytes = b"",
        dry_run: bool = False,
        ignores_quotas: bool = False,
        field_manager: str = "",
    ) -> list[WriteResult | ApiError]:
        """Write the intents in order, and return one result for each.

        The caller must already be authorized. Each intent succeeds or fails on its own, unless
        `atomic` is set: then all succeed or none does, and every intent gets the same error. An
        atomic request has at most 100 writes, and no key twice.

        - `term` rejects the writes if another leader term has begun. 0 means any term.
        - `request_id` is 16 bytes. A retry with the same id and intents writes nothing, and returns
          the results of the original request.
        - `dry_run` does everything except the write. With `ignores_quotas`, it checks no quota.
        - `field_manager` is recorded in managedFields, and defaults to the caller's name.

        Raises ApiError BadRequest for an invalid `request_id` or `field_manager`.
        """
        batches.check_request(request_id, field_manager, MANAGER_CHARACTERS_MAX)
        manager = field_manager or identity.name[:MANAGER_CHARACTERS_MAX]
        context = self._new_context(request_id, manager, identity)
        keys = [key_of(intent) for intent in intents]
        request = WriteBatch(intents, keys, context, term, request_id, dry_run, atomic)
        request.ignores_quotas = ignores_quotas and dry_run
        warners = [create(request) for create in self._warners]
        results = await (self._commit_atomic(request) if atomic else self._commit_waves(request))
        for warner in warners:
            warner.add_warnings(results)
        if (
            self.quotas.has_stale_status
            and any(isinstance(result, WriteResult) for result in results)
            and not dry_run
        ):
            await self.quotas.sync_status({key.namespace for key in keys})
            for position, key in enumerate(keys):
                # Return a quota with its current usage, unless the caller wrote the status.
                if key.resource == QUOTAS and not intents[position].subresource:
                    results[position] = self._with_latest_object(results[position])
        return results

    def _with_latest_object(self, result: IntentResult) -> IntentResult:
        """Replace the object in a successful result with its latest cached version."""
        if isinstance(result, ApiError) or result.entry is None:
            return result
        entry = self._cache.get(*result.entry.key)
        return result if entry is None else result._replace(entry=entry, revision=entry.revision)

    async def _commit_waves(self, request: WriteBatch) -> list[IntentResult]:
        results_by_position: dict[int, IntentResult] = {}
        needs_webhook = self.needs_webhook if self.has_webhooks else None
        for wave in batches.waves(request.intents, request.keys, needs_webhook, bool(request.id)):
            if len(wave) == 1:
                await self._commit_tracked(*wave[0], request, results_by_position)
                continue
            async with asyncio.TaskGroup() as tasks:
                for group_index, group in wave:
                    tasks.create_task(
                        self._commit_tracked(group_index, group, request, results_by_position)
                    )
        return [results_by_position[position] for position in range(len(request.intents))]

    @property
    def has_webhooks(self) -> bool:
        """Whether any admission or conversion webhook is configured."""
        return self.admission.has_webhooks or bool(self.conversions.resources)

    @property
    def is_full(self) -> bool:
        """Whether the database or the control node's memory has reached its quota."""
        return self._reached_quota() is not None

    def _reached_quota(self) -> GrowthQuota | None:
        for quota in (self.memory_quota, self.database_quota):
            if quota is not None and quota.used_share(self._clock()) >= 1:
                return quota
        return None

    def needs_webhook(self, intent: Intent) -> bool:
        """Return whether an intent may have to wait for a webhook."""
        return intent.resource in self.conversions.resources or self.admission.needs_webhook(intent)

    def are_quick(self, intents: Sequence[Intent]) -> bool:
        """Return whether no intent needs a webhook, slow validation or a commit of its own."""
        has_webhooks = self.has_webhooks
        for intent in intents:
            if (
                intent.resource in batch_preparation.SLOW_RESOURCES
                or needs_own_commit(intent)
                or (has_webhooks and self.needs_webhook(intent))
            ):
                return False
        return True

    def has(self, intent: Intent) -> bool:
        """Return whether the intent's object exists."""
        return self.find(intent) is not None

    def find(self, intent: Intent) -> CacheEntry | None:
        """Return the cache entry of the intent's object, or None."""
        return self._cache.get(*key_of(intent))

    async def commit_prepared(
        self, commit: Commit, caller: Identity, subresource: str
    ) -> CommitResult:
        """Commit creates and updates that an API worker has prepared. Raises StoreError.

        They reach the engine before this awaits anything. They must need no quota or address.
        """
        intents, drafts = describe_prepared(commit.writes, subresource, self._cache)
        context = self._new_context(b"", "", caller)
        keys, positions = [draft.key for draft in drafts], range(len(drafts))
        request = WriteBatch(intents, keys, context, commit.term, commit.id, False, commit.atomic)
        scopes, floor = self._track_creations(request, positions), self._cache.revision
        try:
            result = await self._engine.commit(commit)
        finally:
            self._forget_creations(scopes)
        observed = ObservedCommit(request, positions, drafts, result.outcomes, floor)
        for observe in self.observers:
            with log_failure("commit not observed"):
                observe(observed)
        return result

    async def create_once(self, intent: Intent, identity: Identity) -> None:
        """Create an object only once in the cluster's lifetime, so that a deleted one stays gone.

        Raises ApiError.
        """
        await self.create_all_once(f"{intent.resource} {intent.name}", lambda: [intent], identity)

    async def create_all_once(
        self, name: str, intents: Callable[[], Sequence[Intent]], identity: Identity
    ) -> None:
        """Like `create_once`, for a named set of objects that is built only if it is needed."""
        key = Key(CREATED_ONCE, "", name)
        if self._cache.get(*key) is not None:
            return
        for result in await self.commit(intents(), identity):
            if isinstance(result, ApiError) and result.reason is not Reason.ALREADY_EXISTS:
                raise result
        await self._engine.commit(Commit(b"", [StoreWrite(key, b"made", ABSENT)]))

    async def record_families(self) -> None:
        """Record a new cluster's IP families. IPv4 alone needs no record. Raises StoreError."""
        families = self.ranges.families
        if families != self.recorded_families():
            value = None if families == (IPV4,) else ",".join(families).encode()
            await self._engine.commit(Commit(b"", [StoreWrite(_FAMILIES, value, ANY)]))

    def recorded_families(self) -> tuple[str, ...]:
        """Return the IP families with which the cluster was created."""
        entry = self._cache.get(*_FAMILIES)
        return (IPV4,) if entry is None else tuple(entry.data.decode().split(","))

    async def raise_format(self, number: int, term: int = 0) -> bool:
        """Raise the cluster's storage format to version `number`, and return whether it changed.

        Raises StoreError.
        """
        entry = self._cache.get(*formats.KEY)
        if number <= formats.from_value(entry.data if entry else None):
            return False
        write = StoreWrite(formats.KEY, b"%d" % number, entry.revision if entry else ABSENT)
        result = await self._engine.commit(Commit(b"", [write], term=term))
        return result.outcomes[0].rejection is None

    async def reserve_service_ip(self, address: str, owner: str) -> None:
        """Reserve a Service IP, so that it is never allocated to a Service.

        Raises ApiError Conflict if it already has another owner.
        """
        key = ip_pool(self.ranges).key(address)
        entry = self._cache.get(*key)
        if entry is None:
            write = StoreWrite(key, owner.encode(), ABSENT)
            result = await self._engine.commit(Commit(b"", [write]))
            if result.outcomes[0].rejection is None:
                return
            entry = self._cache.get(*key)
        taken_by = "" if entry is None else entry.data.decode()
        if taken_by != owner:
            raise conflict("services", address, f"{owner} needs it, but {taken_by} has it")

    def _new_context(self, request_id: bytes, manager: str, caller: Identity) -> RequestContext:
        return RequestContext(
            view=self._cache,
            now=self._clock(),
            ids=self._ids.for_request(request_id),
            manager=manager,
            ranges=self.ranges,
            spec_cache=self._spec_cache,
            reserved=self._reserved,
            creating=self._creating.__contains__,
            caller=caller,
        )

    def _track_creations(self, request: WriteBatch, group: Sequence[int]) -> list[str]:
        """Count the group's creates as in flight, and return their namespaces and custom resources.

        A namespace, or the CRD of a custom resource, is not removed while it has a create in
        flight.
        """
        intents, keys = request.intents, request.keys
        created_keys = [keys[i] for i in group if intents[i].verb in CREATING]
        scopes = {key.namespace: None for key in created_keys}
        scopes |= {key.resource: None for key in created_keys if is_custom(key.resource)}
        for scope in scopes:
            self._creating[scope] = self._creating.get(scope, 0) + 1
        return list(scopes)

    def _forget_creations(self, scopes: list[str]) -> None:
        for scope in scopes:
            self._creating[scope] -= 1
            if not self._creating[scope]:
                del self._creating[scope]

    async def _commit_tracked(
        self,
        group_index: int,
        group: list[int],
        request: WriteBatch,
        answered: dict[int, IntentResult],
    ) -> None:
        """Commit the group at `group_index`, counting its creates as in flight meanwhile."""
        scopes = self._track_creations(request, group)
        try:
            for part in self._parts(group, request):
                await self._commit_group(group_index, part, request, answered)
        finally:
            self._forget_creations(scopes)

    def _parts(self, group: list[int], request: WriteBatch) -> Iterable[list[int]]:
        """Split a group that changes many large objects. One with an id must stay repeatable."""
        cache, keys = self._cache, request.keys
        if len(group) == 1 or request.id:
            return (group,)
        if max(map(cache.largest_bytes, {keys[at][0] for at in group})) * len(group) <= READ_BYTES:
            return (group,)
        return sized_chunks(group, lambda at: cache.size_of(*keys[at]), READ_BYTES)

    async def _commit_group(
        self,
        group_index: int,
        group: list[int],
        request: WriteBatch,
        answered: dict[int, IntentResult],
    ) -> None:
        """Commit one group, and retry its stale writes.

        Each result is put into `answered`, under the intent's position in the request.

        If the request has an id, every attempt includes every intent of the group, with
        placeholders for the answered ones. The store returns recorded results by position, so the
        positions must be the same if the client resends the request.
        """
        todo = group
        for attempt in range(ATTEMPTS_MAX):
            commit_id = batches.commit_id(request.id, group_index, attempt)
            drafts, write_outcomes = await self._attempt(todo, request, commit_id, answered)
            retries = []
            for position, draft, outcome in zip(todo, drafts, write_outcomes, strict=True):
                if position in answered:
                    continue
                if isinstance(outcome, StoreWriteOutcome) and outcome.rejection is None:
                    answered[position] = self._committed_result(draft, outcome.revision)
                elif attempt < ATTEMPTS_MAX - 1 and outcomes.should_retry(draft, outcome):
                    retries.append(position)
                else:
                    answered[position] = self._result(draft, outcome)
            if not retries:
                return
            todo = group if request.id else retries

    async def _commit_atomic(self, request: WriteBatch) -> list[IntentResult]:
        positions = range(len(request.intents))
        scopes = self._track_creations(request, positions)
        try:
            return await self._try_atomic(positions, request)
        finally:
            self._forget_creations(scopes)

    async def _try_atomic(
        self, positions: Sequence[int], request: WriteBatch
    ) -> list[IntentResult]:
        attempt = 0
        while True:
            commit_id = batches.commit_id(request.id, 0, attempt)
            drafts, write_outcomes = await self._attempt(positions, request, commit_id)
            failure = outcomes.find_failure(drafts, write_outcomes)
            if failure is None:
                return [
                    self._result(draft, outcome)
                    for draft, outcome in zip(drafts, write_outcomes, strict=True)
                ]
            attempt += 1
            if attempt == ATTEMPTS_MAX or not outcomes.should_retry(*failure):
                return [self._result(*failure)] * len(drafts)

    async def _attempt(
        self,
        positions: Sequence[int],
        request: WriteBatch,
        commit_id: bytes,
        answered: Container[int] = (),
    ) -> tuple[list[Draft], list[WriteOutcome]]:
        """Prepare, admit and submit the intents at `positions` that have no result yet.

        `answered` holds the positions of the intents that already have one.
        """
        drafts: list[Draft] = []
        ticket: QuotaTicket | None = None
        if self.admission.has_mutators or self.conversions.resources:
            request = await self._mutate(positions, request, answered)
        try:
            await batch_preparation.prepare(positions, request, drafts, answered)
            await self._validate(positions, request, drafts)
            if self.quotas.applies_to(drafts, atomic=request.atomic) and not request.ignores_quotas:
                ticket = await self._admit_quotas(positions, request, drafts)
            # Only this leader knows which quota it has reserved for writes in flight, so such a
            # write must not be committed in another leader's term.
            reserves_quota = ticket is not None and bool(ticket.flights)
            term = request.term or (self._engine.term if reserves_quota else 0)
            floor, write_outcomes = self._cache.revision, None
            try:
                write_outcomes = await submit(self._engine, drafts, request, commit_id, term)
            finally:
                if self.observers and not request.dry_run:
                    observed = ObservedCommit(request, positions, drafts, write_outcomes, floor)
                    for observe in self.observers:
                        with log_failure("commit not observed"):
                            observe(observed)
            return drafts, write_outcomes
        except asyncio.CancelledError:
            if ticket is not None:
                self.quotas.abandon(ticket)
                ticket = None
            raise
        finally:
            if ticket is not None:
                self.quotas.finish(ticket)
            batch_preparation.release_reservations(drafts, request)

    async def _mutate(
        self, positions: Sequence[int], request: WriteBatch, answered: Container[int]
    ) -> WriteBatch:
        """Return the request after version conversion and mutating admission."""
        pending = {
            position: (request.intents[position], request.keys[position])
            for position in positions
            if position not in answered
        }
        rejections: dict[int, ApiError] = {}
        if self.conversions.resources:
            converted = await self.conversions.convert_writes(pending, request.context)
            request, rejections = request.with_conversions(converted), converted.errors
            pending = {
                position: (request.intents[position], key)
                for position, (_, key) in pending.items()
                if position not in rejections
            }
        changed = await self.admission.mutate(pending, request.context, dry_run=request.dry_run)
        return replace(request, mutated={**changed, **rejections})

    async def _validate(
        self, positions: Sequence[int], request: WriteBatch, drafts: list[Draft]
    ) -> None:
        """Run validating admission, and replace each denied draft with a rejection."""
        denials = await self.admission.validate(
            drafts, request.intents_at(positions), request.context, dry_run=request.dry_run
        )
        denials += await self._oversized.check(drafts, request.context.caller)
        if quota := self._reached_quota():
            callers = [request.intents[at].caller or request.context.caller for at in positions]
            denials = [*denials, *quota.denials(drafts, callers)]
        for draft_index, error in denials:
            batch_preparation.release_reservations([drafts[draft_index]], request)
            draft = rejected(drafts[draft_index].key, error)
            drafts[draft_index] = (
                batch_preparation.make_idempotent(draft, request) if request.id else draft
            )

    async def _admit_quotas(
        self, positions: Sequence[int], request: WriteBatch, drafts: list[Draft]
    ) -> QuotaTicket:
        """Replace each draft that exceeds a quota with a rejection.

        After this returns, the caller must submit the drafts to the engine without awaiting
        anything else.
        """
        ticket = await self.quotas.admit(drafts, request.intents_at(positions))
        for draft_index, error, transient in ticket.rejected:
            batch_preparation.release_reservations([drafts[draft_index]], request)
            draft = rejected(drafts[draft_index].key, error)
            if transient:
                draft.transient, draft.writes = True, (probe(draft.key),)
            elif request.id:
                draft = batch_preparation.make_idempotent(draft, request)
            drafts[draft_index] = draft
        return ticket

    def _result(self, draft: Draft, outcome: WriteOutcome) -> IntentResult:
        if isinstance(outcome, ApiError):
            return outcome
        if outcome is None or outcome.rejection is not None:
            if draft.result is not None:
                return draft.result
            assert outcome is not None, "a draft without a result has been submitted"
            return outcomes.to_api_error(draft, outcome)
        return self._committed_result(draft, outcome.revision)

    def _committed_result(self, draft: Draft, revision: int) -> WriteResult:
        """Return the result of a committed draft, with its warnings."""
        result = self._stored_result(draft, revision)
        return result._replace(warnings=draft.warnings) if draft.warnings else result

    def _stored_result(self, draft: Draft, revision: int) -> WriteResult:
        """Return the cached object, or the drafted one in a dry run or if the cache lacks it."""
        if not draft.data and draft.result is None:
            # A replaced object gets no DELETED event. With revision 0, clients do not wait for one.
            is_replaced = bool(draft.writes) and draft.writes[0].value is not None
            return WriteResult(draft.base, 0 if is_replaced else revision)
        entry = self._cache.get(*draft.key)
        if revision and entry is not None and entry.revision >= revision:
            return WriteResult(entry, revision)
        if not draft.data:
            return WriteResult(None, revision)
        base_revision = 0 if draft.base is None else draft.base.revision
        create_revision = revision if draft.base is None else draft.base.created
        mod_revision = revision or base_revision
        message = self._cache.decode(draft.key.resource, draft.data)
        return WriteResult(
            CacheEntry(draft.key, mod_revision, create_revision, message, draft.data), revision
        )
