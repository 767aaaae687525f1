"""The marks by which other features recognize a release, and a workload that it is changing.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.messages import ApiObject, ObjectView

RELEASES = "applicationreleases.holdfast.dev"
APPLICATION = "holdfast.dev/release-of"
"""A label of a release, and of the Secrets with its values and record: the Application's name."""
RELEASE = "holdfast.dev/release"
"""On a workload: the name of the ApplicationRelease that last changed it.

On a Service: that of the release that created it before a release command.
"""
DESCRIBED = "holdfast.dev/described-digest"
"""On an object that a release has written: the digest of its manifest in the release's record."""
RECREATED_BY = "holdfast.dev/recreated-by"
"""On a pod template: the last release that was asked to replace its pods."""
UNFINISHED_PHASES = ("", "Queued", "Resolving", "Releasing", "Watching", "RollingBack")
NOTICE_S = 3
"""How long after its end a release is taken for the cause of what a controller notices."""


def is_being_released(view: ObjectView, workload: ApiObject) -> bool:
    """Return whether an unfinished release has written the workload, or has taken it over."""
    release = release_of(view, workload)
    return release is not None and release.status.phase in UNFINISHED_PHASES


def is_change_of_release(view: ObjectView, workload: ApiObject, noticed_at: float) -> bool:
    """Return whether a change of a workload, noticed at this Unix time, comes from a release.

    A release writes its objects together, so there is no need to wait for the rest of them. That of
    `compose up` ends before its pods have started.
    """
    if (release := release_of(view, workload)) is None:
        return False
    status = release.status
    return status.phase in UNFINISHED_PHASES or noticed_at < status.since.seconds + NOTICE_S


def release_of(view: ObjectView, workload: ApiObject) -> ApplicationRelease | None:
    """Return the release that has last written a workload, or the one that has taken that over."""
    namespace, name = workload.metadata.namespace, workload.metadata.annotations.get(RELEASE)
    if (entry := view.get(RELEASES, namespace, name) if name else None) is None:
        return None
    release: ApplicationRelease = entry.message
    if release.status.phase == "Superseded":
        # The release that has taken over writes the workload only in its last step.
        others = (each.message for each in view.list(RELEASES, namespace))
        own = (each for each in others if each.spec.application == entry.message.spec.application)
        release = max(own, key=lambda each: each.status.number)
    return release
