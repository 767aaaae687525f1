"""Keeps the built-in and replicated volumes of a standby filled with the files of one backup.

The populator fills a new claim. Later, its node replaces the files in one rename. The claim records
each replacement before it starts and after it ends, so any leader knows what a volume may hold. A
replicated volume is replaced as a whole (`successors`). A claim that has data is never deleted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Iterable, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from holdfast.api import codec
from holdfast.api.backups.v1.backups_pb2 import Backup, BackupVolumeStatus
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restores import RestoreReason
from holdfast.api.kinds.columns.storage import class_of, node_of
from holdfast.api.kinds.indexes import CLAIM
from holdfast.api.objects import conditions, readiness
from holdfast.api.objects.storage import claims, matching, replicated
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeLocation, VolumeRestore, VolumeTask
from holdfast.control.controllers.persistentvolume import local_provisioner
from holdfast.control.features.backups import access, populate_steps
from holdfast.control.features.backups.standby import decisions, placement, successors
from holdfast.control.features.backups.standby.decisions import DATA, INCOMING, claim_text
from holdfast.control.features.volumes import rebinding
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PlacementView, create_view
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.features.backups.restore.plan import RestoreItem
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.backups.standby.decisions import StandbyTarget, VolumeSource
    from holdfast.control.features.backups.term import BackupTerm

REFRESHES_MAX = 8
"""The most volumes of a standby whose files are replaced at once."""
POLL_S = 0.5
STALLED_S = 120.0
"""How long a claim may wait for its volume, its node or its deletion."""
_PROVISIONERS = (claims.LOCAL, replicated.DRIVER)


class StandbyVolumes:
    """The claims of the Standby with this UID. The methods raise ApiError."""

    def __init__(self, term: BackupTerm, uid: str) -> None:
        self._term = term
        self._cache = term.cache
        self._uid = uid

    def own_claims(self) -> dict[BulkKey, core.PersistentVolumeClaim]:
        """Return the claims that the standby has restored."""
        return {
            BulkKey(*entry.key): entry.message
            for entry in self._cache.list(claims.CLAIMS)
            if decisions.owns(self._uid, BulkKey(*entry.key), entry.message)
        }

    def local_classes(self, target: StandbyTarget) -> dict[BulkKey, Any]:
        """Return the StorageClass of each claim that is filled before the promotion."""
        default, classes = claims.default_class(self._cache.list(claims.CLASSES)), {}
        for item in target.items:
            if item.key in target.sources:
                claim = self._claim(item.key)
                name = class_of(claim) if claim else decisions.class_name(item, default)
                entry = self._cache.get(claims.CLASSES, "", name)
                if entry is not None and entry.message.provisioner in _PROVISIONERS:
                    classes[item.key] = entry.message
        return classes

    def mismatches(self, target: StandbyTarget) -> list[str]:
        """Return a sentence for each claim that would not start with the backup's files."""
        local = self.local_classes(target)
        return [
            f"{claim_text(key)} {text}"
            for key, source in target.sources.items()
            if ((claim := self._claim(key)) or key in local)
            and (text := decisions.mismatch(claim, source, self._uid))
        ]

    def unready_node(self, keys: Iterable[BulkKey]) -> str:
        """Return a sentence about the first of these claims whose node is not ready, or ""."""
        for key in keys:
            if (claim := self._claim(key)) and not self._is_replicated(key):
                node = self._cache.get("nodes", "", name := self._node(claim))
                if node is None or not readiness.node_ready(node.message):
                    return f'{claim_text(key)}: its node "{name}" is not ready'
        return ""

    async def refresh(self, target: StandbyTarget, backup: Backup) -> list[str]:
        """Give all these volumes the backup's files, and return warnings.

        New claims come first, and all nodes must be ready, so that a failure rarely leaves the
        existing volumes with the files of different backups.
        """
        for key in target.sources:
            if (claim := self._claim(key)) and not decisions.owns(self._uid, key, claim):
                raise _failure(key, f"it {decisions.FOREIGN}")
        await self.remove_unfilled(target)
        classes, own = self.local_classes(target), self.own_claims()
        nodes = {key: self._node(own[key]) for key in classes if key in own}
        warnings = self._pool_warnings(target) + await self._choose_nodes(target, classes, nodes)
        items = [item for item in target.items if item.key in classes]
        for item in items:
            if self._claim(item.key) is None:
                await self._create(item, target.sources[item.key], nodes.get(item.key))
        await self._wait_until_filled(item.key for item in items)
        outdated = {
            item.key: item
            for item in items
            if decisions.mismatch(self._claim(item.key), target.sources[item.key], self._uid)
        }
        await self._remove_successors(
            {successors.key_for(self._uid, own[k], target.sources[k]) for k in outdated if k in own}
        )
        if problem := self.unready_node(outdated):
            raise ApiError(Reason.NOT_READY, problem)
        for item in items:
            warnings += await self._update_settings(item)
        slots = asyncio.Semaphore(REFRESHES_MAX)

        async def replace_files(key: BulkKey) -> None:
            async with slots:
                if self._is_replicated(key):
                    await self._replace_volume(outdated[key], target.sources[key])
                else:
                    await self._replace_files(key, target.sources[key], backup)

        for result in await asyncio.gather(*map(replace_files, outdated), return_exceptions=True):
            if result is not None:
                raise result
        return warnings

    async def scheduling_warnings(self, target: StandbyTarget) -> list[str]:
        """Return a warning for each claim without a pool, and each pod that does not fit."""
        classes, own = self.local_classes(target), self.own_claims()
        nodes = {key: self._node(own[key]) for key in classes if key in own}
        return self._pool_warnings(target) + await self._choose_nodes(target, classes, nodes)

    def _pool_warnings(self, target: StandbyTarget) -> list[str]:
        if self._cache.get(claims.CLASSES, "", replicated.CLASS):
            return []
        text = "is replicated, and gets no volume until you run `holdfast storage enable` here"
        keys = plan.needing_pool(target.items)
        return [f"{claim_text(key)} {text}" for key in keys if self._claim(key) is None]

    async def remove_unfilled(self, target: StandbyTarget) -> None:
        """Delete the claims that still wait for the files of another backup."""
        removed = []
        for key, claim in self.own_claims().items():
            is_wanted = decisions.recorded_source(claim, DATA) == target.sources.get(key)
            entry = self._term.current(claims.CLAIMS, claim)
            if entry is not None and restores.is_incomplete(entry.message) and not is_wanted:
                intent = Intent(IntentVerb.DELETE, *key, expect_revision=entry.revision)
                if error := await self._term.commit(intent):
                    raise _failure(key, error.message)
                removed.append((key, claim))
        deadline = self._term.clock() + STALLED_S
        for key, claim in removed:
            while self._term.current(claims.CLAIMS, claim):
                if self._term.clock() > deadline:
                    raise _failure(key, "it is still being deleted")
                await asyncio.sleep(POLL_S)

    async def cancel_replacements(self) -> None:
        """Stop the nodes' tasks, which outlive the coroutine and the leader that started them."""
        for claim in self.own_claims().values():
            if incoming := decisions.recorded_source(claim, INCOMING):
                await self._term.agents.cancel(self._node(claim), _task_id(claim, incoming))
        await self._remove_successors(())

    async def _remove_successors(self, wanted: Container[BulkKey]) -> None:
        for entry in self._cache.list(claims.CLAIMS, restores.HELPER_NAMESPACE):
            is_own = entry.key.name.startswith(successors.prefix(self._uid))
            if is_own and BulkKey(*entry.key) not in wanted:
                await self._term.commit(Intent.deletion_of(entry))

    def _bound(self, key: BulkKey) -> tuple[CacheEntry, CacheEntry] | None:
        """Return a claim and its volume, or None if either is missing."""
        claim = self._cache.get(*key)
        volume = claim and self._cache.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        return (claim, volume) if claim and volume else None

    def _is_replicated(self, key: BulkKey) -> bool:
        bound = self._bound(key)
        return bound is not None and replicated.is_replicated(bound[1].message)

    def _claim(self, key: BulkKey) -> core.PersistentVolumeClaim | None:
        entry = self._cache.get(*key)
        return entry.message if entry else None

    def _node(self, claim: core.PersistentVolumeClaim) -> str:
        volume = self._cache.get(claims.VOLUMES, "", claim.spec.volumeName)
        selected = claim.metadata.annotations.get(claims.SELECTED_NODE, "")
        return node_of(volume.message) if volume else selected

    async def _choose_nodes(
        self, target: StandbyTarget, classes: Mapping[BulkKey, Any], nodes: dict[BulkKey, str]
    ) -> list[str]:
        """Add each new claim's node to `nodes`. Return a warning for each pod that fits none."""
        classes = {key: item for key, item in classes.items() if item.provisioner == claims.LOCAL}
        if not classes:
            return []
        view, rng, slices = await self._cluster_model(), np.random.default_rng(0), Slices()
        pods = await asyncio.to_thread(
            list, placement.future_pods(target.contents.objects, classes)
        )
        pods.sort(key=lambda pair: not any(key in nodes for key in pair[1]))
        warnings = []
        for pod, keys in pods:
            await slices.pause()
            excluded = {
                entry.key.name
                for key in keys
                if key not in nodes and classes[key].allowedTopologies
                for entry in self._cache.list("nodes")
                if not local_provisioner.allows_node(classes[key], entry.labels)
            }
            required = {nodes[key] for key in keys if nodes.get(key)}
            node, reason = placement.schedule(view, pod, required, excluded, rng)
            if reason:
                name = f"{pod.metadata.namespace}/{pod.metadata.name}"
                warnings.append(f"pod {name} could not be scheduled with its volumes: {reason}")
            if node or required:
                for key in keys:
                    nodes.setdefault(key, node or min(required))
        for key in classes.keys() - nodes.keys():
            source = BackupVolumeStatus(node=target.old_nodes[key])
            nodes[key] = populate_steps.choose_node(self._cache, classes[key], source)
        return warnings

    async def _cluster_model(self) -> PlacementView:
        view, slices = create_view(self._cache), Slices()
        for node in self._cache.list("nodes"):
            await slices.pause()
            view.table.set_node(node.message)
        for entry in self._cache.list("pods"):
            await slices.pause()
            pod = entry.message
            if pod.spec.nodeName in view.table.slots and not readiness.pod_finished(pod):
                shape = view.shapes.of(pod, entry.owner)
                view.table.assume(entry.key[1:], pod.spec.nodeName, shape, traits_of(pod))
        return view

    async def _create(self, item: RestoreItem, source: VolumeSource, node: str | None) -> None:
        """Create a claim. `node` is None for a replicated one, which needs none."""
        if node == "":
            raise _failure(item.key, "no node can take its volume")
        claim, _ = codec.from_json(
            core.PersistentVolumeClaim, decisions.marked(item, self._uid).tree
        )
        annotations = claim.metadata.annotations
        annotations.pop(restores.WAIT_FOR_POD, None)
        annotations[DATA] = source.text
        if node:
            annotations[claims.SELECTED_NODE] = node
        if error := await self._term.commit(Intent(IntentVerb.CREATE, *item.key, claim)):
            raise _failure(item.key, error.message)

    async def _wait_until_filled(
        self, keys: Iterable[BulkKey], shown: BulkKey | None = None
    ) -> None:
        """Wait for the populator. An error names the claim `shown`, if that is given."""
        for key in keys:
            deadline = self._term.clock() + STALLED_S
            while True:
                claim = self._claim(key)
                if claim is None or claim.metadata.HasField("deletionTimestamp"):
                    raise _failure(shown or key, "it has been deleted")
                state = restores.state(claim)
                if state == RestoreReason.RESTORED:
                    break
                if state == RestoreReason.RESTORING:
                    deadline = self._term.clock() + STALLED_S
                elif state != RestoreReason.WAITING or self._term.clock() > deadline:
                    condition = conditions.condition(claim.status.conditions, restores.CONDITION)
                    text = condition.message if condition else "it has no volume"
                    raise _failure(shown or key, text)
                await asyncio.sleep(POLL_S)

    async def _update_settings(self, item: RestoreItem) -> list[str]:
        """Give a claim the labels of the backup, and its size if that is larger."""
        saved, _ = codec.from_json(core.PersistentVolumeClaim, item.tree)

        def change(claim: core.PersistentVolumeClaim) -> None:
            claim.metadata.labels.clear()
            claim.metadata.labels.update(saved.metadata.labels)
            has_grown = matching.requested_bytes(saved) > matching.requested_bytes(claim)
            if has_grown and not self._is_replicated(item.key):  # Its successor has the size.
                claim.spec.resources.CopyFrom(saved.spec.resources)

        try:
            await self._change(item.key, change)
        except ApiError as error:
            return [f"{error.message}, so it keeps its size and labels"]
        return []

    async def _replace_volume(self, item: RestoreItem, source: VolumeSource) -> None:
        key, term, claim = item.key, self._term, self._claim(item.key)
        assert claim is not None, "it has a replicated volume"
        next_key = successors.key_for(self._uid, claim, source)
        if self._claim(next_key) is None:
            saved, _ = codec.from_json(core.PersistentVolumeClaim, item.tree)
            successor = successors.build(next_key, claim, saved, source)
            intent = Intent(IntentVerb.CREATE, *next_key, successor)
            if error := await term.commit(intent, successors.CREATOR):
                raise _failure(key, error.message)
        await self._wait_until_filled([next_key], key)
        old, new = self._bound(key), self._bound(next_key)
        if not old or not new or old[1].key.name != claim.spec.volumeName:
            raise _failure(key, "it has been deleted or replaced")
        if claims.holding_move(old[1].message):
            raise _failure(key, "its volume was being moved while its files were replaced")
        pods = self._cache.by_index("pods", CLAIM, f"{key.namespace}/{key.name}")
        if not all(readiness.pod_finished(pod.message) for pod in pods):
            raise _failure(key, "it is in use, so its data was not replaced")
        result, *_ = await term.registry.commit(
            successors.swap(*old, *new), rebinding.STANDBY_CONTROLLER, term=term.number, atomic=True
        )
        if isinstance(result, ApiError):
            raise _failure(key, result.message)

    async def _replace_files(self, key: BulkKey, source: VolumeSource, backup: Backup) -> None:
        claim, agents = self._claim(key), self._term.agents
        volume = self._cache.get(claims.VOLUMES, "", claim.spec.volumeName) if claim else None
        if claim is None or volume is None or not claims.is_builtin(volume.message):
            raise _failure(key, "its volume is gone: delete the claim to have it restored again")
        node, earlier = node_of(volume.message), decisions.recorded_source(claim, INCOMING)
        if earlier is not None and earlier != source:
            await agents.cancel(node, _task_id(claim, earlier))
        directory = volume.message.spec.persistentVolumeSource.local.path
        request = VolumeRestore(
            repository=access.volumes_access(self._cache, backup, key.namespace),
            snapshot=source.snapshot,
            location=VolumeLocation(namespace=key.namespace, claim=key.name, directory=directory),
            replace=True,
        )
        await self._annotate(key, {INCOMING: source.text})
        deadline = self._term.clock() + STALLED_S

        def extend_deadline(_update: object) -> None:
            nonlocal deadline
            deadline = self._term.clock() + STALLED_S

        task = VolumeTask(id=_task_id(claim, source), restore=request)
        while True:
            try:
                await agents.run(node, task, extend_deadline)
                break
            except ApiError as error:
                if error.reason is not Reason.UNAVAILABLE:  # The task has changed nothing.
                    text = earlier.text if earlier and earlier != source else ""
                    await self._annotate(key, {INCOMING: text})
                elif self._term.clock() < deadline:
                    await asyncio.sleep(POLL_S)
                    continue
                raise _failure(key, error.message) from None
        # A move may have made its final copy before the node swapped the files.
        latest = self._cache.get(*volume.key)
        if latest is None or claims.holding_move(latest.message) or node_of(latest.message) != node:
            raise _failure(key, "its volume was being moved while its files were replaced")
        await self._annotate(key, {DATA: source.text, INCOMING: ""})

    async def _annotate(self, key: BulkKey, values: Mapping[str, str]) -> None:
        """Set a claim's annotations, and remove those whose value is empty."""

        def change(claim: core.PersistentVolumeClaim) -> None:
            for name, value in values.items():
                claim.metadata.annotations.pop(name, None)
                if value:
                    claim.metadata.annotations[name] = value

        await self._change(key, change)

    async def _change(
        self, key: BulkKey, change: Callable[[core.PersistentVolumeClaim], None]
    ) -> None:
        def owned() -> CacheEntry:
            entry = self._cache.get(*key)
            if entry is None or not decisions.owns(self._uid, key, entry.message):
                raise _failure(key, "it has been deleted or replaced")
            return entry

        if error := await self._term.update(owned, change):
            raise _failure(key, error.message)


def _task_id(claim: core.PersistentVolumeClaim, source: VolumeSource) -> str:
    return f"standby-{claim.metadata.uid}-{source.snapshot}"


def _failure(key: BulkKey, text: str) -> ApiError:
    return ApiError(Reason.NOT_READY, f"{claim_text(key)}: {text}")
