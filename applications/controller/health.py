"""The health of applications and their releases, and the effects of releases on Services.

After a rollback the earlier release serves again, so nothing else would show the failure once the
client is gone. A new Service has no pods until the release command has succeeded, which would look
like a mistake in its selector. So would one whose pods have stopped to free their volume.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import conditions, machine_ports
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.release_marks import RELEASE
from holdfast.applications.controller import application_status
from holdfast.applications.controller.authorship import GENERATION
from holdfast.applications.controller.migration import leftovers
from holdfast.applications.model import kinds, names, ownership, port_addresses, records
from holdfast.applications.model.records import ReleasePhase, StepPurpose
from holdfast.control.controllers import port_homes
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationRelease
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.control.cache import CacheEntry

FAILED_S = 3600.0
"""How long a failed release is listed among the problems, unless the next one ends that sooner."""


def _releases_of(context: DiagnosisContext, namespace: str, name: str) -> list[ApplicationRelease]:
    found = context.cluster.by_index(kinds.RELEASES, kinds.APPLICATION_INDEX, f"{namespace}/{name}")
    return [entry.message for entry in sorted(found, key=lambda entry: entry.created)]


def _diagnose_application(
    context: DiagnosisContext, entry: CacheEntry[Application], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    application, diagnosis = entry.message, Diagnosis()
    releases = _releases_of(context, *entry.key[1:])
    history, ready = (
        records.history(releases),
        conditions.condition(application.status.conditions, "Ready"),
    )
    if not context.is_brief:
        diagnosis.related += (
            each
            for kind in (*names.WORKLOADS, "Ingress")
            for each in context.list(records.resource_of(kind), entry.key.namespace)
            if ownership.is_own(application.spec, (kind, each.key.name), each.message)
        )
        diagnosis.related += (
            each
            for each in context.list("services", entry.key.namespace)
            if machine_ports.is_published(each.message)
            if ownership.is_own(application.spec, ("Service", each.key.name), each.message)
        )
    failed = application_status.failed_release(releases)
    if application.status.observedGeneration < application.metadata.generation:
        is_refused = ready is not None and ready.reason == "ReleaseRefused" and failed is None
        diagnosis.await_controller(*([ready.message] if is_refused else []))
    elif unfinished := [each for each in releases if not records.is_finished(each)]:
        diagnosis.progress = application_status.describe_progress(unfinished[0])
    elif failed is not None and GENERATION in failed.metadata.annotations:
        _report_failure(failed, diagnosis)
    elif history and _has_failed_lately(history[-1], context.now):
        _report_failure(history[-1], diagnosis)
        diagnosis.update(state=ProblemState.LASTING, topic="rollback", blocks=failed is not None)
    if ready is not None and ready.status != "True" and not diagnosis.obstacle():
        if ready.reason == "Removed":
            diagnosis.note(ready.reason, ready.message)
        else:
            diagnosis.progress = ready.message
    diagnosis.summary = f"release {application.status.release} runs"
    return diagnosis


def _has_failed_lately(release: ApplicationRelease, now: float) -> bool:
    status = release.status
    return status.phase == ReleasePhase.FAILED and now < status.since.seconds + FAILED_S


def _report_failure(release: ApplicationRelease, diagnosis: Diagnosis) -> None:
    hint = _advice(release)
    if GENERATION in release.metadata.annotations:
        annotation = application_status.OPTIONS
        hint = (
            f"correct the spec, or put a flag that the error names into the annotation {annotation}"
        )
    diagnosis.report(
        "ReleaseRefused" if release.status.phase == ReleasePhase.REFUSED else "ReleaseFailed",
        records.describe_failure(release),
        hint,
        state=ProblemState.FAILED,
        since=release.status.since.seconds,
    )


def _diagnose_release(
    _context: DiagnosisContext, entry: CacheEntry[ApplicationRelease], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    release = entry.message
    diagnosis = Diagnosis(summary=f"its phase is {release.status.phase}")
    if not records.is_finished(release):
        diagnosis.progress = application_status.describe_progress(release)
    elif release.status.phase in (ReleasePhase.FAILED, ReleasePhase.REFUSED):
        _report_failure(release, diagnosis)
    return diagnosis


def _newest_release(context: DiagnosisContext, entry: CacheEntry) -> ApplicationRelease | None:
    """Return the newest release of the application that an object belongs to, or None."""
    if (owner := application_in(entry.labels)) is None:
        return None
    for each in context.cluster.list(kinds.APPLICATIONS, entry.key.namespace):
        if ownership.owner_of(each.message.spec) == owner:
            return next(reversed(records.history(_releases_of(context, *each.key[1:]))), None)
    return None


def _note_failure(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Mention on a Deployment that its application's last release has failed.

    The Application has the problem, so that there is one alert. Its Deployments mention it.
    """
    release = _newest_release(context, entry)
    if release and records.was_rolled_back(release) and _has_failed_lately(release, context.now):
        diagnosis.note("ReleaseFailed", records.describe_failure(release), _advice(release))


