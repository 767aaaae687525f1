"""The release controller, which is the only one that changes an application's objects.

It takes each application's releases in the order of their creation. `preparation` takes the first
one up to its plan, and `execution` carries that out. The next one is prepared meanwhile, as soon as
the running one is in its last step, and takes over from it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.features.backups import backups
from holdfast.api.objects.application_labels import application_in
from holdfast.applications.controller import application_status, release_writes, retention
from holdfast.applications.controller.application_status import ApplicationParts
from holdfast.applications.controller.authorship import CONTROLLER, REPEATS
from holdfast.applications.controller.evaluation import ReleaseEvaluator
from holdfast.applications.controller.execution import Execution, ExecutionMemory
from holdfast.applications.controller.preparation import Preparation, PreparationMemory
from holdfast.applications.controller.release_writes import POLL_S
from holdfast.applications.model import kinds, ownership, records
from holdfast.applications.model.records import ReleasePhase
from holdfast.applications.planner.compile_cache import CompileCache
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration, ControllerRegistry
from holdfast.control.registry.intents import Intent
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationRelease
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.request_metrics import FinishedRequests

MAINTENANCE_RETRY_S = 30.0
"""How long a rejected write that no release waits for rests, so that it delays no release."""
_DEPLOYMENTS, _INGRESSES = "deployments.apps", "ingresses.networking.k8s.io"

_Owner = tuple[str, tuple[str, str]]
"""A namespace, and the result of `application_in`."""


@dataclass(slots=True)
class _MaintenanceMemory:
    """The rejected writes of an Application itself, and of the clean-up."""

    retry_at: dict[str, float] = field(default_factory=dict)  # by task
    rejections: dict[str, str] = field(default_factory=dict)


class ReleaseController:
    """Reconciles applications. A key has the namespace and the name of an Application."""

    name = records.CONTROLLER
    interval_s = 0.05

    def __init__(self) -> None:
        self._evaluator = ReleaseEvaluator()
        self._compiled = CompileCache()
        self._preparations: dict[str, PreparationMemory] = {}  # by the release's uid
        self._executions: dict[str, ExecutionMemory] = {}
        self._maintenance: dict[ReconcileKey, _MaintenanceMemory] = {}
        self._maintained_at: dict[ReconcileKey, float] = {}  # only while a release is unfinished
        self._unfinished: dict[str, set[tuple[str, str]]] = {}  # application and uid by namespace
        self._secrets: dict[ReconcileKey, set[str]] = {}
        self._applications: dict[_Owner, str] = {}
        self._members: dict[_Owner, set[tuple[str, str]]] = {}  # resource and name
        self.event_handlers: Mapping[str, EventHandler] = {
            kinds.APPLICATIONS: self._application_changed,
            kinds.RELEASES: self._release_changed,
            "secrets": self._secret_changed,
            **dict.fromkeys((_DEPLOYMENTS, _INGRESSES), self._member_changed),
            **dict.fromkeys(("jobs.batch", "pods"), self._awaited_changed),
            backups.BACKUPS: self._backup_changed,
        }

    def _application_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        key = updates.key_of(entry)
        owner = key.namespace, ownership.owner_of(entry.message.spec)
        if update.new is None:
            self._applications.pop(owner, None)
        else:
            self._applications[owner] = key.name
        return (key,)

    def _release_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        release = update.entry.message
        key = ReconcileKey(release.metadata.namespace, release.spec.application)
        uid = release.metadata.uid
        if update.new is None or release.status.number or records.is_finished(release):
            self._preparations.pop(uid, None)
        if update.new is None or records.is_finished(release):
            self._executions.pop(uid, None)
            self._evaluator.forget(uid)
            self._maintained_at.pop(key, None)
            multimaps.discard(self._unfinished, key.namespace, (key.name, uid))
        else:
            self._unfinished.setdefault(key.namespace, set()).add((key.name, uid))
        return (key,)

    def _secret_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if (application := entry.labels.get(records.APPLICATION)) is None:
            return ()
        key = ReconcileKey(entry.key.namespace, application)
        if update.new and entry.message.type in (records.RECORD_TYPE, records.VALUES_TYPE):
            self._secrets.setdefault(key, set()).add(entry.key.name)
        else:
            multimaps.discard(self._secrets, key, entry.key.name)
        return (key,)

    def _member_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        keys, (resource, namespace, name) = [*self._awaited_changed(view, update)], update.entry.key
        for entry in (update.old, update.new):
            if entry is None or (owner := application_in(entry.labels)) is None:
                continue
            if entry is update.new:
                self._members.setdefault((namespace, owner), set()).add((resource, name))
            else:
                multimaps.discard(self._members, (namespace, owner), (resource, name))
            if application := self._applications.get((namespace, owner)):
                keys.append(ReconcileKey(namespace, application))
        return keys

    def _awaited_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return self._releasing(update.entry.key.namespace) if self._unfinished else ()

    def _backup_changed(self, _: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return self._releasing(update.entry.labels.get(backups.TEAM_LABEL, ""))

    def _releasing(self, namespace: str) -> list[ReconcileKey]:
        unfinished = self._unfinished.get(namespace, ())
        return sorted({ReconcileKey(namespace, application) for application, _ in unfinished})

    def observe_requests(
        self, view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Let the evaluator count the requests that the pods of unfinished releases answer."""
        return self._evaluator.observe_requests(view, finished)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Advance an application's releases, or else bring the Application up to date."""
        found = view.by_index(
            kinds.RELEASES, kinds.APPLICATION_INDEX, f"{key.namespace}/{key.name}"
        )
        releases = sorted(found, key=lambda entry: entry.created)
        application = view.get(kinds.APPLICATIONS, key.namespace, key.name)
        if application is not None and retention.is_being_removed(application.message):
            return self._finalize(view, application, releases)
        if not accepts_new_objects(view, key.namespace):
            self._maintenance.pop(key, None)
            return NOTHING
        decision = self._advance(view, releases, now)
        if decision.actions or decision.deferred or decision.calls:
            return decision
        if not all(records.is_finished(entry.message) for entry in releases):
            # Each pod of a release changes the Application's status.
            if now < (due_at := self._maintained_at.get(key, -POLL_S) + POLL_S):
                return Decision(requeue_at=_earliest(decision.requeue_at, due_at))
            self._maintained_at[key] = now
        maintenance = self._maintain(view, key, releases, now)
        return Decision(maintenance.actions, _earliest(decision.requeue_at, maintenance.requeue_at))

    def _advance(
        self, view: ClusterView, releases: Sequence[CacheEntry[ApplicationRelease]], now: float
    ) -> Decision:
        history = records.history(entry.message for entry in releases)
        unfinished = [entry for entry in releases if not records.is_finished(entry.message)]
        queue = sorted((e for e in unfinished if not e.message.status.number), key=_queue_position)
        running = [entry for entry in unfinished if entry.message.status.number]
        decision = NOTHING
        for entry in running:
            release = entry.message
            if release.status.number < history[-1].status.number:
                status = release_writes.with_phase(release.status, ReleasePhase.SUPERSEDED, now, "")
                if records.has_served(release):
                    status.served = True
                return release_writes.progress(entry, status, now)
        for entry in running:
            release = entry.message
            memory = self._executions.setdefault(release.metadata.uid, ExecutionMemory())
            execution = Execution(view, entry, memory, self._evaluator, now)
            decision = execution.run(history, is_followed=bool(queue))
            if decision.actions or decision.deferred or execution.holds_queue():
                return decision
        if not queue:
            return decision
        prepared = self._preparations.setdefault(queue[0].message.metadata.uid, PreparationMemory())
        following = Preparation(view, queue[0], history, prepared, self._compiled, now).run()
        return replace(following, requeue_at=_earliest(decision.requeue_at, following.requeue_at))

    def _maintain(
        self,
        view: ClusterView,
        key: ReconcileKey,
        entries: Sequence[CacheEntry[ApplicationRelease]],
        now: float,
    ) -> Decision:
        """Return the writes that no release waits for."""
        memory = self._maintenance.pop(key, None) or _MaintenanceMemory()
        memory.retry_at = {task: at for task, at in memory.retry_at.items() if at > now}
        doomed, expires_at = retention.expired(view, entries, self._secrets_of(view, key), now)
        tasks = {"deletion": [*map(Intent.deletion_of, doomed[: WRITES_MAX - 1])]}
        if (entry := view.get(kinds.APPLICATIONS, key.namespace, key.name)) is not None:
            releases = [each.message for each in entries]
            request = application_status.request_of(entry.message, releases)
            is_rejected = request is not None and "request" in memory.retry_at
            rejection = memory.rejections["request"] if is_rejected else ""
            parts = self._parts_of(view, entry.message, releases)
            # Each of these depends on the one before it, so only the first is written.
            writes = {
                "request": request,
                "spec": application_status.spec_update(entry, releases),
                "status": application_status.status_update(entry, parts, rejection, now),
            }
            due = ((task, [w]) for task, w in writes.items() if w and task not in memory.retry_at)
            tasks.update([*due][:1])

        def note_rejection(task: str, message: str) -> None:
            self._maintenance[key] = memory
            memory.retry_at[task], memory.rejections[task] = now + MAINTENANCE_RETRY_S, message

        if memory.retry_at:
            self._maintenance[key] = memory
        actions = [
            WriteAction(intent, on_failure=partial(note_rejection, task))
            for task, intents in tasks.items()
            if task not in memory.retry_at
            for intent in intents
        ]
        return Decision(actions, _earliest(expires_at, *memory.retry_at.values()))

    def _secrets_of(self, view: ClusterView, key: ReconcileKey) -> list[CacheEntry]:
        entries = (view.get("secrets", key.namespace, name) for name in self._secrets.get(key, ()))
        return sorted(filter(None, entries), key=lambda entry: entry.key)

    def _parts_of(
        self, view: ClusterView, application: Application, releases: Sequence[ApplicationRelease]
    ) -> ApplicationParts:
        namespace = application.metadata.namespace
        members = sorted(self._members.get((namespace, ownership.owner_of(application.spec)), ()))
        entries = [
            *filter(None, (view.get(resource, namespace, name) for resource, name in members))
        ]
        return ApplicationParts(
            releases,
            [entry.message for entry in entries if entry.key.resource == _DEPLOYMENTS],
            [entry.message for entry in entries if entry.key.resource == _INGRESSES],
        )

    def _finalize(
        self,
        view: ClusterView,
        application: CacheEntry[Application],
        releases: Sequence[CacheEntry[ApplicationRelease]],
    ) -> Decision:
        """Delete what goes with an Application. Admission has authorized whoever deleted it."""
        doomed = [
            *(entry for entry in releases if not entry.is_deleting),
            *self._secrets_of(view, updates.key_of(application)),
            *retention.removable(view, application.message),
        ]
        deletions = [Intent.deletion_of(entry) for entry in doomed if not entry.is_deleting]
        if not deletions:
            return updates.remove_finalizer(application, retention.FINALIZER)
        actions = [WriteAction(each._replace(caller=CONTROLLER)) for each in deletions[:WRITES_MAX]]
        return Decision(actions, requeue_at=0.0)


def _earliest(*times: float | None) -> float | None:
    return min((each for each in times if each is not None), default=None)


def _queue_position(entry: CacheEntry[ApplicationRelease]) -> tuple[bool, int]:
    """Return the key by which an application's waiting releases are sorted.

    A request that a rollback repeats is older than all that wait.
    """
    repeats = entry.message.metadata.annotations.get(REPEATS, "")
    return (False, int(repeats)) if repeats.isdecimal() else (True, entry.created)


def register(controllers: ControllerRegistry) -> None:
    """Run the controller on the leader."""
    controllers.add(
        ControllerRegistration(create=lambda _: ReleaseController(), runs_in_plan=False)
    )
