"""The phase Resolving of a release: its plan is checked, and its images are pulled.

A pod is admitted before its image is pulled, so that a release reaches no registry that its pods
could not (I15). Nothing here changes an object, so a new leader simply starts again.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.controller import authorship, candidates
from holdfast.applications.controller.checks import AdmissionCheck
from holdfast.applications.controller.pulls import ImagePulls
from holdfast.applications.model.records import ReleasePhase
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ResolvedImage
    from holdfast.applications.planner.planner import ReleasePlan
    from holdfast.control.controllers.background import BackgroundCall
    from holdfast.control.controllers.reconcile import ClusterView

RESOLVE_S = 900.0
"""How long the phase may last, across all leaders."""
COLLECT_S = 2.0
"""How long unfinished pulls may delay a refusal, in order to add their own errors to it."""


class ResolutionProgress(NamedTuple):
    """The result of `Resolver.advance`."""

    calls: Sequence[BackgroundCall] = ()
    """The controller must put these into its Decision."""
    requeue_at: float | None = None
    waiting: str = ""
    """What takes time, for the release's status."""
    errors: Sequence[str] = ()
    """If there are any, the release is refused."""
    images: Mapping[str, ResolvedImage] | None = None
    """Set once all is well: the image of each unresolved service whose pods can be created."""
    warnings: Sequence[str] = ()
    """Set with `images`: what admission has said about the objects."""


class Resolver:
    """Resolves one plan of a release. Create it off the event loop, which may raise ApiError.

    `unresolved` names the services whose images must be pulled. `earlier` is the resolver whose
    images the plan has, which then only needs to be checked.
    """

    def __init__(
        self,
        release: ApplicationRelease,
        plan: ReleasePlan,
        unresolved: Collection[str],
        earlier: Resolver | None = None,
    ) -> None:
        self._candidate = candidates.candidate_of(release.metadata.namespace, plan, unresolved)
        self._check = AdmissionCheck(self._candidate, authorship.identity_of(release.spec.author))
        self._unresolved, self._is_undo = unresolved, release.spec.HasField("undo")
        self._is_exact = release.spec.options.exactImages
        self._needs_pulls = earlier is None
        is_resumed = release.status.phase == ReleasePhase.RESOLVING
        self.since: float = earlier.since if earlier else release.status.since.seconds * is_resumed
        """When the phase began, or 0 until the first `advance`."""
        self._has_begun = False
        self._pulls: ImagePulls | None = None
        self._errors: Sequence[str] = ()
        self._refuse_at: float | None = None

    def advance(self, view: ClusterView, now: float) -> ResolutionProgress:
        """Return what to do next. Call it until it returns errors or images."""
        self.since = self.since or now
        deadline = self.since + RESOLVE_S
        if not self._has_begun:
            self._has_begun = True
            if calls := self._check.begin(view):
                return ResolutionProgress(calls, max(deadline, now + COLLECT_S))
        if not self._check.is_done:
            if now < deadline:
                return ResolutionProgress(requeue_at=deadline)
            return ResolutionProgress(errors=[_overdue("checking its objects")])
        if self._pulls is None:
            self._errors, pods = self._check.errors(view), self._check.pods
            self._pulls = ImagePulls(
                self._candidate,
                pods if self._needs_pulls else {},
                self._unresolved,
                is_undo=self._is_undo,
                is_exact=self._is_exact,
            )
        pulls = self._pulls.advance(view, now)
        errors = [*self._errors, *pulls.errors]
        if not pulls.waiting and errors:
            return ResolutionProgress(errors=errors)
        if not pulls.waiting:
            return ResolutionProgress(images=pulls.images, warnings=self._check.warnings())
        waiting = phrases.join_first([*dict.fromkeys(pulls.waiting)], 3)
        if errors:
            deadline = self._refuse_at = self._refuse_at or now + COLLECT_S
        if now >= deadline:
            return ResolutionProgress(errors=errors or [_overdue(waiting)])
        return ResolutionProgress(pulls.calls, min(deadline, pulls.retry_at or deadline), waiting)


def _overdue(activity: str) -> str:
    return f"the release was still {activity} after {RESOLVE_S / 60:g} minutes"
