"""Carries out the stored rotations on the leader. It is loaded only when there is one.

Each round does the current phase's work, which can be repeated safely, and begins the next phase if
nothing is left to wait for. A new CA's key goes straight to the control nodes' disks. It is never
in the store, where whoever has the old key and a copy of the log could read it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.features.rotation.rotations import RotatedKey, RotationPhase, RotationWaitReason
from holdfast.api.identity import for_controller
from holdfast.api.objects import rbac_subjects
from holdfast.api.rpc.v1.rotation_pb2 import KeyRotation, RotationWait
from holdfast.api.rpc.v1.sessions_pb2 import RefreshCredentials
from holdfast.api.tls import keys
from holdfast.api.values import times
from holdfast.control.access import dashboard_sessions, join_tokens, service_accounts, trust
from holdfast.control.access.ca import CertificateAuthority, generate_ca
from holdfast.control.cluster.peers import CLOCK_SKEW_S
from holdfast.control.features.gateway.certificates.secrets import is_from_cluster_ca
from holdfast.control.features.rotation import dependents, machines, phases
from holdfast.control.informer import subscribed
from holdfast.control.registry.intents import Intent
from holdfast.control.store.commands import ANY, Commit, Key, StoreRow, StoreWrite
from holdfast.control.store.engine import StoreError
from holdfast.control.timeslice import Slices
from holdfast.system.process.backoff import next_backoff_s
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.cluster.manager import ControlManager

PAUSE_S_MIN = 0.1
PAUSE_S_MAX = 5.0
"""The pause between rounds grows to this while nothing changes."""
IDLE_FACTOR = 4
"""A pause also lasts this many times as long as the round did, which may have read every pod."""
STUCK_NODE_S = 1200.0
"""After this time, skipping nodes also skips those that are Ready but do not confirm."""
_MADE_WITH_CERTIFICATES = (
    join_tokens.RESOURCE,
    dashboard_sessions.LOGINS,
    dashboard_sessions.SESSIONS,
)

log = structlog.get_logger()


class RotationDriver:
    """The rotations of one leader term. It publishes in `waits`, by key, what each waits for."""

    def __init__(
        self, manager: ControlManager, term: int, waits: dict[str, list[RotationWait]]
    ) -> None:
        self._manager = manager
        self._term = term
        self._waits = waits
        self._candidate: CertificateAuthority | None = None
        self._refreshers: dict[str, machines.NodeRefresher] = {}

    async def run(self) -> None:
        """Return when no rotation is in progress."""
        cache, changed, pause_s = self._manager.cache, asyncio.Event(), PAUSE_S_MIN
        clock = asyncio.get_running_loop().time
        with subscribed(cache, lambda _: changed.set(), phases.RESOURCE):
            while active := phases.in_progress(cache):
                changed.clear()
                before, started_at = dict(self._waits), clock()
                for key in active:
                    try:
                        await self._reconcile(self._row(phases.row_key(key)))
                    except (ApiError, StoreError) as error:
                        log.warning("rotation postponed", key=key, why=str(error))
                pause_s = (
                    next_backoff_s(pause_s, PAUSE_S_MIN, PAUSE_S_MAX)
                    if self._waits == before
                    else PAUSE_S_MIN
                )
                await wait_for_event(changed, max(pause_s, IDLE_FACTOR * (clock() - started_at)))

    async def _reconcile(self, row: StoreRow) -> None:
        manager, rotation = self._manager, KeyRotation.FromString(row.value)
        is_ca = rotation.key == RotatedKey.CA
        waits = await (self._work_on_ca if is_ca else self._work_on_token_key)(rotation)
        self._waits[rotation.key] = waits
        if waits:
            return
        following = phases.advanced(rotation, manager.clock(), manager.cache.revision)
        writes = [StoreWrite(row.key, following.SerializeToString(), row.revision)]
        writes += (self._ca_writes if is_ca else self._token_key_writes)(following.phase)
        result = await manager.engine.commit(Commit(b"", writes, atomic=True, term=self._term))
        if not result.outcomes[0].rejection:
            log.warning("rotation advanced", key=rotation.key, phase=following.phase)

    def _ca_writes(self, phase: str) -> list[StoreWrite]:
        before = self._manager.ca.trust
        bundle = phases.bundle_for(phase, before)
        if phase == RotationPhase.TRUSTING:
            assert self._candidate is not None, "its key was distributed"
            bundle = before.successor((before.issuer, self._candidate.certificate), before.issuer)
        return [StoreWrite(trust.KEY, bundle.encode(), ANY)] if bundle else []

    def _token_key_writes(self, phase: str) -> list[StoreWrite]:
        row = self._row(service_accounts.KEY)
        if phase == RotationPhase.REISSUING:
            return [StoreWrite(row.key, keys.to_pem(keys.new()) + row.value, row.revision)]
        if phase == RotationPhase.RETIRING:
            return [StoreWrite(row.key, keys.to_pem(keys.all_from_pem(row.value)[0]), row.revision)]
        return []

    async def _work_on_ca(self, rotation: KeyRotation) -> list[RotationWait]:
        manager, phase = self._manager, rotation.phase
        if phase == RotationPhase.RETIRING:
            await self._delete_derived_credentials(rotation.phase_revision)
        waits, old_users = await self._sync_members(rotation)
        if phase == RotationPhase.PREPARING:
            return waits or await self._distribute_key(rotation)
        self._candidate = None
        request = RefreshCredentials(revision=self._row(trust.KEY).revision, certificate=True)
        if phase in (RotationPhase.REISSUING, RotationPhase.RETIRING):
            waits += await self._refresh_nodes(rotation, request)
        if phase == RotationPhase.OVERLAPPING:
            waits += await self._overlap(rotation, request)
            waits += _unless_skipped(rotation, RotationWaitReason.USERS, old_users)
            issued = await self._find("secrets", lambda entry: is_from_cluster_ca(entry.message))
            waits += _unless_skipped(rotation, RotationWaitReason.CLIENTS, _names(issued))
        if phase in (RotationPhase.OVERLAPPING, RotationPhase.RETIRING):
            peers = [name for outdated in manager.hooks.outdated_peers for name in outdated()]
            waits += _unless_skipped(rotation, RotationWaitReason.FEDERATION, peers)
        if phase in (RotationPhase.RETIRING, RotationPhase.REENCRYPTING):
            await manager.encryption.follow_root(self._term)
        if phase == RotationPhase.REENCRYPTING and not manager.encryption.is_reencrypted:
            message = "the Secrets are being encrypted with a new key"
            waits.append(RotationWait(reason=RotationWaitReason.ENCRYPTION, message=message))
        return waits

    async def _work_on_token_key(self, rotation: KeyRotation) -> list[RotationWait]:
        if rotation.phase == RotationPhase.PREPARING:
            return []
        key_ids = [key["kid"] for key in self._manager.account_tokens.keys()]  # noqa: SIM118
        revision = self._row(service_accounts.KEY).revision
        request = RefreshCredentials(revision=revision, old_token_key=key_ids[-1])
        if rotation.phase == RotationPhase.REISSUING:
            return await self._refresh_nodes(rotation, request)
        outdated = await self._find(
            "secrets", lambda entry: dependents.has_other_token(entry.message, key_ids[0])
        )
        if rotation.phase == RotationPhase.RETIRING:
            await self._drop_tokens(outdated)
            return []
        waits = await self._overlap(rotation, request)
        return waits + _unless_skipped(rotation, RotationWaitReason.SECRETS, _names(outdated))

    async def _sync_members(
        self, rotation: KeyRotation, key_pem: bytes = b""
    ) -> tuple[list[RotationWait], set[str]]:
        """Return the wait for the control nodes, and the users whom none has seen renewed."""
        stored = self._manager.engine.row(trust.KEY)
        generation = trust.decode(stored.value).generation if stored else 0
        replies = await machines.sync_members(self._manager, key_pem)
        behind = [
            name for name, reply in replies.items() if not reply or reply.generation < generation
        ]
        users = [user for reply in replies.values() if reply for user in reply.users.items()]
        old_users = {name for name, _ in users} - {name for name, is_new in users if is_new}
        return dependents.wait_for(
            rotation.key, RotationWaitReason.CONTROL_NODES, behind
        ), old_users

    async def _distribute_key(self, rotation: KeyRotation) -> list[RotationWait]:
        ca = self._manager.ca
        if self._candidate is None:
            # Clients choose among roots by name, so each CA needs its own.
            name = f"holdfast-{ca.rng.getrandbits(32):08x}"
            self._candidate = generate_ca(name, ca.clock, ca.rng, ca.lifetimes)
            ca.add_keys(self._candidate.keyring_pem)  # for a control node that joins from now on
        return (await self._sync_members(rotation, self._candidate.keyring_pem))[0]

    async def _refresh_nodes(
        self, rotation: KeyRotation, request: RefreshCredentials
    ) -> list[RotationWait]:
        refresher = self._refreshers.get(rotation.key)
        if refresher is None or refresher.request != request:
            refresher = self._refreshers[rotation.key] = machines.NodeRefresher(
                self._manager, request
            )
        pending, unable = await refresher.poll()
        if RotationWaitReason.NODES in rotation.skip:
            is_stuck = self._manager.clock() > rotation.phase_since_s + STUCK_NODE_S
            pending, unable = [] if is_stuck else pending, []
        return dependents.wait_for(rotation.key, RotationWaitReason.NODES, pending + unable)

    async def _overlap(
        self, rotation: KeyRotation, request: RefreshCredentials
    ) -> list[RotationWait]:
        """Wait for the time to pass, and for the pods that are older than their node's change."""
        await self._refresh_nodes(rotation, request)  # A skipped node can still catch up.
        subjects: set[str] = set()
        slices = Slices()
        for resource in (rbac_subjects.BINDINGS, rbac_subjects.CLUSTER_BINDINGS):
            for binding in self._manager.cache.list(resource):
                subjects.update(dependents.subjects_of(binding.message))
                await slices.pause()

        def is_outdated(pod: CacheEntry) -> bool:
            is_older = pod.created <= rotation.phase_revision
            return is_older and dependents.may_call_api(pod.message, subjects)

        pods = await self._find("pods", is_outdated)
        waits = _unless_skipped(rotation, RotationWaitReason.PODS, _names(pods))
        ends_at = rotation.phase_since_s + rotation.overlap_s
        earliest = rotation.phase_since_s - CLOCK_SKEW_S  # Before that, a wrong clock has dated it.
        if rotation.overlap_s and earliest < self._manager.clock() < ends_at:
            message = f"the old key stays valid until at least {times.time_text(ends_at)}"
            waits.append(RotationWait(reason=RotationWaitReason.OVERLAP, message=message))
        return waits

    async def _delete_derived_credentials(self, revision: int) -> None:
        """Delete what the holder of a certificate from the old CA could have obtained with it."""
        engine = self._manager.engine
        rows = [row for resource in _MADE_WITH_CERTIFICATES for row in engine.rows(resource)]
        if writes := [StoreWrite(row.key, None, ANY) for row in rows if row.created <= revision]:
            await engine.commit(Commit(b"", writes, term=self._term))

    async def _drop_tokens(self, secrets: Iterable[CacheEntry]) -> None:
        """Remove tokens that are no longer valid, so that the token controller writes new ones."""
        for entry in secrets:
            secret = entry.copy_message()
            del secret.data["token"]
            intents = [Intent.update_of(entry, secret)]
            await self._manager.registry.commit(
                intents, for_controller("rotation"), term=self._term
            )

    async def _find(self, resource: str, matches: Callable[[CacheEntry], bool]) -> list[CacheEntry]:
        found, slices = [], Slices()
        for entry in self._manager.cache.list(resource):
            if matches(entry):
                found.append(entry)
            await slices.pause()
        return found

    def _row(self, key: Key) -> StoreRow:
        row = self._manager.engine.row(key)
        assert row is not None, f"{key.resource} is never deleted"
        return row


def _names(entries: Iterable[CacheEntry]) -> list[str]:
    return [f"{entry.key.namespace}/{entry.key.name}" for entry in entries]


def _unless_skipped(
    rotation: KeyRotation, reason: RotationWaitReason, names: Iterable[str]
) -> list[RotationWait]:
    return [] if reason in rotation.skip else dependents.wait_for(rotation.key, reason, names)
