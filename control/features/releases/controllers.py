"""The controller that carries out each application's oldest unfinished release.

    Releasing (each step) -> Succeeded, or Superseded in the last step
    Releasing -> RollingBack -> Failed

Every write is committed together with the release's new state, and as the release's author, who
must still be allowed to make it (I15). A rollback needs no permission, and never touches a claim.
In both directions, a workload gets a volume only after its previous writer has stopped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api import identity, multimaps, phrases
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.releases import handovers, objects, records
from holdfast.api.features.releases.merge import Tree
from holdfast.api.features.releases.records import (
    ObjectChange,
    ObjectName,
    ReleasePhase,
    ReleasePlan,
    ReleaseState,
    StepPurpose,
    StoredRelease,
)
from holdfast.api.objects import events
from holdfast.api.objects.release_marks import RELEASE, UNFINISHED
from holdfast.control.access.authorization import decide
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration, ControllerRegistry
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.backups import team_rules
from holdfast.control.features.releases import backup_step, previous_writers, workloads
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, Secret
    from holdfast.control.cache import CacheEntry, CacheUpdate

WRITES_MAX = 99
"""The most changes in one commit, which also has the release's state."""
POLL_S = 1.0
"""How often an unfinished release examines its pods, whose updates it does not follow."""
ROLLBACK_S = 120.0
"""How long a rollback retries a rejected write, and how long it waits for the earlier pods."""
MESSAGE_BYTES_MAX = 2000
SOURCE = events.EventSource(records.CONTROLLER)
IDENTITY = identity.for_controller(records.CONTROLLER)
_DEPLOYMENTS = "deployments.apps"


@dataclass(slots=True)
class _Memory:
    """What the controller remembers about the release that it is carrying out."""

    uid: str
    plan: ReleasePlan
    rejection: str = ""
    """Why its last commit was rejected."""
    is_careful: bool = False
    """Whether the rollback writes one object at a time, in order to find one that is rejected."""
    start_errors: dict[ObjectName, Mapping[str, float]] = field(default_factory=dict)


class ReleaseController:
    """Reconciles applications. A key has an application's namespace and name."""

    name = records.CONTROLLER
    interval_s = 0.05

    def __init__(self) -> None:
        self._secrets: dict[ReconcileKey, set[str]] = {}
        self._unfinished: dict[str, set[ReconcileKey]] = {}  # by namespace
        self._memories: dict[ReconcileKey, _Memory] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            "secrets": self._secret_changed,
            _DEPLOYMENTS: self._workload_changed,
            "jobs.batch": self._workload_changed,
        }

    def _secret_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if (application := entry.labels.get(records.APPLICATION)) is None:
            return ()
        key = ReconcileKey(entry.key.namespace, application)
        if update.new is None:
            multimaps.discard(self._secrets, key, entry.key.name)
        else:
            self._secrets.setdefault(key, set()).add(entry.key.name)
        if UNFINISHED in entry.labels:
            self._unfinished.setdefault(key.namespace, set()).add(key)
        return (key,)

    def _workload_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return sorted(self._unfinished.get(update.entry.key.namespace, ()))

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Advance the oldest unfinished release, or else delete what is no longer needed."""
        entries = (view.get("secrets", key.namespace, name) for name in self._secrets.get(key, ()))
        history = records.history([entry.message for entry in entries if entry is not None])
        release = next((each for each in history if not each.state.is_finished), None)
        if release is None or not accepts_new_objects(view, key.namespace):
            self._memories.pop(key, None)
            multimaps.discard(self._unfinished, key.namespace, key)
            return _clean_up(view, history) if release is None else NOTHING
        uid = release.secret.metadata.uid
        if key not in self._memories or self._memories[key].uid != uid:
            try:
                self._memories[key] = _Memory(uid, _checked_plan(release, history))
            except ApiError as error:
                state = ReleaseState(ReleasePhase.FAILED, since=now, message=error.message)
                return Decision([_state_write(view, release, state)])
        is_followed = release is not history[-1]
        return _Reconcile(view, release, self._memories[key], now).run(is_followed=is_followed)


def _checked_plan(release: StoredRelease, history: Sequence[StoredRelease]) -> ReleasePlan:
    """Return a release's plan. Raises ApiError if it cannot be carried out."""
    plan, state = release.plan(), release.state
    if release.author is None or not 0 <= state.step < len(plan.steps):
        raise ApiError(Reason.INVALID, "it was stored by a control node that knows no releases")
    for earlier in history:
        has_failed = earlier.state.phase is ReleasePhase.FAILED
        if has_failed and earlier.info.number == release.info.supersedes:
            message = f"it builds on release {earlier.info.number}, which has failed meanwhile"
            raise ApiError(Reason.CONFLICT, message)
    return plan


