"""Finds what a user must know before they confirm the plan of `holdfast restore`."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.client import deleted_volumes
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import backups, restores
from holdfast.api.features.backups.restore.objects import RestoreScope, annotation, value_at
from holdfast.api.features.backups.restore.plan import WRITES, RestoreAction, RestorePlan
from holdfast.api.features.gateway import site_ca
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.objects.storage import claims
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client
    from holdfast.api.features.backups.restore.choice import RestoreSources


async def warnings(
    client: Client, sources: RestoreSources, scope: RestoreScope, plan: RestorePlan
) -> list[str]:
    """Return the warnings about the backups, and about what this cluster lacks. Raises ApiError."""
    return [
        *backup_warnings(sources, scope),
        *site_ca_warnings(plan, scope),
        *await _newer_data_warnings(client, plan),
        *await _class_warnings(client, plan),
        *await _label_warnings(client, plan),
    ]


def backup_warnings(sources: RestoreSources, scope: RestoreScope) -> list[str]:
    """Return the warnings of the backups, except those about namespaces that they do not give."""
    texts = []
    for backup in {
        b.metadata.name: b for b in (sources.main, *sources.namespaces.values())
    }.values():

        def is_used(namespace: str, backup: Backup = backup) -> bool:
            is_wanted = not scope.namespaces or namespace in scope.namespaces
            return is_wanted and sources.of(namespace) is backup

        texts += _warnings_of(backup, is_used)
    return list(dict.fromkeys(texts))


def _warnings_of(backup: Backup, is_used: Callable[[str], bool]) -> list[str]:
    selected = copy.deepcopy(backup)
    status, unlisted = selected.status, backup.status.omittedCount - len(backup.status.omitted)
    for entries in (status.volumes, status.skipped, status.omitted):
        for index in reversed(range(len(entries))):
            if not is_used(entries[index].namespace):
                del entries[index]
    status.omittedCount = len(status.omitted) + (unlisted if is_used("") else 0)
    omitted = (f"the backup does not hold {text}" for text in backups.omissions(selected))
    return list(filter(None, (backups.damage(backup), *backups.warnings(selected), *omitted)))


def site_ca_warnings(plan: RestorePlan, scope: RestoreScope) -> list[str]:
    """Return a warning if a restored cluster's sites get certificates of another CA."""
    has_sites = any(
        item.key.resource == "secrets" and annotation(item.tree, ISSUER_ANNOTATION) == "cluster-ca"
        for item in plan.with_action(*WRITES)
    )
    if scope.namespaces or scope.only or not has_sites:
        return []
    key = "secrets", site_ca.NAMESPACE, site_ca.NAME
    item = next((item for item in plan.items if item.key == key), None)
    text = "the sites get certificates of this cluster's cluster-ca, which their clients must trust"
    if item is None:
        return [f"the backup does not hold the root of its cluster-ca, so {text}"]
    if item.action is not RestoreAction.KEEP or item.existing is None:
        return []
    if item.existing["metadata"]["uid"] == item.saved["metadata"]["uid"]:
        return []
    command = f"holdfast restore {plan.backup} -n {key[1]} --only secret/{key[2]} --overwrite"
    return [f"{text}. For the backup's CA in all sites here, run `{command}`"]


async def _newer_data_warnings(client: Client, plan: RestorePlan) -> list[str]:
    """Return a warning for each claim whose deleted volume can still be taken back (I17)."""
    by_volume = {
        value_at(item.saved, "spec", "volumeName"): item.key
        for item in plan.with_action(RestoreAction.CREATE)
        if item.key.resource == claims.CLAIMS
        and item.replaces is None
        and annotation(item.tree, restores.SOURCE_CLAIM) in ("", "/".join(item.key[1:]))
    }
    found = []
    with tolerating(Reason.FORBIDDEN, Reason.METHOD_NOT_ALLOWED, Reason.NOT_BUILT):
        found = await deleted_volumes.list_all(client) if by_volume else []
    return [
        f"the deleted volume of claim {key.namespace}/{key.name} is still there, with newer data"
        f" than the backup. To get that: holdfast volume adopt {volume.name} -n {key.namespace}"
        for volume in found
        if (key := by_volume.get(volume.name)) and key[1:] == (volume.namespace, volume.claim)
    ]


async def _class_warnings(client: Client, plan: RestorePlan) -> list[str]:
    """Return a warning for each storage class that new claims need, and that nothing provides."""
    created = plan.with_action(RestoreAction.CREATE)
    specs = [item.tree.get("spec", {}) for item in created if item.key.resource == claims.CLAIMS]
    missing = {spec.get("storageClassName") for spec in specs if not spec.get("volumeName")}
    restored = {item.key.name for item in created if item.key.resource == claims.CLASSES}
    missing -= {None, "", *restored}
    if missing:
        try:
            missing -= {item.metadata.name for item in (await client.list(claims.CLASSES)).objects}
        except ApiError as error:
            if error.reason is not Reason.FORBIDDEN:
                raise
            return []
    return [
        f'the storage class "{name}" does not exist, so its claims wait until you create it or'
        " volumes for them; to use another class, give --storage-class"
        for name in sorted(missing)
    ]


async def _label_warnings(client: Client, plan: RestorePlan) -> list[str]:
    """Return a warning about the labels of the old cluster's nodes that no node has here."""
    nodes = (await client.list("nodes")).objects if plan.node_labels else ()
    present = {f"{key}={value}" for node in nodes for key, value in node.metadata.labels.items()}
    missing = [f"{text} ({node})" for text, node in plan.node_labels.items() if text not in present]
    text = "no node has these labels of the old nodes, so set those that you need"
    return [f"{text}: {phrases.join_first(missing, 10)}"] if missing else []
