"""Takes the release at the head of an application's queue up to its first change.

    Queued -> Resolving -> Releasing, Refused or Unchanged

Nothing of the application changes meanwhile, so a new leader simply starts again. So does this one
if the release before it ends or fails, because the plan builds on that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api import phrases
from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationValues
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import (
    changes,
    descriptions,
    guards,
    kinds,
    objects,
    planner,
    records,
    steps,
    transitions,
)
from holdfast.api.features.applications.records import ReleasePhase, StepPurpose
from holdfast.control.controllers.reconcile import WRITES_MAX, Decision, WriteAction
from holdfast.control.features.applications import (
    application_status,
    authorship,
    checks,
    release_writes,
    surroundings,
)
from holdfast.control.features.applications.release_writes import POLL_S, with_phase
from holdfast.control.features.applications.resolution import ImageRequest, Resolver
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ApplicationSpec
    from holdfast.api.features.applications.descriptions import Description
    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

RESOLVING_S_MAX = 3600.0
"""How long a release may take before its first change."""
WARNINGS_MAX = 100


@dataclass(slots=True)
class _Planned:
    """A plan, and what must happen before its release begins."""

    plan: planner.ReleasePlan
    stored: records.StoredRecord
    access: Sequence[authorship.Access]
    changed: Sequence[ApiObject]
    """The objects that it creates or changes."""
    untried: list[Intent]
    """The writes that have had no dry run yet."""
    is_checked: bool = False


@dataclass(slots=True)
class PreparationMemory:
    """What the leader has worked out about a release that has no number yet."""

    resolver: Resolver = field(default_factory=Resolver)
    predecessor: object = None
    """The state of the newest numbered release, on which all of the following builds."""
    basis: records.ReleaseBasis = field(default_factory=records.ReleaseBasis)
    described: transitions.NextDescription | None = None
    planned: _Planned | None = None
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
        now: float,
    ) -> None:
        self._view, self._entry, self._history = view, entry, history
        self._memory, self._now = memory, now
        self._release, self._namespace = entry.message, entry.key.namespace
        self._author = authorship.identity_of(self._release.spec.author)

    def run(self) -> Decision:
        """Return the next step."""
        memory, status = self._memory, self._release.status
        if status.phase != ReleasePhase.RESOLVING:
            return self._progress(ReleasePhase.RESOLVING, "")
        if memory.rejection:
            return self._progress(ReleasePhase.REFUSED, memory.rejection)
        if self._now >= status.since.seconds + RESOLVING_S_MAX:
            cause = f"it has not begun within an hour: {status.message}".removesuffix(": ")
            return self._progress(ReleasePhase.REFUSED, cause)
        predecessor = [
            (each.metadata.uid, each.status.phase, [*each.status.keptServices])
            for each in self._history[-1:]
        ]
        if predecessor != memory.predecessor:
            memory.predecessor, memory.described, memory.planned = predecessor, None, None
        return self._refusing(self._advance)

    def _advance(self) -> Decision:
        if self._memory.described is None:
            return self._describe()
        if self._memory.planned is None:
            return self._resolve(self._memory.described)
        return self._begin(self._memory.planned)

    def _refusing(self, decide: Callable[[], Decision]) -> Decision:
        try:
            with release_writes.as_api_error():
                return decide()
        except ApiError as error:
            return self._progress(ReleasePhase.REFUSED, error.message)

    def _deferred(self, decide: Callable[[], Decision]) -> Decision:
        return Decision(deferred=lambda: self._refusing(decide))

    def _describe(self) -> Decision:
        request, memory = self._release.spec, self._memory
        named = [*request.valueSecrets, *filter(None, [request.description.valuesFrom])]
        self._authorize([("get", "secrets", name) for name in named])
        wanted = [*named, *records.basis_secrets(request, self._history)]
        secrets = surroundings.secrets_of(self._view, self._namespace, wanted)
        observe, identity = surroundings.observer(self._view, self._release), self._identity()

        def describe() -> Decision:
            memory.basis = basis = records.load_basis(request, self._history, secrets)
            values = _values_of(self._release, basis, secrets)
            observed = observe(identity)
            memory.described = transitions.next_description(request, values, basis, observed)
            return Decision(requeue_at=self._now)

        return self._deferred(describe)

    def _identity(self) -> ApplicationSpec:
        """Return a spec with the application's layout and name. Raises ApiError."""
        request = self._release.spec
        entry = self._view.get(kinds.APPLICATIONS, self._namespace, request.application)
        known = [entry.message.spec] if entry else [each.status.spec for each in self._history]
        if not request.HasField("description"):
            return known[-1] if known else request.description
        wanted = request.description
        for spec in known[-1:]:
            if (spec.layout, spec.name) != (wanted.layout, wanted.name):
                title = f"{spec.layout.lower()} {spec.name}"
                message = f'spec.application: "{request.application}" is the {title}'
                raise ApiError(Reason.CONFLICT, message)
        return wanted

    def _resolve(self, described: transitions.NextDescription) -> Decision:
        spec = described.description.spec
        wanted = [ImageRequest(spec, s) for s in spec.services if s.name in described.unresolved]
        found = self._memory.resolver.advance(self._view, self._release, wanted, self._now)
        if found.intents:
            self._authorize([(each.verb, each.resource, each.name) for each in found.intents])
            return self._deferred(lambda: self._commit(found.intents))
        if found.errors:
            raise guards.refusal(found.errors)
        if (images := found.images) is None:
            status = self._entry.copy_message().status
            release_writes.set_message(status, found.waiting)
            return release_writes.progress(self._entry, status, self._now)
        observe = surroundings.observer(self._view, self._release)
        entries = surroundings.entries_of(self._view, self._namespace)

        def plan() -> Decision:
            description = transitions.with_images(described.description, images)
            result = planner.plan(self._release, description, self._memory.basis, observe(spec))
            result = result._replace(warnings=[*described.warnings, *result.warnings])
            if result.is_unchanged:
                return self._progress(ReleasePhase.UNCHANGED, "", result)
            self._memory.planned = self._planned(result, description, entries)
            return Decision(requeue_at=self._now)

        return self._deferred(plan)

    def _planned(
        self,
        plan: planner.ReleasePlan,
        description: Description,
        entries: dict[tuple[str, str], CacheEntry],
    ) -> _Planned:
        commands = (step for step in plan.record.steps if step.purpose is StepPurpose.COMMAND)
        wanted = [*plan.changes, *(change for step in commands for change in step.changes)]
        intents = (
            release_writes.intent_of(each, entries.get(each.key), description.spec, self._namespace)
            for each in wanted
        )
        everything = (change for step in plan.record.steps for change in step.changes)
        return _Planned(
            plan,
            records.store(plan.record, self._release),
            [access for change in everything for access in release_writes.access_of(change)],
            [
                objects.message_of(each.after, self._namespace)
                for each in wanted
                if each.after is not None and changes.is_material(each)
            ],
            [intent._replace(expect_revision=None) for intent in intents if intent is not None],
        )

    def _begin(self, planned: _Planned) -> Decision:
        if not planned.is_checked:
            self._authorize([*planned.access, (IntentVerb.CREATE, "secrets", "")])
            if problems := checks.check(self._view, self._namespace, self._author, planned.changed):
                raise guards.refusal(problems)
            planned.is_checked = True
        if planned.untried:
            tried, planned.untried = planned.untried[:WRITES_MAX], planned.untried[WRITES_MAX:]
            return self._deferred(lambda: self._commit(tried, dry_run=True))
        record = planned.plan.record
        creation = self._application(record.description.spec) or release_writes.missing_secret(
            self._view, planned.stored.secrets
        )
        if creation is not None:
            self._authorize([(creation.verb, creation.resource, "")])
            return self._deferred(lambda: self._commit([creation]))
        status = with_phase(self._release.status, ReleasePhase.RELEASING, self._now, "")
        status.number, status.recordDigest = planned.plan.number, planned.stored.digest
        status.recordSecrets.extend(each.metadata.name for each in planned.stored.secrets)
        status.spec.CopyFrom(record.description.spec)
        status.overrides.CopyFrom(record.description.overrides)
        status.steps.extend(map(steps.to_message, record.steps))
        status.warnings.extend(phrases.list_first(planned.plan.warnings, WARNINGS_MAX))
        if planned.plan.fallback:
            status.fallback = planned.plan.fallback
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

    def _commit(self, intents: Sequence[Intent], *, dry_run: bool = False) -> Decision:
        actions = [WriteAction(intent, on_failure=self._on_rejected) for intent in intents]
        requeue_at = self._now if dry_run else self._now + POLL_S
        return Decision(actions, requeue_at, caller=self._author, dry_run=dry_run)

    def _progress(
        self, phase: ReleasePhase, message: str, plan: planner.ReleasePlan | None = None
    ) -> Decision:
        status = with_phase(self._release.status, phase, self._now, message)
        if plan is not None:
            status.warnings.extend(phrases.list_first(plan.warnings, WARNINGS_MAX))
            lasting = records.PlannedStep(StepPurpose.ROLLOUT, "nothing has changed", plan.changes)
            status.steps.append(steps.to_message(lasting))
        return release_writes.progress(self._entry, status, self._now)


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