class _Reconcile:
    """One reconcile of an unfinished release."""

    def __init__(
        self, view: ClusterView, release: StoredRelease, memory: _Memory, now: float
    ) -> None:
        self._view, self._release, self._memory, self._now = view, release, memory, now
        self._state, self._plan = release.state, memory.plan
        self._namespace = release.secret.metadata.namespace

    def run(self, *, is_followed: bool) -> Decision:
        """Return the next step. `is_followed` says whether a later release waits."""
        rejection, self._memory.rejection = self._memory.rejection, ""
        if self._state.phase is ReleasePhase.ROLLING_BACK:
            if self._state.is_written:
                return self._await_rollback(rejection, is_followed=is_followed)
            return self._roll_back(rejection)
        if rejection:
            return self._fail(rejection)
        is_backup = self._plan.steps[self._state.step].purpose is StepPurpose.BACKUP
        if self._state.is_written and not is_backup:
            return self._await_step(is_followed=is_followed)
        try:
            if is_backup:
                return self._await_backup() if self._state.is_written else self._begin_backup()
            return self._write_step()
        except ApiError as error:
            return self._fail(error.message)

    def _begin_backup(self) -> Decision:
        if (backup := backup_step.backup_for(self._view, self._release, self._now)) is None:
            return Decision(requeue_at=self._now + POLL_S)
        if expired := team_rules.displaced_by(self._view, backup)[:WRITES_MAX]:
            return self._commit(
                (Intent.deletion_of(e)._replace(caller=IDENTITY) for e in expired), None
            )
        name = backup.metadata.name
        state = self._state._replace(is_written=True, since=self._now, backup=name)
        return self._commit([Intent(IntentVerb.CREATE, backups.BACKUPS, "", name, backup)], state)

    def _await_backup(self) -> Decision:
        if backup_step.is_complete(self._view, self._release):
            return self._next_step()
        return Decision(requeue_at=self._now + POLL_S)

    def _next_step(self) -> Decision:
        step, backup = self._state.step + 1, self._state.backup
        return self._commit((), ReleaseState(step=step, since=self._now, backup=backup))

    def _write_step(self) -> Decision:
        state, step = self._state, self._plan.steps[self._state.step]
        batch, writer = self._next_batch(step.changes)
        if writer is not None:
            if self._is_overdue(writer):
                return self._fail(f"pod/{writer.metadata.name} has not stopped using its volume")
            return self._await_stop(writer)
        # A Job cannot be changed, and its deletion cannot share a commit with its creation.
        replaced = (self._live(each.key) for each in batch if each.kind == "Job" and each.after)
        if deletions := [Intent.deletion_of(entry) for entry in replaced if entry is not None]:
            return self._commit(self._authorized(deletions), None)
        intents = [self._intent(each.key, each.before, each.after) for each in batch]
        for intent in filter(None, intents):
            if step.purpose is StepPurpose.COMMAND and intent.verb is IntentVerb.CREATE:
                owner = self._release.secret.metadata
                intent.message.metadata.ownerReferences.add(
                    apiVersion="v1", kind="Secret", name=owner.name, uid=owner.uid, controller=True
                )
        written = state.written + len(batch)
        state = state._replace(
            written=written, is_written=written == len(step.changes), since=self._now, stopping=""
        )
        return self._commit(self._authorized(filter(None, intents)), state)

    def _next_batch(self, changes: Sequence[ObjectChange]) -> tuple[list[ObjectChange], Pod | None]:
        """Return the changes to write next, and a pod that must have stopped before."""
        leading, written = handovers.leading(changes), self._state.written
        first = [change for change in changes if change.key in leading]
        if written < len(first):
            return first[written : written + WRITES_MAX], None
        rest = [change for change in changes if change.key not in leading]
        batch = rest[written - len(first) :][:WRITES_MAX]
        return batch, previous_writers.find(self._view, self._namespace, batch)

    def _is_overdue(self, writer: Pod) -> bool:
        return self._now >= self._state.since + previous_writers.patience_s(writer)

    def _await_stop(self, writer: Pod) -> Decision:
        if self._state.stopping == writer.metadata.name:
            return Decision(requeue_at=self._now + POLL_S)
        return self._commit((), self._state._replace(stopping=writer.metadata.name))

    def _await_step(self, *, is_followed: bool) -> Decision:
        step = self._plan.steps[self._state.step]
        is_last = step.purpose is StepPurpose.ROLLOUT and step is self._plan.steps[-1]
        if is_last and is_followed:
            return self._commit((), self._finished(ReleasePhase.SUPERSEDED))
        is_ready = is_final = True
        for key in step.awaited:
            progress = self._examine(key)
            if progress.failure:
                subject = "the release command" if step.purpose is StepPurpose.COMMAND else ""
                subject = subject or f"{key[0].lower()}/{key[1]}"
                message = f"{subject} failed: {progress.failure}"
                return self._fail(message, "/".join(key), progress.pods)
            is_ready, is_final = is_ready and progress.is_ready, is_final and progress.is_final
        if is_last and is_final:
            return self._commit((), self._finished(ReleasePhase.SUCCEEDED))
        if not is_ready or self._state.is_live:
            return Decision(requeue_at=self._now + POLL_S)
        if is_last:
            return self._commit((), self._state._replace(is_live=True))
        return self._next_step()

    def _fail(self, message: str, culprit: str = "", pods: str = "") -> Decision:
        state = ReleaseState(
            ReleasePhase.ROLLING_BACK,
            self._state.step,
            since=self._now,
            message=phrases.truncate(message, MESSAGE_BYTES_MAX),
            culprit=culprit,
            pods=pods,
            backup=self._state.backup,
        )
        return self._commit((), state)

    def _reverted_changes(self) -> list[ObjectChange]:
        """Return what a rollback writes, which includes the changes of a superseded release."""
        is_first, lasting = self._plan.is_first, [*self._plan.lasting_changes()]
        # A first release keeps its new workloads, so those whose volumes they have stay away.
        replaced = handovers.removed_givers(lasting) if is_first else ()
        return [
            change
            for index, step in enumerate(self._plan.steps)
            if step.purpose is not StepPurpose.COMMAND
            for change in step.changes
            if change.kind not in (records.CLAIM, "Job") and change.key not in replaced
            if not (is_first and change.fallback is None)
            if index <= self._state.step or change.before != change.fallback
        ]

    def _roll_back(self, rejection: str) -> Decision:
        state = self._state._replace(stopping="")
        reverted = {change.key: change for change in self._reverted_changes()}
        reversals, writer = self._next_batch([*map(handovers.reversal_of, reverted.values())])
        if writer is not None and not self._is_overdue(writer):
            return self._await_stop(writer)
        batch, intents = [reverted[each.key] for each in reversals], []
        if self._memory.is_careful or rejection:
            batch = batch[:1]
        for index, change in enumerate(batch):
            if change.kind == "Deployment" and writer is not None:
                batch[index], advice = self._kept_stopped(change)
                message = phrases.truncate(state.message + advice, MESSAGE_BYTES_MAX)
                state = state._replace(message=message)
        if rejection and self._memory.is_careful and self._now >= state.since + ROLLBACK_S:
            message = f"{state.message}; a part could not be rolled back: {rejection}"
            state = state._replace(message=phrases.truncate(message, MESSAGE_BYTES_MAX))
        else:
            self._memory.is_careful |= bool(rejection)
            intents = [intent for change in batch if (intent := self._reversal(change))]
        written = state.written + len(batch)
        return self._commit(
            intents, state._replace(written=written, is_written=written >= len(reverted))
        )

    def _kept_stopped(self, change: ObjectChange) -> tuple[ObjectChange, str]:
        """Return a change whose rollback starts no second writer, and what to tell the user."""
        writer = previous_writers.find(self._view, self._namespace, [handovers.reversal_of(change)])
        if writer is None or change.fallback is None:
            return change, ""
        spec = change.fallback["spec"]
        advice = (
            f"; {change.name} stays stopped. When pod/{writer.metadata.name} is gone, run `holdfast"
            f" scale deployment/{change.name} --replicas={spec.get('replicas', 1)}"
            f" -n {self._namespace}`"
        )
        return change._replace(fallback=change.fallback | {"spec": spec | {"replicas": 0}}), advice

    def _reversal(self, change: ObjectChange) -> Intent | None:
        if change.after is not None:
            entry, labels = self._live(change.key), change.after["metadata"].get("labels", {})
            if entry is None or (change.before is None and labels.items() - entry.labels.items()):
                return None  # It was never created, or it is someone else's by now.
        fallback = change.fallback
        if fallback is not None and change.kind in records.WORKLOADS:
            fallback = objects.annotated(fallback, {RELEASE: self._release.name})
        try:
            return self._intent(change.key, change.after, fallback)
        except ApiError:
            return None  # The plan is not one that a client has made from live objects.

    def _await_rollback(self, rejection: str, *, is_followed: bool) -> Decision:
        is_over = is_followed or self._now >= self._state.since + ROLLBACK_S
        restored = [
            change.key
            for change in self._reverted_changes()
            if change.kind == "Deployment" and change.fallback is not None
        ]
        if not is_over and not self._plan.is_first:
            states = map(self._examine, restored)
            if not all(each.is_ready or each.failure for each in states):
                return Decision(requeue_at=self._now + POLL_S)
        finish = _state_write(self._view, self._release, self._finished(ReleasePhase.FAILED))
        # If a policy rejects the mark, the release ends without it.
        marks = [] if rejection else self._report_failure()
        return Decision([*marks, finish], atomic=True)

    def _report_failure(self) -> list[WriteAction]:
        """Mark a Deployment, whose health then shows the failure although the client is gone."""
        kind, _, name = self._state.culprit.partition("/")
        candidates = [(kind, name), *self._plan.steps[-1].awaited]
        entries = (self._live(key) for key in candidates if key[0] == "Deployment")
        if self._plan.is_first or (entry := next(filter(None, entries), None)) is None:
            return []
        text = f"release {self._release.info.number} was rolled back: {self._state.message}"
        marked = entry.copy_message()
        marked.metadata.annotations[records.FAILURE] = f"{int(self._now)} {text}"
        event = event_about(SOURCE, entry, "ReleaseFailed", text, warning=True)
        return [WriteAction(Intent.update_of(entry, marked), event, on_failure=self._on_rejected)]

    def _finished(self, phase: ReleasePhase) -> ReleaseState:
        return self._state._replace(phase=phase, since=self._now)

    def _examine(self, key: ObjectName) -> workloads.WorkloadProgress:
        errors = self._memory.start_errors.get(key, {})
        progress = workloads.examine(
            self._view, self._live(key), errors, self._state.since, self._now
        )
        self._memory.start_errors[key] = progress.start_errors
        return progress

    def _live(self, key: ObjectName) -> CacheEntry | None:
        return self._view.get(records.resource_of(key[0]), self._namespace, key[1])

    def _intent(self, key: ObjectName, old: Tree | None, new: Tree | None) -> Intent | None:
        entry = self._live(key)
        write = objects.write_of(key, self._namespace, old, new, entry.message if entry else None)
        if write is None:
            return None
        if entry is None:
            return Intent(IntentVerb.CREATE, write.resource, self._namespace, key[1], write.message)
        return Intent.deletion_of(entry) if new is None else Intent.update_of(entry, write.message)

    def _authorized(self, intents: Iterable[Intent]) -> list[Intent]:
        """Return the intents. Raises ApiError if the author may not make one of them."""
        author, checked = self._release.author, list(intents)
        assert author is not None
        for intent in checked:
            name = "" if intent.verb is IntentVerb.CREATE else intent.name
            decision = decide(
                author,
                intent.verb,
                intent.resource,
                namespace=self._namespace,
                name=name,
                view=self._view,
            )
            if not decision.allowed:
                raise ApiError(Reason.FORBIDDEN, decision.reason)
        return checked

    def _on_rejected(self, message: str) -> None:
        self._memory.rejection = message

    def _commit(self, intents: Iterable[Intent], state: ReleaseState | None) -> Decision:
        actions = [WriteAction(intent, on_failure=self._on_rejected) for intent in intents]
        caller = self._release.author if actions else None
        if state is not None:
            actions.append(_state_write(self._view, self._release, state))
        return Decision(actions, self._now + POLL_S, atomic=True, caller=caller)


