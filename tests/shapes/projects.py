"""Draw the shape of a project, and the releases that its team makes.

Pure module: a seed decides everything.
"""

from __future__ import annotations

import itertools
import random
from enum import StrEnum
from typing import Any, NamedTuple

DATABASE_VERSIONS = (16, 17, 18)
CHOICES: dict[str, tuple[Any, ...]] = {
    "front": ("", "nginx", "nginx", "https"),
    "source": ("built", "built", "ci", "ci-each"),
    "port": ("file", "image", ""),
    "has_check": (False, True),
    "starts_slowly": (False, True),
    "replicas": (1, 1, 2),
    "worker": ("", "plain", "long-jobs", "recycling"),
    "scheduler": ("", "", "plain", "lingering"),
    "migration": ("", "command", "service"),
    "has_uploads": (False, True),
    "assets": ("", "web", "all"),
    "database": ("", "sqlite", "ready-made", "ready-made", "built"),
    "has_database_check": (False, True),
    "backup": ("", "", "", "files", "dump"),
}
"""The values of each field of a `ProjectShape`. A repeated one is more likely."""
_START_SCRIPT = {"front": "nginx", "migration": "start", "filler": "start", "assets": "web"}
_FRONTEND = {"front": "nginx", "source": "ci", "filler": "copier", "assets": "web"}
FIXED_PARTS: dict[range, dict[str, str]] = {
    range(201, 205): _START_SCRIPT,
    range(205, 207): _START_SCRIPT | {"assets": "all", "worker": "plain"},
    range(207, 210): _FRONTEND,
    range(210, 213): _FRONTEND | {"filler": "awaited-copier"},
}
"""The parts that some seeds have whatever they draw. They are common in teams' production files."""


class ProjectShape(NamedTuple):
    """What a project consists of. An empty string means that it lacks that part."""

    front: str
    """With "https", nginx has its own certificate, and certbot runs beside it."""
    source: str
    """Where the code's image comes from. With "ci-each", the worker has one of its own."""
    port: str
    """What declares the port of the web server."""
    has_check: bool
    starts_slowly: bool
    replicas: int
    worker: str
    scheduler: str
    """One that is "lingering" ignores SIGTERM."""
    migration: str
    """It is a release command, a service that the others wait for, or in the web server's start."""
    has_uploads: bool
    assets: str
    """Which of the code's services mount the volume from which nginx serves the image's files."""
    database: str
    has_database_check: bool
    backup: str
    """The helper copies the volumes' files, or dumps the database with the database's image."""
    filler: str = ""
    """What copies the assets into their volume, if no image has them at the volume's path.

    It is the web server's start script, or a frontend's image that exits then, for which nginx may
    wait. With a frontend, CI also pushes nginx with its settings in each release.
    """

    @property
    def has_frontend(self) -> bool:
        """Whether the pages are files that a service of their own copies."""
        return self.filler.endswith("copier")

    @property
    def has_database_server(self) -> bool:
        """Whether the database is a service."""
        return self.database in ("ready-made", "built")

    @property
    def has_own_files(self) -> bool:
        """Whether the web server writes files that no second process of its image shares."""
        has_twin = self.replicas > 1 or self.scheduler or (self.worker and self.source != "ci-each")
        return (self.has_uploads or self.database == "sqlite") and not has_twin


class ReleaseKind(StrEnum):
    """What a release brings. The program reads these values (program/shop.go)."""

    GOOD = "good"
    SLOW = "slow"
    """It takes longer to start and to answer."""
    CRASH = "crash"
    """Every service of the code exits before it listens or works."""
    WEB_CRASH = "web-crash"
    WORKER_CRASH = "worker-crash"
    HANG = "hang"
    """The web server runs, and never listens."""
    LATE_CRASH = "late-crash"
    """The web server exits after it has served a few visitors."""
    ERRORS = "errors"
    """Only the home page and the health check work."""
    BAD_MIGRATION = "bad-migration"
    UPGRADE = "upgrade"
    """Only the database is new. Other kinds may bring a new one too."""
    UNDO = "undo"

    @property
    def is_good(self) -> bool:
        """Whether nothing is wrong with the release."""
        return self in (self.GOOD, self.SLOW, self.UPGRADE, self.UNDO)


