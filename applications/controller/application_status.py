"""Keeps an Application and its releases in step, in both directions.

A spec that someone has written becomes a release. Otherwise the spec follows the description in
effect. The status sums up the releases and the pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import codec
from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationRelease,
    ApplicationStatus,
    ApplicationValues,
)
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions
from holdfast.applications.controller.authorship import CONTROLLER, GENERATION
from holdfast.applications.model import descriptions, kinds, names, records, roles
from holdfast.applications.model.descriptions import Description
from holdfast.applications.model.records import ReleasePhase
from holdfast.applications.planner import transitions
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationSpec
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.control.cache import CacheEntry

OPTIONS = "holdfast.dev/release-options"
"""On an Application: the flags of `deploy` for the releases of its spec, separated by commas."""
OPTION_FIELDS = {
    "allow-detach": "allowDetach",
    "allow-host-removal": "allowHostRemoval",
    "force-conflicts": "forceConflicts",
}
SUMMARY = "apply"
HOSTS_MAX = 100


class ApplicationParts(NamedTuple):
    """What the status of an Application is made from."""

    releases: Sequence[ApplicationRelease]
    """All of them, in the order of their creation."""
    deployments: Sequence[Deployment]
    ingresses: Sequence[Ingress]


def options_of(application: Application) -> list[str]:
    """Return the words in the annotation `OPTIONS`."""
    words = application.metadata.annotations.get(OPTIONS, "").replace(",", " ").split()
    return [word.removeprefix("--") for word in words]


def without_resolutions(spec: ApplicationSpec) -> ApplicationSpec:
    """Return a release's spec as an Application has it."""
    result = copy_of(spec)
    for service in result.services:
        service.ClearField("resolvedImage")
        service.ClearField("resolvedRole")
    for volume in result.volumes:
        volume.ClearField("resolvedUse")
    return result


def request_of(application: Application, releases: Sequence[ApplicationRelease]) -> Intent | None:
    """Return the creation of the release that the spec asks for, unless there is one."""
    meta, status = application.metadata, application.status
    generation = f"{meta.uid} {meta.generation}"
    is_requested = any(each.metadata.annotations.get(GENERATION) == generation for each in releases)
    if status.observedGeneration >= meta.generation or is_requested:
        return None
    release = ApplicationRelease()
    release.metadata.namespace, release.metadata.generateName = meta.namespace, f"{meta.name}-"
    release.metadata.annotations.update({GENERATION: generation})
    release.spec.application, release.spec.summary = meta.name, SUMMARY
    release.spec.author.CopyFrom(status.author)
    release.spec.description.CopyFrom(without_resolutions(application.spec))
    release.spec.options.allowServiceRemoval = True  # Its author has taken them out of the spec.
    for word in OPTION_FIELDS.keys() & options_of(application):
        setattr(release.spec.options, OPTION_FIELDS[word], True)
    return Intent(IntentVerb.CREATE, kinds.RELEASES, meta.namespace, "", release, caller=CONTROLLER)


def written_release(releases: Sequence[ApplicationRelease]) -> ApplicationRelease | None:
    """Return the release of the spec that someone has written, unless another has followed."""
    for release in reversed(releases):
        if GENERATION in release.metadata.annotations:
            return release
        if release.status.number:
            break
    return None


def spec_update(
    entry: CacheEntry[Application], releases: Sequence[ApplicationRelease]
) -> Intent | None:
    """Return the write that gives an Application the description in effect, if it lacks that."""
    application, history = entry.message, records.history(releases)
    is_observed = application.status.observedGeneration >= application.metadata.generation
    if not is_observed or written_release(releases) or not (current := records.in_effect(history)):
        return None
    spec = current.status.spec
    for later in history:
        if later.status.number > current.status.number and later.status.keptServices:
            earlier, newer = _description(spec), _description(later.status.spec)
            spec = transitions.with_kept_images(earlier, newer, later.status.keptServices).spec
    if (spec := without_resolutions(spec)) == application.spec:
        return None
    updated = entry.copy_message()
    updated.spec.CopyFrom(spec)
    return Intent.update_of(entry, updated)._replace(caller=CONTROLLER)