def _state_write(view: ClusterView, release: StoredRelease, state: ReleaseState) -> WriteAction:
    entry = view.get("secrets", release.secret.metadata.namespace, release.name)
    assert entry is not None, "the release came from this view"
    secret: Secret = entry.copy_message()
    records.set_state(secret, state)
    return WriteAction(Intent.update_of(entry, secret)._replace(caller=IDENTITY))


def _clean_up(view: ClusterView, history: Sequence[StoredRelease]) -> Decision:
    """Delete the oldest releases, and what their release commands needed.

    The newest good release stays, and so does the Job of the last release if that has failed.
    """
    good = [each for each in history if each.state.phase is ReleasePhase.SUCCEEDED][-1:]
    doomed: list[CacheEntry | None] = [
        view.get("secrets", each.secret.metadata.namespace, each.name)
        for each in history[: -records.KEPT_MAX]
        if each not in good
    ]
    for release in history:
        is_examined = release is history[-1] and release.state.phase is ReleasePhase.FAILED
        resources = ["secrets", "configmaps"]
        if not is_examined:
            resources.append("jobs.batch")
        for resource in resources:
            doomed += view.by_index(resource, "owner", release.secret.metadata.uid)
    deletions = [Intent.deletion_of(entry) for entry in doomed if entry and not entry.is_deleting]
    return Decision([WriteAction(intent) for intent in deletions[:WRITES_MAX]])


def register(controllers: ControllerRegistry) -> None:
    """Run the controller on the leader."""
    controllers.add(
        ControllerRegistration(create=lambda _: ReleaseController(), runs_in_plan=False)
    )
