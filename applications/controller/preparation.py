"""Takes the release at the head of an application's queue up to its first change.

    Queued -> Resolving -> Releasing, Refused or Unchanged

Nothing of the application changes meanwhile, so a new leader simply starts again. So does this one
if the release before it ends or fails, because the plan builds on that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import chain
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationValues
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.applications.controller import (
    application_status,
    authorship,
    release_writes,
    surroundings,
)
from holdfast.applications.controller.release_writes import with_phase
from holdfast.applications.controller.resolution import Resolver
from holdfast.applications.model import descriptions, kinds, records, request_errors
from holdfast.applications.model.records import ReleasePhase, StepPurpose
from holdfast.applications.planner import planner, steps, transitions
from holdfast.control.controllers.reconcile import Decision, WriteAction
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationReleaseSpec,
        ApplicationReleaseStatus,
        ApplicationSpec,
    )
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.planner.compile_cache import CompileCache
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

WARNINGS_MAX = 100
VARIABLES_MAX = 200
"""The most names in each of a status's lists of variables."""


@dataclass(slots=True)
class _Draft:
    """A release's plan, while its images are pulled and its objects are checked."""

    basis: records.ReleaseBasis
    described: transitions.NextDescription
    plan: planner.ReleasePlan
    resolver: Resolver
    stored: records.StoredRecord | None = None
    """The record, once the plan is final."""
    access: Sequence[authorship.Access] = ()
    """What the final plan needs its author to be allowed."""


@dataclass(slots=True)
class PreparationMemory:
    """What the leader has worked out about a release that has no number yet."""

    predecessor: object = None
    """The state of the newest numbered release, on which the draft builds."""
    draft: _Draft | None = None
    rejection: str = ""
    """Why its last commit was rejected."""


