"""Decide whether what visitors and programs have seen of a release is what its team can expect.

Pure module. It knows the project and the outcomes, and none of Holdfast's rules.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from tests.shapes.projects import DrawnRelease, ProjectShape, ReleaseKind

PAGE = "/shop"
"""It answers with the version of the code."""
STYLESHEET = "/assets/app.css"
"""It has the version of the code from which it comes."""


class RunningProcess(NamedTuple):
    """A process of one of the project's services."""

    service: str
    version: int

    def __str__(self) -> str:
        return f"{self.service} {self.version}"


class JobCounts(NamedTuple):
    """How often each job has reached each stage."""

    enqueued: Counter[str]
    taken: Counter[str]
    finished: Counter[str]


class VisitorRequest(NamedTuple):
    """A request and its answer."""

    method: str
    path: str
    status: int
    """It is 0 without an answer, and `body` then has the error."""
    body: str
    expected: str = ""
    """The right body, unless that depends on the release."""

    @property
    def has_failed(self) -> bool:
        """Whether the visitor has not got what was asked for."""
        return self.status != 200 or self.expected not in ("", self.body)

    def __str__(self) -> str:
        return f"{self.method} {self.path}: {self.status} {' '.join(self.body.split())[:120]}"


class ReleaseObservation(NamedTuple):
    """What was seen from the start of one command until the start of the next."""

    exit_code: int
    during: Sequence[VisitorRequest]
    """The requests of the visits that began before the command ended."""
    after: Sequence[VisitorRequest]
    running: Sequence[RunningProcess]
    """What runs once the old processes have had time to end."""
    overlaps: Sequence[tuple[RunningProcess, RunningProcess]]
    jobs: JobCounts


def violations(
    shape: ProjectShape, releases: Sequence[DrawnRelease], seen: ReleaseObservation
) -> list[str]:
    """Return what is wrong with the last of the releases. The earlier ones have had no fault."""
    return [
        *wrong_result(releases, seen.exit_code),
        *_failed_requests(releases[-1], seen),
        *_wrong_versions(_live(releases, seen.exit_code), seen.after),
        *wrong_processes(shape, releases, seen.exit_code, seen.running),
        *_forbidden_overlaps(shape, seen.overlaps),
        *wrong_jobs(shape, seen.jobs),
    ]


def wrong_processes(
    shape: ProjectShape,
    releases: Sequence[DrawnRelease],
    exit_code: int,
    running: Sequence[RunningProcess],
) -> list[str]:
    """Return how the processes differ from those of the result that the command has printed."""
    live = _live(releases, exit_code)
    code = ["web"] * shape.replicas + [s for s in ("worker", "scheduler") if getattr(shape, s)]
    wanted = dict.fromkeys(code, (live.code.number,)) | {"certbot": (1,), "backup": (1,)}
    # A database cannot go back once it has converted its files, and its client may stay with it.
    newest = max(each.database for each in releases)
    wanted["db"] = tuple(range(live.database, newest + 1))
    if shape.backup == "dump":
        wanted["backup"] = wanted["db"]
    others = {"db": shape.has_database_server, "backup": shape.backup}
    others["certbot"] = shape.front == "https"
    services = sorted([*code, *(name for name, exists in others.items() if exists)])
    if services == sorted(each.service for each in running) and all(
        each.version in wanted[each.service] for each in running
    ):
        return []
    expected = ", ".join(f"{name} {' or '.join(map(str, wanted[name]))}" for name in services)
    return [f"the result means {expected}, but these run: {', '.join(map(str, running))}"]


def wrong_jobs(shape: ProjectShape, jobs: JobCounts) -> list[str]:
    """Return the jobs that were not done exactly once."""
    problems = {
        "done twice": [job for job, count in (jobs.enqueued | jobs.taken).items() if count > 1],
        "lost": [job for job in jobs.enqueued if shape.worker and not jobs.finished[job]],
    }
    return [f"{len(each)} jobs were {what}: {each[0]}" for what, each in problems.items() if each]


def _live(releases: Sequence[DrawnRelease], exit_code: int) -> DrawnRelease:
    """Return the release that runs according to the command."""
    if exit_code == 0 or len(releases) == 1:
        return releases[-1]
    return next(each for each in reversed(releases[:-1]) if each.kind.is_good)


def wrong_result(releases: Sequence[DrawnRelease], exit_code: int) -> list[str]:
    """Return a violation if a good release has failed, or a bad one has not."""
    release = releases[-1]
    # An undo that asks for an older database cannot be carried out in full.
    is_downgrade = release.database < max(each.database for each in releases)
    allowed = (0, 1) if is_downgrade else (0,) if release.kind.is_good else (1,)
    return [] if exit_code in allowed else [f"the command exited with {exit_code}"]


def _failed_requests(release: DrawnRelease, seen: ReleaseObservation) -> Iterator[str]:
    serves_badly = release.kind in (ReleaseKind.ERRORS, ReleaseKind.LATE_CRASH)
    # What nginx serves from its volumes does not depend on the code's health.
    during = [r for r in seen.during if not serves_badly or r.path.startswith("/assets/")]
    for when, requests in (("during", during), ("after", seen.after)):
        if failed := [each for each in requests if each.has_failed]:
            yield f"{len(failed)} of {len(requests)} requests failed {when} it: {failed[0]}"


def _wrong_versions(live: DrawnRelease, requests: Sequence[VisitorRequest]) -> Iterator[str]:
    for path in (PAGE, STYLESHEET):
        versions = {each.body for each in requests if each.path == path and not each.has_failed}
        if others := versions - {str(live.code.number)}:
            yield f"the result means version {live.code.number}, but {path} has {min(others)}"


def _forbidden_overlaps(
    shape: ProjectShape, overlaps: Sequence[tuple[RunningProcess, RunningProcess]]
) -> Iterator[str]:
    single = {"scheduler", "db"}
    if shape.database == "sqlite" and shape.replicas == 1 and not (shape.worker or shape.scheduler):
        single.add("web")  # Nothing shows that this program can share its database.
    for old, new in overlaps:
        if old.service in single:
            yield f"{new} started while {old} was running"