def _description(spec: ApplicationSpec) -> Description:
    return Description(spec, ApplicationValues(), ApplicationOverrides())


def status_update(
    entry: CacheEntry[Application], parts: ApplicationParts, rejection: str, now: float
) -> Intent | None:
    """Return the write of a changed status. `rejection` says why the spec has got no release."""
    application, history = entry.message, records.history(parts.releases)
    old, current = application.status, records.in_effect(history)
    marked = (application.metadata, *(each.metadata for each in parts.deployments))
    origins = (metadata.annotations.get(names.COPIED_FROM) for metadata in marked)
    hosts = {rule.host for each in parts.ingresses for rule in each.spec.rules if rule.host}
    status = ApplicationStatus(
        observedGeneration=old.observedGeneration if rejection else application.metadata.generation,
        author=old.author if old.HasField("author") else None,
        release=current.status.number if current else None,
        lastRelease=history[-1].status.number if history else None,
        lastPhase=history[-1].status.phase if history else None,
        deployed=old.deployed or any(map(_is_deploy, history)) or None,
        copiedFrom=old.copiedFrom or next(filter(None, origins), None),
        hosts=sorted(hosts)[:HOSTS_MAX],
        readyReplicas=sum(min(d.status.readyReplicas, d.spec.replicas) for d in parts.deployments),
        replicas=sum(each.spec.replicas for each in parts.deployments),
        conditions=old.conditions,
        roles=roles.of_services(current.status.spec) if current else None,
    )
    reason, message = ("ReleaseRefused", rejection) if rejection else _obstacle(application, parts)
    if not reason and status.readyReplicas < status.replicas:
        reason, message = (
            "PodsNotReady",
            f"{status.readyReplicas} of {status.replicas} pods are ready",
        )
    is_ready = "False" if reason else "True"
    conditions.set_condition(
        status.conditions, "Ready", is_ready, now, reason or "Released", message
    )
    codec.normalize(status)
    if status == old:
        return None
    updated = entry.copy_message()
    updated.status.CopyFrom(status)
    return Intent.update_of(entry, updated, "status")._replace(caller=CONTROLLER)


def _is_deploy(release: ApplicationRelease) -> bool:
    return release.spec.HasField("description") and not release.spec.options.unwatched


def failed_release(releases: Sequence[ApplicationRelease]) -> ApplicationRelease | None:
    """Return the release whose failure leaves an Application's spec unreleased, or None."""
    history, written = records.history(releases), written_release(releases)
    if written is not None and written.status.phase in (ReleasePhase.FAILED, ReleasePhase.REFUSED):
        return written
    current = records.in_effect(history)
    return current if current and current.status.phase == ReleasePhase.FAILED else None


def describe_progress(release: ApplicationRelease) -> str:
    """Return a sentence about an unfinished release."""
    status = release.status
    if status.phase == ReleasePhase.ROLLING_BACK:
        return records.describe_failure(release)
    subject = f"release {status.number}" if status.number else "a release"
    doing = {
        ReleasePhase.RESOLVING: "pulls and checks its images",
        ReleasePhase.RELEASING: "is being rolled out",
        ReleasePhase.WATCHING: "is live, and is being watched",
    }.get(ReleasePhase(status.phase or ReleasePhase.QUEUED), "waits for the releases before it")
    return f"{subject} {doing}: {status.message}".removesuffix(": ")


def _obstacle(application: Application, parts: ApplicationParts) -> tuple[str, str]:
    """Return the reason and the message of the condition Ready, apart from unready pods."""
    if unfinished := [each for each in parts.releases if not records.is_finished(each)]:
        return "Releasing", describe_progress(unfinished[0])
    if (failed := failed_release(parts.releases)) is not None:
        return f"Release{failed.status.phase}", records.describe_failure(failed)
    if not records.history(parts.releases):
        return "NotReleased", "it has no release: deploy it, or change its spec"
    if not parts.deployments and any(map(descriptions.is_lasting, application.spec.services)):
        return "Removed", "its services were removed, and only its data is kept"
    return "", ""
