"""The recorded durations of the quick tests, which decide what plain `bin/test` runs.

The quick tests have two parts. The fast part has the integration tests of DAILY_PATH, and as many
unit tests as fit into UNIT_BUDGET_S. The slow part has all others. A file is never divided, because
its tests share fixtures. A file of unit tests without a record counts as fast, and a changed file
keeps its record, so adding a test needs no measurement. `bin/test --record` updates the records.

conftest.py applies this to a run of pytest.

A marker for slow tests would be forgotten by their authors, and a time limit for each test would
fail on a busy machine.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.suites import suites_of

TABLE = "tests/durations.tsv"
UNIT_BUDGET_S = 360
"""The sum of the durations of the fast unit tests, which the workers share."""
DAILY_PATH = (
    "tests/integration/cluster/test_daily_path.py",
    "tests/integration/cluster/test_readme.py",
)
"""The fast tests with real containers: the tour, HTTPS, a volume and a killed leader."""
DAILY_PATH_BUDGET_S = 150
"""The limit for each of those files, which run side by side."""
UNIT, INTEGRATION = "unit", "integration"
_HEADER = "file\tkind\tfunctions\tcases\tseconds\n"


class FileKey(NamedTuple):
    """The quick tests of one kind in one file."""

    path: str
    kind: str
    """UNIT or INTEGRATION."""


class FileDuration(NamedTuple):
    """The record of a FileKey."""

    functions: int
    """How many test functions the whole file had. Another number makes the record outdated."""
    cases: int
    seconds: float
    """The time of all cases, including their fixtures."""


def read(root: Path) -> dict[FileKey, FileDuration]:
    """Return the records of a clone."""
    rows = (line.split("\t") for line in (root / TABLE).read_text().splitlines()[1:])
    return {
        FileKey(path, kind): FileDuration(int(functions), int(cases), float(seconds))
        for path, kind, functions, cases, seconds in rows
    }


def write(root: Path, records: Mapping[FileKey, FileDuration]) -> None:
    """Replace the records of a clone, and drop those of deleted files."""
    rows = [
        f"{key.path}\t{key.kind}\t{record.functions}\t{record.cases}\t{record.seconds:.1f}\n"
        for key, record in sorted(records.items())
        if (root / key.path).exists()
    ]
    (root / TABLE).write_text(_HEADER + "".join(rows))


def slow_unit_files(records: Mapping[FileKey, FileDuration]) -> set[str]:
    """Return the files that do not fit the budget, which goes to the cheapest cases first."""
    unit = {key.path: record for key, record in records.items() if key.kind == UNIT}
    slow, total_s = set(), 0.0
    for path in sorted(unit, key=lambda path: unit[path].seconds / unit[path].cases):
        total_s += unit[path].seconds
        if total_s > UNIT_BUDGET_S:
            slow.add(path)
    return slow


def unmeasured(root: Path) -> list[str]:
    """Return the files that can be in the fast part, and whose record is missing or outdated."""
    recorded = {(key.path, record.functions) for key, record in read(root).items()}
    paths = sorted(str(file.relative_to(root)) for file in root.glob("tests/**/test_*.py"))
    return [
        path
        for path in paths
        if _can_be_fast(root, path) and (path, count_functions(root / path)) not in recorded
    ]


def _can_be_fast(root: Path, path: str) -> bool:
    if path.startswith("tests/tidy/") or suites_of(path):
        return False
    return path in DAILY_PATH or not has_only_integration_tests(root / path)


def has_only_integration_tests(file: Path) -> bool:
    """Return whether a file marks all of its tests as integration tests, without importing it."""
    return bool(re.search(r"(?m)^pytestmark = \[?\s*pytest.mark.integration", file.read_text()))


def count_functions(file: Path) -> int:
    """Return the number of test functions in a file, without importing it."""
    return len(re.findall(r"(?m)^ *(?:async )?def test_", file.read_text()))


def key_of(item: pytest.Item) -> FileKey:
    """Return the record to which a test belongs."""
    kind = INTEGRATION if item.get_closest_marker("integration") else UNIT
    return FileKey(item.nodeid.partition("::")[0], kind)


class DurationRecorder:
    """The pytest plugin that records a run of whole files, with the tests of one kind."""

    def __init__(self, root: Path, kind: str) -> None:
        self._root = root
        self._kind = kind
        self._seconds: Counter[str] = Counter()
        self._cases: Counter[str] = Counter()
        self._failed: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        path = report.nodeid.partition("::")[0]
        self._seconds[path] += report.duration
        self._cases[path] += report.when == "setup"
        if report.failed:
            self._failed.add(path)

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        if exitstatus not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
            return  # An interrupted run has measured only parts of some files.
        records = read(self._root)
        for path in self._seconds.keys() - self._failed:
            functions = count_functions(self._root / path)
            record = FileDuration(functions, self._cases[path], self._seconds[path])
            records[FileKey(path, self._kind)] = record
        write(self._root, records)


class PartSelector:
    """The pytest plugin that selects a part: "fast", "slow" or "unmeasured"."""

    def __init__(self, root: Path, part: str, kind: str) -> None:
        self._root = root
        self._part = part
        self._kind = kind
        self._slow_unit = slow_unit_files(read(root))
        self._unmeasured = unmeasured(root) if part == "unmeasured" else []

    def selects(self, path: str) -> bool:
        """Return whether a file's tests of this run's kind are in the part."""
        if self._part == "unmeasured":
            return path in self._unmeasured
        is_fast = path in DAILY_PATH if self._kind == INTEGRATION else path not in self._slow_unit
        return is_fast == (self._part == "fast")

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        if not collection_path.match("test_*.py"):
            return None
        return None if self.selects(str(collection_path.relative_to(self._root))) else True
