"""The VolumeMove controller: decides the steps of a move, evicts the pods and switches the volumes.

    Pending ─Place→ Copying ─Copy…→ Stopping → Switching ─FinalCopy, Install→ Succeeded
                       ↑── budget ─────┘

Any phase can end in Failed or Cancelled. Cleanup follows every end, first on the target node and
then, after a success, on the source node. These rules keep the data safe:

- The volumes are held (`HELD_BY_MOVE`) exactly in the phases Stopping and Switching, because one
  commit writes both. No new pod can use a held volume, so the final copy is exact.
- The hold waits for snapshots, clones and backups of the volumes, and ends if a copy raced with it.
- Switching begins only when no pod of the volumes has a node, so none runs twice (I5).
- One commit changes the node affinity, releases the volumes and records Succeeded. Until then the
  source node has the data, and only afterwards is it asked to delete it (I12). In a move to
  another class, that commit binds the claims to their new volumes instead (`conversions`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.features.volumes import moves
from holdfast.api.features.volumes.moves import MovePhase, MoveStep
from holdfast.api.objects import conditions, eviction, readiness
from holdfast.api.objects.storage import claims, replicated, size_limits
from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import registered
from holdfast.control.features.volumes.moves import conversions, move_rules
from holdfast.control.features.volumes.moves.move_rules import MoveGroup, UnmovableError
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate

PASSES_MAX = 5
SHORT_PASS_S = 3.0
"""Copies repeat until one takes no longer than this, or until there were `PASSES_MAX`."""
PASS_AGE_S_MAX = 60.0
"""The pods are stopped only this soon after a copy, so that few changes remain."""
NOT_READY_S_MAX = 20.0
"""How long a node may be not ready while the volumes are held."""
MESSAGE_CHARACTERS_MAX = 600


class StepReport(NamedTuple):
    """The progress or the result of a step."""

    number: int
    """The `status.stepNumber` of the step."""
    is_done: bool = False
    problem: str = ""
    """Why the step failed if it is done, and otherwise why it is waiting."""
    node: str = ""
    """The node that Place has chosen."""
    total_bytes: int = 0
    sent_bytes: int = 0
    """Includes the earlier steps."""
    duration_s: float = 0.0


class VolumeMoveController:
    """Advances VolumeMoves. A key names a VolumeMove, or a PersistentVolume that one may hold."""

    name = "volume-move"
    interval_s = 0.0

    def __init__(self) -> None:
        self._reports: dict[str, StepReport] = {}  # by the move's UID
        self._active: dict[str, dict[ReconcileKey, None]] = {}  # by namespace
        """The moves that are unfinished or still cleaning up."""
        self.event_handlers: Mapping[str, EventHandler] = {
            moves.RESOURCE: self._move_changed,
            "pods": self._pod_changed,
            claims.CLAIMS: self._moves_in_namespace,
            eviction.RESOURCE: self._moves_in_namespace,
            claims.VOLUMES: self._volume_changed,
            "nodes": self._node_changed,
            replicated.POOLS: lambda _view, _update: self._all_active(),
            **dict.fromkeys(registered().volume_users, lambda _view, _update: self._all_active()),
        }

    def add_report(self, move_uid: str, report: StepReport) -> None:
        """Keep a report for the next reconcile of its move, which the caller must queue."""
        self._reports[move_uid] = report

    def _move_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        move, key = update.entry.message, updates.key_of(update.entry)
        active = self._active.setdefault(key.namespace, {})
        if update.new is not None and (move.status.step or not moves.is_finished(move)):
            active[key] = None
            return list(active) if moves.is_finished(move) else [key]  # Others may wait for it.
        self._reports.pop(move.metadata.uid, None)
        active.pop(key, None)
        if not active:
            del self._active[key.namespace]
        volume_keys = [_volume_key(volume.volumeName) for volume in move.status.volumes]
        return [key, *active, *volume_keys]

    def _moves_in_namespace(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return list(self._active.get(update.entry.key.namespace, ()))

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry, keys = update.entry, self._moves_in_namespace(view, update)
        return keys if keys and any(claims.used_by(entry.message)) else ()

    def _volume_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if claims.holding_move(entry.message):
            yield _volume_key(entry.key.name)
        yield from self._active.get(entry.message.spec.claimRef.namespace, ())

    def _node_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        old, new = update.old, update.new
        if not self._active or (
            old and new and readiness.node_ready(old.message) == readiness.node_ready(new.message)
        ):
            return ()
        return self._all_active()

    def _all_active(self) -> list[ReconcileKey]:
        return [key for keys in self._active.values() for key in keys]

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step of a move, or release a volume whose move is gone."""
        if key.resource == claims.VOLUMES:
            return _release_orphan(view, key.name)
        entry = view.get(moves.RESOURCE, key.namespace, key.name)
        if entry is None:
            return NOTHING
        status = entry.message.status
        if moves.is_finished(entry.message) and not status.step:
            return _expire(entry, now)
        report = self._reports.get(entry.message.metadata.uid)
        if report is None or report.number != status.stepNumber or not status.step:
            report = StepReport(status.stepNumber)
        active = self._active.get(key.namespace, ())
        others = (view.get(moves.RESOURCE, *other[:2]) for other in active if other != key)
        return _MoveReconcile(view, entry, report, now).decide([item for item in others if item])