class Preparation:
    """One reconcile of a release that has no number yet."""

    def __init__(
        self,
        view: ClusterView,
        entry: CacheEntry[ApplicationRelease],
        history: Sequence[ApplicationRelease],
        memory: PreparationMemory,
        cache: CompileCache,
        now: float,
    ) -> None:
        self._view, self._entry, self._history = view, entry, history
        self._memory, self._cache, self._now = memory, cache, now
        self._release, self._namespace = entry.message, entry.key.namespace
        self._author = authorship.identity_of(self._release.spec.author)

    def run(self) -> Decision:
        """Return the next step."""
        memory, status = self._memory, self._release.status
        if status.phase != ReleasePhase.RESOLVING:
            return self._progress(ReleasePhase.RESOLVING, "")
        if memory.rejection:
            return self._progress(ReleasePhase.REFUSED, memory.rejection)
        predecessor = [
            (each.metadata.uid, each.status.phase, [*each.status.keptServices])
            for each in self._history[-1:]
        ]
        if predecessor != memory.predecessor:
            memory.predecessor, memory.draft = predecessor, None
        return self._refusing(self._advance)

    def _advance(self) -> Decision:
        if (draft := self._memory.draft) is None:
            return self._describe()
        return self._resolve(draft) if draft.stored is None else self._begin(draft, draft.stored)

    def _refusing(self, decide: Callable[[], Decision]) -> Decision:
        try:
            with release_writes.as_api_error():
                return decide()
        except ApiError as error:
            return self._progress(ReleasePhase.REFUSED, error.message)

    def _deferred(self, decide: Callable[[], Decision]) -> Decision:
        return Decision(deferred=lambda: self._refusing(decide))

    def _describe(self) -> Decision:
        request = self._release.spec
        named = [*request.valueSecrets, *filter(None, [request.description.valuesFrom])]
        self._authorize([("get", "secrets", name) for name in named])
        wanted = [*named, *records.basis_secrets(request, self._history)]
        secrets = surroundings.secrets_of(self._view, self._namespace, wanted)
        known = surroundings.known_identity(self._view, self._release, self._history)
        identity = surroundings.identity_of(request, known)
        observe = surroundings.observer(self._view, self._release)

        def describe() -> Decision:
            basis, observed = records.load_basis(request, self._history, secrets), observe(identity)
            values = _values_of(self._release, basis, secrets)
            if not request.options.adopts:  # A copy's objects have the digests of its original.
                values.salt = _salt_of(request, secrets)
            described = transitions.next_description(request, values, basis, observed)
            return self._plan(basis, described, observed, None)

        return self._deferred(describe)

    def _plan(
        self,
        basis: records.ReleaseBasis,
        described: transitions.NextDescription,
        observed: ObservedApplication,
        earlier: Resolver | None,
    ) -> Decision:
        plan = planner.plan(self._release, described, basis, observed, self._cache)
        if plan.is_unchanged and not described.unresolved:
            return self._progress(ReleasePhase.UNCHANGED, "", plan)
        resolver = Resolver(self._release, plan, described.unresolved, earlier)
        self._memory.draft = _Draft(basis, described, plan, resolver)
        return Decision(requeue_at=self._now)

    def _resolve(self, draft: _Draft) -> Decision:
        found = draft.resolver.advance(self._view, self._now)
        if found.errors:
            raise request_errors.error_of(found.errors)
        if (images := found.images) is None:
            status = copy_of(self._release.status)
            release_writes.set_message(status, found.waiting)
            actions = release_writes.progress(self._entry, status, self._now).actions
            return Decision(actions, found.requeue_at, calls=found.calls)
        observe = surroundings.observer(self._view, self._release)

        def conclude() -> Decision:
            description = descriptions.with_images(draft.described.description, images)
            if description != draft.described.description:
                described = draft.described._replace(description=description, unresolved=())
                return self._plan(draft.basis, described, observe(description.spec), draft.resolver)
            if draft.plan.is_unchanged:
                return self._progress(ReleasePhase.UNCHANGED, "", draft.plan)
            draft.plan = draft.plan._replace(warnings=[*draft.plan.warnings, *found.warnings])
            everything = (change for step in draft.plan.record.steps for change in step.changes)
            draft.access = [*chain.from_iterable(map(release_writes.access_of, everything))]
            draft.stored = records.store(draft.plan.record, self._release)
            return Decision(requeue_at=self._now)

        return self._deferred(conclude)

    def _begin(self, draft: _Draft, stored: records.StoredRecord) -> Decision:
        self._authorize([*draft.access, (IntentVerb.CREATE, "secrets", "")])
        plan, record, draft.access = draft.plan, draft.plan.record, ()
        creation = self._application(record.description.spec) or release_writes.missing_secret(
            self._view, stored.secrets
        )
        if creation is not None:
            self._authorize([(creation.verb, creation.resource, "")])
            action = WriteAction(
                creation._replace(caller=self._author), on_failure=self._on_rejected
            )
            return Decision([action], self._now)
        status = with_phase(self._release.status, ReleasePhase.RELEASING, self._now, "")
        status.number, status.recordDigest = plan.number, stored.digest
        status.recordSecrets.extend(each.metadata.name for each in stored.secrets)
        status.spec.CopyFrom(record.description.spec)
        status.overrides.CopyFrom(record.description.overrides)
        status.steps.extend(map(steps.to_message, record.steps))
        _add_remarks(status, plan)
        if plan.fallback:
            status.fallback = plan.fallback
        write = release_writes.status_write(self._entry, status, self._on_rejected)
        return Decision([write], self._now)

    def _application(self, spec: ApplicationSpec) -> Intent | None:
        """Return the creation of the Application, unless it exists."""
        key = kinds.APPLICATIONS, self._namespace, self._release.spec.application
        if self._view.get(*key) is not None:
            return None
        application = Application(spec=application_status.without_resolutions(spec))
        application.metadata.namespace, application.metadata.name = key[1:]
        # With a status, its spec counts as released.
        application.status.lastPhase = ReleasePhase.RESOLVING
        return Intent(IntentVerb.CREATE, *key, application)

    def _authorize(self, needed: Sequence[authorship.Access]) -> None:
        authorship.authorize(self._view, self._author, self._namespace, needed)

    def _on_rejected(self, message: str) -> None:
        self._memory.rejection = message

    def _progress(
        self, phase: ReleasePhase, message: str, plan: planner.ReleasePlan | None = None
    ) -> Decision:
        status = with_phase(self._release.status, phase, self._now, message)
        if plan is not None:
            _add_remarks(status, plan)
            lasting = records.PlannedStep(StepPurpose.ROLLOUT, "nothing has changed", plan.changes)
            status.steps.append(steps.to_message(lasting))
        return release_writes.progress(self._entry, status, self._now)


def _add_remarks(status: ApplicationReleaseStatus, plan: planner.ReleasePlan) -> None:
    status.warnings.extend(phrases.list_first(plan.warnings, WARNINGS_MAX))
    status.services.extend(plan.services)
    status.keptVariables.extend(plan.kept[:VARIABLES_MAX])
    status.reusedVariables.extend(plan.reused[:VARIABLES_MAX])
    status.stagedVariables.extend(plan.staged[:VARIABLES_MAX])
    status.rotatedVariables.extend(plan.rotated[:VARIABLES_MAX])


def _salt_of(request: ApplicationReleaseSpec, secrets: records.SecretsByName) -> bytes:
    """Return the salt for the digests of a request's values.

    The uid of a Secret is random, and only those who may read its values know it.
    """
    sources = (*request.valueSecrets, request.description.valuesFrom)
    return next((secrets[name].metadata.uid.encode() for name in sources if name in secrets), b"")


def _values_of(
    release: ApplicationRelease, basis: records.ReleaseBasis, secrets: records.SecretsByName
) -> ApplicationValues:
    """Return the values of a request. What `valuesFrom` lacks comes from the previous release."""
    request = release.spec
    values, source = records.read_values(request, secrets), request.description.valuesFrom
    if not request.HasField("description") or (request.valueSecrets and not source):
        return values
    if source and source not in secrets:
        raise ApiError(Reason.NOT_FOUND, f'spec.valuesFrom: there is no Secret "{source}"')
    if basis.previous is not None and not request.valueSecrets:
        values = basis.previous.description.values
    data = dict(secrets[source].data) if source else {}
    return descriptions.values_from(request.description, data, values)