class CodeVersion(NamedTuple):
    """One commit of the team's code."""

    number: int
    kind: ReleaseKind


class DrawnRelease(NamedTuple):
    """One command, and the versions that it asks for."""

    kind: ReleaseKind
    code: CodeVersion
    database: int


def draw(seed: int) -> tuple[ProjectShape, list[DrawnRelease]]:
    """Return a project, and its first deploy with two or three later releases."""
    rng = random.Random(seed)
    parts = {name: rng.choice(each) for name, each in CHOICES.items()}
    parts |= next((fixed for seeds, fixed in FIXED_PARTS.items() if seed in seeds), {})
    shape = _consistent(ProjectShape(**parts))
    releases = [
        DrawnRelease(ReleaseKind.GOOD, CodeVersion(1, ReleaseKind.GOOD), DATABASE_VERSIONS[0])
    ]
    for undo_chance in (0.3, 0.25):
        releases.append(_next_release(rng, shape, releases))
        good = [each for each in releases if each.kind.is_good]
        if len(good) > 1 and rng.random() < undo_chance:
            return shape, [*releases, good[-2]._replace(kind=ReleaseKind.UNDO)]
    return shape, releases


def _consistent(shape: ProjectShape) -> ProjectShape:
    """Drop the parts that need another one, which the project lacks."""
    if not shape.front:
        shape = shape._replace(assets="", port=shape.port or "file")
    if not shape.database:
        shape = shape._replace(migration="")
    if not shape.worker and shape.source == "ci-each":
        shape = shape._replace(source="ci")
    if not shape.has_database_server:
        has_files = shape.database or shape.has_uploads
        backup = "files" if shape.backup and has_files else ""
        shape = shape._replace(has_database_check=False, backup=backup)
    return shape


def _next_release(
    rng: random.Random, shape: ProjectShape, earlier: list[DrawnRelease]
) -> DrawnRelease:
    weights = dict.fromkeys(ReleaseKind, 1.0) | {
        ReleaseKind.GOOD: 3,
        ReleaseKind.SLOW: 1.5,
        ReleaseKind.WORKER_CRASH: 0.7 * bool(shape.worker),
        # With files of its own, the old server must have stopped before a hang can show.
        ReleaseKind.HANG: 0.5 * (not shape.has_own_files),
        ReleaseKind.LATE_CRASH: 0.7,
        ReleaseKind.BAD_MIGRATION: 2.5 * bool(shape.migration),
        ReleaseKind.UPGRADE: 1.5 * shape.has_database_server,
        ReleaseKind.UNDO: 0,
    }
    (kind,) = rng.choices([*weights], [*weights.values()])
    database = earlier[-1].database
    if kind is ReleaseKind.UPGRADE:
        code = next(each.code for each in reversed(earlier) if each.kind.is_good)
        return DrawnRelease(kind, code, database + 1)
    database += shape.has_database_server and rng.random() < 0.25
    return DrawnRelease(kind, CodeVersion(len(earlier) + 1, kind), database)


def describe(shape: ProjectShape, releases: list[DrawnRelease]) -> str:
    """Return one line with the project's parts and its later releases."""
    parts = (
        name if value is True else f"{name}={value}"
        for name, value in shape._asdict().items()
        if value and (name, value) != ("replicas", 1)
    )
    kinds = (
        f"{each.kind}+db{each.database}" if each.database != before.database else each.kind
        for before, each in itertools.pairwise(releases)
    )
    return f"{' '.join(parts)}: {', '.join(kinds)}"