def _volume_key(name: str) -> ReconcileKey:
    return ReconcileKey("", name, resource=claims.VOLUMES)


def _release(volume: core.PersistentVolume) -> None:
    volume.metadata.annotations.pop(claims.HELD_BY_MOVE, None)


def _release_orphan(view: ClusterView, name: str) -> Decision:
    """Release a volume that no move holds, as after someone removed a move's finalizer."""
    volume = view.get(claims.VOLUMES, "", name)
    if volume is None:
        return NOTHING
    namespace = volume.message.spec.claimRef.namespace
    move = view.get(moves.RESOURCE, namespace, claims.holding_move(volume.message))
    if move is not None and move.message.status.phase in moves.HOLDING:
        return NOTHING
    return updates.update_object(volume, _release)


def _expire(entry: CacheEntry[VolumeMove], now: float) -> Decision:
    """Let a move go that has nothing left to do, and delete it once its TTL has passed."""
    move = entry.message
    if moves.FINALIZER in move.metadata.finalizers:
        return updates.remove_finalizer(entry, moves.FINALIZER)
    return updates.delete_after_ttl(entry, now)


class _MoveReconcile:
    """One reconcile of a move. It changes a copy of the status, and collects the other writes."""

    def __init__(
        self, view: ClusterView, entry: CacheEntry, report: StepReport, now: float
    ) -> None:
        self._view, self._entry, self._report, self._now = view, entry, report, now
        self._move = VolumeMove()
        self._move.CopyFrom(entry.message)
        self._status = self._move.status
        self._evictions: list[WriteAction] = []
        self._requeue_times: list[float] = []

    def decide(self, others: list[CacheEntry]) -> Decision:
        """Return the writes. `others` are the other active moves of the namespace."""
        status, before = self._status, self._entry.message.status
        status.observedGeneration = self._move.metadata.generation
        if moves.is_finished(self._move):
            self._clean_up()
        elif moves.is_cancelled(self._move):
            self._end(MovePhase.CANCELLED, "the move was cancelled")
        else:
            try:
                self._advance(others)
            except UnmovableError as error:
                self._end(MovePhase.FAILED, str(error))
        codec.normalize(status)
        requeue_at = min(self._requeue_times, default=None)
        if status == before:
            return Decision(self._evictions, requeue_at)
        event = None
        if status.phase != before.phase:
            is_warning = status.phase == MovePhase.FAILED
            event = updates.volume_event(
                self._entry, status.phase, status.message, warning=is_warning
            )
        message = VolumeMove(status=status)
        write = Intent.update_of(self._entry, message, "status")
        actions = [WriteAction(write, success_event=event), *self._volume_writes()]
        return Decision(actions, requeue_at, atomic=len(actions) > 1)

    def _volume_writes(self) -> Iterable[WriteAction]:
        """Yield the changes of the volumes that belong to a change of the phase."""
        status, name = self._status, self._move.metadata.name
        holds = status.phase in moves.HOLDING
        if holds == (self._entry.message.status.phase in moves.HOLDING):
            return
        if status.phase == MovePhase.SUCCEEDED and self._move.spec.targetStorageClassName:
            for moved in status.volumes:
                yield from map(WriteAction, conversions.switch(self._view, self._move, moved))
            return

        def change(volume: core.PersistentVolume) -> None:
            if holds:
                volume.metadata.annotations[claims.HELD_BY_MOVE] = name
            elif claims.holding_move(volume) == name:
                _release(volume)
            if status.phase == MovePhase.SUCCEEDED:
                volume.metadata.annotations.pop(size_limits.ANNOTATION, None)
                volume.spec.nodeAffinity.Clear()
                term = volume.spec.nodeAffinity.required.nodeSelectorTerms.add()
                term.matchFields.add(key="metadata.name", operator="In", values=[status.targetNode])

        for moved in status.volumes:
            if (entry := self._view.get(claims.VOLUMES, "", moved.volumeName)) is not None:
                yield from updates.update_object(entry, change).actions

    def _advance(self, others: list[CacheEntry]) -> None:
        """Advance an unfinished move. Raises UnmovableError."""
        status, report = self._status, self._report
        if report.is_done and report.problem:
            raise UnmovableError(report.problem)
        status.totalBytes = report.total_bytes or status.totalBytes
        status.sentBytes = max(status.sentBytes, report.sent_bytes)
        group = move_rules.find_group(self._view, self._move)
        self._check_time_limit()
        if status.phase not in moves.HOLDING:
            move_rules.check_pods(self._view, self._move, group)
        if not status.volumes:
            self._begin(group, others)
            return
        self._check_unchanged(group)
        if self._move.spec.targetStorageClassName:
            self._check_conversion(group)
        if status.phase == MovePhase.PENDING:
            self._advance_pending()
        elif status.phase == MovePhase.COPYING:
            self._advance_copying(group)
        elif status.step != MoveStep.INSTALL and (
            obstacle := move_rules.copy_obstacle(self._view, self._move.metadata.namespace, group)
        ):
            self._resume_copying(obstacle)
        elif status.phase == MovePhase.STOPPING:
            self._advance_stopping(group)
        else:
            self._advance_switching(group)

    def _advance_pending(self) -> None:
        if self._report.is_done:
            self._status.targetNode = self._report.node
            self._copy()
        else:
            is_replicated = moves.enters_pool(self._move)
            self._set_step_progress("creating the volumes" if is_replicated else "choosing a node")

    def _check_conversion(self, group: MoveGroup) -> None:
        """Record the new volumes. Raise UnmovableError if they or their class are unusable."""
        if problem := move_rules.class_problem(self._view, self._move, group):
            raise UnmovableError(problem)
        if self._status.phase != MovePhase.PENDING or self._report.is_done:
            for moved in self._status.volumes:
                moved.targetVolumeName = conversions.new_volume_name(self._view, self._move, moved)

    def _check_time_limit(self) -> None:
        spec, status = self._move.spec, self._status
        if status.phase in moves.HOLDING:
            limit_s, since = spec.downtimeLimitSeconds, status.stopTime.seconds + 1
            limit = f"the downtime limit of {limit_s} s"
        else:
            limit_s = spec.activeDeadlineSeconds
            since = self._move.metadata.creationTimestamp.seconds
            limit = f"the deadline of {limit_s} s"
        if self._has_passed(since + limit_s):
            raise UnmovableError(f"{limit} passed while it was {status.message or 'pending'}")

    def _has_passed(self, time: float) -> bool:
        """Return whether the time has come. If not, the move is reconciled again then."""
        if self._now < time:
            self._requeue_times.append(time)
        return self._now >= time

    def _begin(self, group: MoveGroup, others: list[CacheEntry]) -> None:
        """Fix the set of volumes, once no other move needs any of them."""
        status = self._status
        for other in others:
            taken = {volume.claimName for volume in other.message.status.volumes}
            if not taken and other.created < self._entry.created:
                taken = {other.message.spec.claimName}
            if not moves.is_finished(other.message) and not taken.isdisjoint(group.volumes):
                self._set_progress(f'waiting for the move "{other.key.name}"', is_waiting=True)
                return
        if problem := move_rules.start_problem(self._view, self._move, group):
            raise UnmovableError(problem)
        status.sourceNode = group.node
        for claim, volume in sorted(group.volumes.items()):
            status.volumes.add(claimName=claim, volumeName=volume.key.name)
        self._start(MoveStep.PLACE)
        self._advance_pending()

    def _check_unchanged(self, group: MoveGroup) -> None:
        """Raise UnmovableError if the volumes or the nodes are no longer those of the move."""
        status = self._status
        recorded = {volume.claimName: volume.volumeName for volume in status.volumes}
        holder = self._move.metadata.name if status.phase in moves.HOLDING else ""
        for claim, volume in group.volumes.items():
            if claim not in recorded:
                raise UnmovableError(f'a new pod also uses claim "{claim}": start the move again')
            is_same = volume.key.name == recorded[claim] and group.node == status.sourceNode
            if not is_same or claims.holding_move(volume.message) != holder:
                raise UnmovableError(f'the volume of claim "{claim}" was changed during the move')
        for name in filter(None, (status.sourceNode, status.targetNode)):
            node = self._view.get("nodes", "", name)
            if node is None:
                raise UnmovableError(f'node "{name}" was deleted')
            ready = conditions.condition(node.message.status.conditions, "Ready")
            if holder and not readiness.node_ready(node.message):
                since = ready.lastTransitionTime.seconds if ready else 0
                if self._has_passed(since + NOT_READY_S_MAX):
                    raise UnmovableError(f'node "{name}" is not ready')

    def _copy(self) -> None:
        self._status.phase = MovePhase.COPYING
        self._start(MoveStep.COPY)
        self._set_progress(self._copy_message())

    def _copy_message(self) -> str:
        status, target = self._status, moves.place_text(self._status.targetNode)
        if status.passes:
            return f"copying the changes to {target} (pass {status.passes + 1})"
        sent, total = map(size_text, (status.sentBytes, status.totalBytes))
        amounts = f" ({sent} of {total})" if status.totalBytes else ""
        return f"copying to {target}{amounts}"

    def _advance_copying(self, group: MoveGroup) -> None:
        status, report = self._status, self._report
        if status.step:
            if not report.is_done:
                self._set_step_progress(self._copy_message())
                return
            status.step = ""
            status.passes += 1
            status.lastPassTime.seconds = int(self._now)
            if report.duration_s > SHORT_PASS_S and status.passes < PASSES_MAX:
                self._copy()
                return
        if self._has_passed(status.lastPassTime.seconds + PASS_AGE_S_MAX):
            self._copy()
        elif obstacle := self._stop_obstacle(group):
            self._set_progress(obstacle, is_waiting=True)
        else:
            status.phase = MovePhase.STOPPING
            status.stopTime.seconds = int(self._now)
            self._set_progress("stopping the pods")

    def _stop_obstacle(self, group: MoveGroup) -> str:
        """Return why the pods cannot all be evicted now, or ""."""
        namespace = self._move.metadata.namespace
        for find_obstacle in (move_rules.copy_obstacle, move_rules.user_obstacle):
            if obstacle := find_obstacle(self._view, namespace, group):
                return obstacle
        for name in filter(None, (self._status.sourceNode, self._status.targetNode)):
            if problem := move_rules.agent_problem(self._view, name):
                return f"waiting: {problem}"
        protected = list(filter(eviction.is_protected, group.pods))
        for entry in self._view.list(eviction.RESOURCE, namespace):
            budget = entry.message
            for pod in protected:
                try:
                    if eviction.covers(budget, pod.metadata.labels):
                        budget = eviction.consume_disruption(budget, pod, self._now) or budget
                except ApiError as error:
                    return f"waiting to evict pod {pod.metadata.name}: {error.causes[0].message}"
        return ""

    def _resume_copying(self, obstacle: str) -> None:
        """Release the volumes until the obstacle is gone."""
        self._status.phase, self._status.step = MovePhase.COPYING, ""
        self._status.ClearField("stopTime")
        self._set_progress(obstacle, is_waiting=True)

    def _advance_stopping(self, group: MoveGroup) -> None:
        status = self._status
        scheduled = [pod for pod in group.pods if pod.spec.nodeName]
        if not scheduled:
            status.phase = MovePhase.SWITCHING
            self._start(MoveStep.FINAL_COPY)
            self._set_progress("copying the last changes")
            return
        move_rules.check_pods(self._view, self._move, group)
        running = list(filter(readiness.pod_active, scheduled))
        if running and (obstacle := self._stop_obstacle(group)):
            # Another disruption was faster. A hold would keep a pod that ends from being replaced.
            self._resume_copying(obstacle)
            return
        for pod in running:
            meta = pod.metadata
            key = ("pods", meta.namespace, meta.name)
            intent = Intent(
                IntentVerb.DELETE, *key, uid=meta.uid, disruption=conditions.BY_EVICTION
            )
            self._evictions.append(WriteAction(intent))
        if not running:
            self._set_progress(f"waiting for pod {scheduled[0].metadata.name} to stop")

    def _advance_switching(self, group: MoveGroup) -> None:
        status = self._status
        if pod := next((pod for pod in group.pods if pod.spec.nodeName), None):
            if status.step == MoveStep.INSTALL:
                raise UnmovableError(
                    f'pod "{pod.metadata.name}" was assigned to a node during the switch'
                )
            status.phase, status.step = MovePhase.STOPPING, ""
            self._set_progress("stopping the pods")
        elif not self._report.is_done:
            is_copy = status.step == MoveStep.FINAL_COPY
            self._set_step_progress("copying the last changes" if is_copy else "switching")
        elif status.step == MoveStep.FINAL_COPY:
            self._start(MoveStep.INSTALL)
            self._set_progress("switching")
        else:
            names = ", ".join(volume.claimName for volume in status.volumes)
            source, target = map(moves.place_text, (status.sourceNode, status.targetNode))
            self._end(MovePhase.SUCCEEDED, f"moved {names} from {source} to {target}")

    def _start(self, step: MoveStep) -> None:
        self._status.step = step
        self._status.stepNumber += 1

    def _set_step_progress(self, message: str) -> None:
        problem = self._report.problem
        self._set_progress(
            f"{message}: {problem}" if problem else message, is_waiting=bool(problem)
        )

    def _set_progress(self, message: str, *, is_waiting: bool = False) -> None:
        self._status.message = message[:MESSAGE_CHARACTERS_MAX]
        reason = moves.WAITING if is_waiting else self._status.phase
        self._set_condition(moves.RECONCILING, "True", reason, message)

    def _set_condition(self, kind: str, state: str, reason: str, message: str = "") -> None:
        message = message[:MESSAGE_CHARACTERS_MAX]
        conditions.set_condition(self._status.conditions, kind, state, self._now, reason, message)

    def _end(self, phase: MovePhase, message: str) -> None:
        status = self._status
        status.phase, status.message, status.step = phase, message[:MESSAGE_CHARACTERS_MAX], ""
        status.completionTime.seconds = int(self._now)
        self._set_condition(moves.RECONCILING, "False", phase)
        result = moves.COMPLETE if phase is MovePhase.SUCCEEDED else moves.FAILED
        self._set_condition(result, "True", phase, message)
        if status.targetNode or moves.enters_pool(self._move):
            self._start(MoveStep.CLEAN_TARGET)
            self._set_condition(moves.CLEANED_UP, "False", "Removing")
        else:
            self._set_condition(moves.CLEANED_UP, "True", "NothingCopied")

    def _clean_up(self) -> None:
        """Record the cleanup of a finished move. It waits for a node until the Node is deleted."""
        status, report = self._status, self._report
        is_target = status.step == MoveStep.CLEAN_TARGET
        node = status.targetNode if is_target else status.sourceNode
        if report.is_done and is_target and status.phase == MovePhase.SUCCEEDED:
            self._start(MoveStep.CLEAN_SOURCE)
            self._set_condition(moves.CLEANED_UP, "False", "Removing")
        elif report.is_done:
            status.step = ""
            self._set_condition(moves.CLEANED_UP, "True", "Removed")
        elif node and self._view.get("nodes", "", node) is None:
            # If the target is lost this early, the old data may be the only copy.
            status.step = ""
            text = f'node "{node}" was deleted, so no data was removed from '
            text += "it" if self._move.spec.targetStorageClassName else "either node"
            self._set_condition(moves.CLEANED_UP, "False", "NodeDeleted", text)
        elif report.problem:
            place = f"on node {node}" if node else "in the storage pool"
            text = f"waiting to clean up {place}: {report.problem}"
            self._set_condition(moves.CLEANED_UP, "False", moves.WAITING, text)
