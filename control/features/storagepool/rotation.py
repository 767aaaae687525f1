"""Decides the steps by which the pool gets a new root secret, and with it new keys.

1. The next secret is stored. The nodes with a monitor change the administrator's key.
2. One node after the other is switched, when the pool can spare it. Its disks' servers, manager
   and file server restart with new keys.
3. The next secret becomes the root. The monitors share one key, so they restart together. Of three,
   two always have the same key, wherever this is interrupted.

Each step waits until all members have applied the last. A mounted volume cannot change its key. At
its next mount, Ceph rejects the newly derived key, and `mounts` replaces the attachment.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.features.storagepool import disruption, keys, pools
from holdfast.api.features.storagepool.pools import PoolPhase
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolKeyState
from holdfast.control.features.storagepool import assignments, status
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolKeyStatus, StoragePool
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.storagepool.reports import StorageReports


class KeyRotationStep(NamedTuple):
    """What becomes of the keys in one round."""

    state: PoolKeyState
    wait: str = ""
    """What the rotation waits for, or "" if none is under way."""


def next_step(
    view: ClusterView, pool: StoragePool, reports: StorageReports, draw: Callable[[], bytes]
) -> KeyRotationStep:
    """Return the next state of the keys. `draw` returns a new root secret."""
    state = assignments.key_state(view)
    if newer := _newer_state(pool, state, reports):
        return KeyRotationStep(newer, "the cluster takes over the pool's newer keys")
    is_due = state.next_generation or pool.spec.keyGeneration > state.generation
    if not is_due and pool.status.keys.generation == state.generation:
        return KeyRotationStep(state)
    if (wait := next(_obstacles(pool, state, reports), "")) or not is_due:
        return KeyRotationStep(state, wait)
    node = min(status.members(pool.status).difference(state.switched_nodes), default="")
    nodes = (entry.message for entry in view.list("nodes"))
    if not state.next_generation:
        if not (wait := _running_copy(view)):
            state.next_generation, state.next_root = pool.spec.keyGeneration, draw()
            if pool.status.keys.cipher or _all_run_aes256k(pool, reports):
                state.next_root = keys.with_aes256k(state.next_root)
    elif not node:
        state = PoolKeyState(generation=state.next_generation, root=state.next_root)
    elif not (wait := disruption.stop_obstacle(pool, node, nodes)):
        state.switched_nodes.append(node)
    return KeyRotationStep(state, wait or _step_text(state))


def _all_run_aes256k(pool: StoragePool, reports: StorageReports) -> bool:
    members = (reports.by_node[name] for name in status.members(pool.status))
    return all(
        each.has_aes256k and each.running_version == each.installed_version for each in members
    )


def _newer_state(
    pool: StoragePool, state: PoolKeyState, reports: StorageReports
) -> PoolKeyState | None:
    """Return the keys that most monitors have, if a restored backup file predates them."""
    sent = filter(None, (reports.by_node.get(monitor.node) for monitor in pool.status.monitors))
    offers = [each.keys for each in sent if each.cluster_id == pool.status.clusterID]
    for offer in offers:
        is_agreed = 2 * offers.count(offer) > len(pool.status.monitors)
        if is_agreed and offer.root and keys.progress(offer) > keys.progress(state):
            return copy_of(offer)
    return None


def _obstacles(pool: StoragePool, state: PoolKeyState, reports: StorageReports) -> Iterator[str]:
    members = status.members(pool.status)
    for name in sorted(members - reports.by_node.keys()):
        yield f"the storage daemon on {name} does not report"
    for name, report in sorted(reports.by_node.items()):
        is_done = report.keys_applied and keys.progress(report.keys) == keys.progress(state)
        if not report.HasField("keys"):
            yield f"{name} must be upgraded to this release"
        elif name in members and not is_done:
            yield f"{name}: {report.problem}" if report.problem else _step_text(state)
    if pool.status.phase != PoolPhase.HEALTHY:
        yield "the pool is not healthy yet"


def _running_copy(view: ClusterView) -> str:
    """Name a claim that is being copied, because a copy keeps the administrator's old key."""
    for entry in view.list(claims.CLAIMS):
        meta = entry.message.metadata
        is_ours = meta.annotations.get(claims.PROVISIONER) == replicated.DRIVER
        if is_ours and claims.PROVISIONING in meta.finalizers and claims.is_copy(entry.message):
            return f"the claim {meta.namespace}/{meta.name} is being copied"
    return ""


def _step_text(state: PoolKeyState) -> str:
    if state.switched_nodes:
        return f"the servers on {state.switched_nodes[-1]} restart with new keys"
    return "the administrator's key changes" if state.next_root else "the monitors restart"


def record(shown: PoolKeyStatus, old: PoolKeyState, step: KeyRotationStep, now: float) -> None:
    """Describe a step in the pool's status, in place."""
    if step.state != old:
        shown.stepTime.seconds = int(now)
    if step.wait != shown.message:
        shown.message, shown.messageTime.seconds = step.wait, int(now)
    if not step.wait and shown.generation != step.state.generation:
        shown.generation = step.state.generation
    if keys.cipher_of(old.root) == keys.AES256K:
        shown.cipher = keys.AES256K


def secret_writes(view: ClusterView, pool: StoragePool, state: PoolKeyState) -> Iterator[Intent]:
    """Yield the next write that stores a state, and then its root where all releases read it."""
    secret = Secret()
    pools.set_owner(secret.metadata, pool)
    if state != assignments.key_state(view):
        secret.data[assignments.STATE_FIELD] = state.SerializeToString()
        if entry := view.get(*assignments.STATE_KEY):
            yield Intent.update_of(entry, secret)
        else:
            yield Intent(IntentVerb.CREATE, *assignments.STATE_KEY, secret)
    elif state.generation:
        secret.data[assignments.SECRET_FIELD], secret.immutable = state.root, True
        if (entry := view.get(*assignments.SECRET_KEY)) is None:
            yield Intent(IntentVerb.CREATE, *assignments.SECRET_KEY, secret)
        elif entry.message.data != secret.data:
            yield Intent.deletion_of(entry)
