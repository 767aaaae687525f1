"""The seeds of the suite `shapes` cover every choice, and its checks notice each kind of fault."""

from collections import Counter

import pytest

from tests.applications.compose import compiling
from tests.shapes import checks, files, projects
from tests.shapes.checks import (
    PAGE,
    STYLESHEET,
    JobCounts,
    ReleaseObservation,
    RunningProcess,
    VisitorRequest,
)
from tests.shapes.projects import CodeVersion, DrawnRelease, ProjectShape, ReleaseKind

DRAWN = [projects.draw(seed) for seed in range(1, 201)]
SHAPE = ProjectShape(**{name: values[0] for name, values in projects.CHOICES.items()})._replace(
    front="nginx", worker="plain", scheduler="plain", assets="web", database="built"
)
FIRST = DrawnRelease(ReleaseKind.GOOD, CodeVersion(1, ReleaseKind.GOOD), 16)
BAD_GATEWAY = VisitorRequest("GET", PAGE, 502, "Bad Gateway")


def _release(kind, database=16):
    return DrawnRelease(kind, CodeVersion(2, kind), database)


def _running(code, database=16, **others):
    versions = {"web": code, "worker": code, "scheduler": code, "db": database} | others
    return [RunningProcess(*each) for each in versions.items() if each[1]]


def _pages(page, stylesheet):
    return [
        VisitorRequest("GET", PAGE, 200, page),
        VisitorRequest("GET", STYLESHEET, 200, stylesheet),
    ]


def _jobs(enqueued=1, taken=1, finished=1):
    return JobCounts(*(Counter(job=count) for count in (enqueued, taken, finished)))


def _overlap(service):
    return [(RunningProcess(service, 1), RunningProcess(service, 2))]


def _seen(exit_code, code):
    pages = _pages(str(code), str(code))
    return ReleaseObservation(exit_code, pages, pages, _running(code), _overlap("web"), _jobs())


SUCCESS, ROLLBACK = _seen(0, 2), _seen(1, 1)


@pytest.mark.parametrize("name", projects.CHOICES)
def test_the_seeds_cover_every_choice(name):
    counts = Counter(getattr(shape, name) for shape, _ in DRAWN)
    assert counts.keys() == set(projects.CHOICES[name])
    assert min(counts.values()) >= 10


@pytest.mark.parametrize("name", ["front", "source", "database"])
def test_the_main_shapes_get_every_kind_of_release(name):
    pairs = {(getattr(shape, name), each.kind) for shape, drawn in DRAWN for each in drawn[1:]}
    wanted = {(value, kind) for value in projects.CHOICES[name] for kind in ReleaseKind}
    impossible = {("", "upgrade"), ("sqlite", "upgrade"), ("", "bad-migration")}
    assert wanted - pairs == (impossible if name == "database" else set())


def test_a_new_database_meets_a_bad_migration_and_an_undo():
    kinds = {r.kind for _, drawn in DRAWN for r in drawn[1:2] if r.database != FIRST.database}
    assert ReleaseKind.BAD_MIGRATION in kinds
    assert any(drawn[-1].database < drawn[-2].database for _, drawn in DRAWN)


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_seed_draws_the_same_acceptable_project_each_time(tmp_path, seed):
    shape, releases = projects.draw(seed)
    assert (shape, releases) == DRAWN[seed - 1]
    for path, text in files.project_files(shape, releases[0], "tracker:1").items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    assert compiling.project(tmp_path).objects


@pytest.mark.parametrize(
    ("release", "seen"),
    [
        (_release(ReleaseKind.GOOD), SUCCESS),
        (_release(ReleaseKind.CRASH), ROLLBACK),
        (_release(ReleaseKind.ERRORS), ROLLBACK._replace(during=[BAD_GATEWAY])),
        (_release(ReleaseKind.BAD_MIGRATION, 17), ROLLBACK._replace(running=_running(1, 17))),
    ],
)
def test_a_right_outcome_passes(release, seen):
    assert checks.violations(SHAPE, [FIRST, release], seen) == []


@pytest.mark.parametrize(
    ("kind", "seen", "message"),
    [
        ("good", SUCCESS._replace(during=[BAD_GATEWAY]), "1 of 1 requests failed during"),
        ("crash", ROLLBACK._replace(during=[BAD_GATEWAY]), "1 of 1 requests failed during"),
        ("errors", ROLLBACK._replace(after=[BAD_GATEWAY]), "1 of 1 requests failed after"),
        ("good", SUCCESS._replace(after=[VisitorRequest("GET", "/a", 200, "b", "a")]), "failed"),
        ("good", SUCCESS._replace(after=_pages("2", "1")), "/assets/app.css has 1"),
        ("crash", ROLLBACK._replace(after=_pages("1", "2")), "/assets/app.css has 2"),
        ("good", SUCCESS._replace(after=_pages("1", "2")), "/shop has 1"),
        ("good", SUCCESS._replace(jobs=_jobs(finished=0)), "1 jobs were lost"),
        ("good", SUCCESS._replace(jobs=_jobs(enqueued=2)), "1 jobs were done twice"),
        ("good", SUCCESS._replace(overlaps=_overlap("scheduler")), "scheduler 2 started while"),
        ("good", SUCCESS._replace(overlaps=_overlap("db")), "db 2 started while"),
        ("good", SUCCESS._replace(running=_running(2, worker=1)), "but these run"),
        ("good", SUCCESS._replace(running=_running(2) + _running(1)[:1]), "but these run"),
        ("crash", ROLLBACK._replace(running=_running(1, web=2)), "but these run"),
        ("bad-migration", ROLLBACK._replace(running=_running(1, db=None)), "but these run"),
        ("good", ROLLBACK, "exited with 1"),
        ("errors", SUCCESS, "exited with 0"),
    ],
)
def test_a_planted_fault_is_noticed(kind, seen, message):
    (violation,) = checks.violations(SHAPE, [FIRST, _release(ReleaseKind(kind))], seen)
    assert message in violation


def test_an_upgrade_that_succeeds_must_run_the_new_database():
    (violation,) = checks.violations(SHAPE, [FIRST, _release(ReleaseKind.GOOD, 17)], SUCCESS)
    assert "db 17" in violation


def test_the_only_program_of_an_sqlite_file_must_not_run_twice():
    shape = SHAPE._replace(database="sqlite", worker="", scheduler="")
    seen = SUCCESS._replace(running=[RunningProcess("web", 2)])
    (violation,) = checks.violations(shape, [FIRST, _release(ReleaseKind.GOOD)], seen)
    assert violation == "web 2 started while web 1 was running"
