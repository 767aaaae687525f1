"""Takes existing claims out of the way, so that a restore can create them again with their data.

Deleting a claim and its pods is enough for most workloads: their new pods wait for the new claim.
A StatefulSet would create an empty one, so it is scaled down first. Its annotation `REPLICAS`
records that, and whichever run comes next scales it up again.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.client import deleted_volumes
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import owners, readiness
from holdfast.api.objects.storage import claims
from holdfast.api.objects.storage.deleted import ReclaimOutcome

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import StatefulSet
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim, Pod

REPLICAS = "holdfast.dev/replicas-before-restore"
"""The annotation of a StatefulSet that a restore has scaled down."""
WAIT_S_MAX = 600.0
"""How long the pods of a claim may take to stop."""
_POLL_S = 0.25
_PROVISIONED_PREFIX = "pvc-"
_STATEFUL_SETS = "statefulsets.apps"


async def check(client: Client, doomed: Sequence[PersistentVolumeClaim]) -> None:
    """Raise ApiError if removing one of the claims would lose something for good."""
    for claim in doomed:
        namespace, name = claim.metadata.namespace, claim.metadata.name
        if obstacle := await _obstacle(client, claim):
            message = (
                f"claim {namespace}/{name} cannot be replaced, because {obstacle}: restore beside"
                " it with --claim and --to-claim, or delete it yourself and restore"
            )
            raise ApiError(Reason.BAD_REQUEST, message)
        for pod in await _pods_of(client, claim):
            if owners.controller_of(pod.metadata) is None and not readiness.pod_finished(pod):
                message = f"pod {namespace}/{pod.metadata.name} mounts the claim {name}"
                raise ApiError(
                    Reason.CONFLICT, f"{message}, and has no controller: delete it first"
                )
        for owner, _ in await _stateful_sets_of(client, claim):
            if owner.spec.persistentVolumeClaimRetentionPolicy.whenScaled == "Delete":
                message = (
                    f"statefulset {namespace}/{owner.metadata.name} must be scaled down, and would"
                    " delete its claims: set whenScaled to Retain in its retention policy"
                )
                raise ApiError(Reason.CONFLICT, message)


async def remove(client: Client, doomed: Sequence[PersistentVolumeClaim]) -> None:
    """Delete claims and the pods that keep them, and wait until they are gone. Raises ApiError."""
    for claim in doomed:
        meta = claim.metadata
        for owner, replicas in await _stateful_sets_of(client, claim):
            before = owner.metadata.annotations.get(REPLICAS, str(owner.spec.replicas))
            await _scale(client, owner, min(replicas, owner.spec.replicas), before)
        with tolerating(Reason.NOT_FOUND):
            await client.delete(claims.CLAIMS, meta.name, meta.namespace, uid=meta.uid)
    for claim in doomed:
        await _wait_until_gone(client, claim)


async def scale_up(client: Client, namespace: str) -> None:
    """Give the StatefulSets that `remove` has scaled down their pods back. Raises ApiError."""
    for owner in (await client.list(_STATEFUL_SETS, namespace)).objects:
        if re.fullmatch("[0-9]{1,9}", before := owner.metadata.annotations.get(REPLICAS, "")):
            await _scale(client, owner, int(before), None)


async def _obstacle(client: Client, claim: PersistentVolumeClaim) -> str:
    """Return why a claim cannot be given a new volume without a loss, or ""."""
    for item in await deleted_volumes.preview(
        client, claim.metadata.namespace, [claim.metadata.name]
    ):
        if item.name != claim.metadata.name:
            continue
        if item.outcome == ReclaimOutcome.ERASED:
            return "deleting it would erase its present data for good"
        if item.outcome == ReclaimOutcome.NO_ROOM:
            return "its storage is so full that its present data would be erased at once"
        if not item.volume_name.startswith(_PROVISIONED_PREFIX):
            return "it has a static volume"
    return ""


async def _wait_until_gone(client: Client, claim: PersistentVolumeClaim) -> None:
    meta, holders = claim.metadata, list[str]()
    for _ in range(int(WAIT_S_MAX / _POLL_S)):
        found = await client.list(
            claims.CLAIMS, meta.namespace, fields=f"metadata.name={meta.name}"
        )
        if all(item.metadata.uid != meta.uid for item in found.objects):
            return
        holders = []
        for pod in await _pods_of(client, claim):
            if pod.spec.nodeName:  # The others wait for the new claim.
                holders.append(f"pod/{pod.metadata.name}")
            if pod.spec.nodeName and not pod.metadata.HasField("deletionTimestamp"):
                with tolerating(Reason.NOT_FOUND, Reason.CONFLICT):
                    name, uid = pod.metadata.name, pod.metadata.uid
                    await client.delete("pods", name, meta.namespace, uid=uid)
        await asyncio.sleep(_POLL_S)
    subject = next(iter(holders), f"pvc/{meta.name}")
    message = (
        f"claim {meta.namespace}/{meta.name} is still there after {WAIT_S_MAX:g} s: see `holdfast"
        f" why {subject} -n {meta.namespace}`, and then run this command again"
    )
    raise ApiError(Reason.TIMEOUT, message)


async def _pods_of(client: Client, claim: PersistentVolumeClaim) -> list[Pod]:
    pods = (await client.list("pods", claim.metadata.namespace)).objects
    return [pod for pod in pods if claim.metadata.name in claims.used_by(pod)]


async def _stateful_sets_of(
    client: Client, claim: PersistentVolumeClaim
) -> list[tuple[StatefulSet, int]]:
    """Return each StatefulSet that would create a claim, and the replicas with which it won't."""
    found = []
    for owner in (await client.list(_STATEFUL_SETS, claim.metadata.namespace)).objects:
        for template in owner.spec.volumeClaimTemplates:
            prefix = re.escape(f"{template.metadata.name}-{owner.metadata.name}-")
            if match := re.fullmatch(f"{prefix}([0-9]{{1,9}})", claim.metadata.name):
                found.append((owner, int(match[1]) - owner.spec.ordinals.start))
    return [(owner, index) for owner, index in found if 0 <= index < owner.spec.replicas]


async def _scale(client: Client, owner: StatefulSet, replicas: int, before: str | None) -> None:
    patch = {"metadata": {"annotations": {REPLICAS: before}}, "spec": {"replicas": replicas}}
    name, namespace = owner.metadata.name, owner.metadata.namespace
    await client.patch(_STATEFUL_SETS, name, namespace, "merge", json.dumps(patch).encode())