def _add_closed_ports(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Have a Deployment's published ports examined with it, if something is wrong with them."""
    if context.is_brief or not context.may("list", "services", entry.key.namespace):
        return
    for service in port_homes.services_before(context.cluster, entry.message):
        if any(port.problem for port in port_addresses.ports_of(service.message)):
            diagnosis.related.append(service)


def _awaited_release(
    context: DiagnosisContext, entry: CacheEntry[Service]
) -> ApplicationRelease | None:
    """Return the newest release, if none has yet created the workload of an early Service."""
    selector = dict(entry.message.spec.selector)
    if RELEASE not in entry.message.metadata.annotations or not selector:
        return None
    if any(context.selected_workloads(entry.key.namespace, selector)):
        return None
    release = _newest_release(context, entry)
    return release if release and release.status.phase != ReleasePhase.SUCCEEDED else None


def _diagnose_early_service(
    context: DiagnosisContext, entry: CacheEntry[Service], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    release = _awaited_release(context, entry)
    assert release is not None, "the rule applies only then"
    subject = f"release {release.status.number}"
    if release.status.phase not in records.FAILING:
        return Diagnosis(progress=f"{subject} starts its pods after the release command")
    diagnosis = Diagnosis()
    diagnosis.report(
        "ReleaseFailed",
        f"it has no pods, because {subject} has failed before it started them",
        _advice(release),
        state=ProblemState.FAILED,
        since=release.status.since.seconds,
    )
    return diagnosis


def _stopping_release(
    context: DiagnosisContext, entry: CacheEntry[Service]
) -> ApplicationRelease | None:
    """Return the release that has stopped a Service's pods, and waits for them to be gone."""
    release = _newest_release(context, entry)
    if release is None or records.is_finished(release):
        return None
    step = release.status.steps[release.status.step]
    if step.purpose != StepPurpose.STOP:
        return None
    selector = dict(entry.message.spec.selector)
    selected = {each.key.name for each in context.selected_workloads(entry.key.namespace, selector)}
    return release if any(each.name in selected for each in step.objects) else None


def _diagnose_stopped_service(
    context: DiagnosisContext, entry: CacheEntry[Service], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    release = _stopping_release(context, entry)
    assert release is not None, "the rule applies only then"
    stopped, diagnosis = release.status.steps[release.status.step].objects[0], Diagnosis()
    diagnosis.report(
        "WaitingForPreviousWriter",
        f"release {release.status.number} waits for the pods of deployment/{stopped.name} to stop,"
        f" because {stopped.cause}",
        "see why they have not stopped yet",
        f"holdfast why deployment/{stopped.name} -n {entry.key.namespace}",
        state=ProblemState.IN_PROGRESS,
    )
    return diagnosis


def _advice(release: ApplicationRelease) -> str:
    name = release.status.spec.name or release.spec.description.name or release.spec.application
    command = f"holdfast app releases -a {name} -n {release.metadata.namespace}"
    return f"correct it and deploy again; see `{command}`"


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(kinds.APPLICATIONS, _diagnose_application, condition=None)
    rules.add(kinds.RELEASES, _diagnose_release, rank=None, condition=None)
    rules.cluster_rules.append(leftovers.diagnose)
    rules.extend(("deployments.apps",), _note_failure)
    rules.extend(("deployments.apps",), _add_closed_ports)
    rules.override(
        ("services",),
        lambda context, entry: _stopping_release(context, entry) is not None,
        _diagnose_stopped_service,
    )
    rules.override(
        ("services",),
        lambda context, entry: _awaited_release(context, entry) is not None,
        _diagnose_early_service,
    )
