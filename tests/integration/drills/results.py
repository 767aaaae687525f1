"""The results of the generated cases, which a file keeps from run to run, and their selection."""

from __future__ import annotations

import json
import re
import zlib
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from bundle import ROOT
from holdfast.api import build_info
from tests.integration.drills.drill import DrillOutcome

FAILED = "FAILED"
NO_EFFECT = "not counted"
_COLUMNS = (*DrillOutcome, FAILED, NO_EFFECT)


class CaseResult(NamedTuple):
    """A line of the file."""

    operator: str
    name: str
    outcome: str
    duration_s: int
    error: str = ""
    version: str = ""
    """The version of the source, which names its commit. `record` sets it."""


class CaseResults:
    """The latest result of each case. `environment` has the variables of `test_generated`."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        path = environment.get("HOLDFAST_ACCIDENTS_FILE")
        self._file = Path(path) if path else None
        self._version = build_info.source_version(ROOT)
        self._pattern = environment.get("HOLDFAST_ACCIDENTS", "")
        shard = re.fullmatch(r"(\d+)/(\d+)", environment.get("HOLDFAST_ACCIDENTS_SHARD", "1/1"))
        if not shard or not 1 <= int(shard[1]) <= int(shard[2]):
            raise ValueError("HOLDFAST_ACCIDENTS_SHARD must be I/N, with I from 1 to N")
        self._shard, self._shards = int(shard[1]), int(shard[2])
        lines = self._file.read_text().splitlines() if self._file and self._file.exists() else ()
        self._latest = {row["name"]: CaseResult(**row) for row in map(json.loads, lines)}

    @property
    def is_partial(self) -> bool:
        """Return whether this run is meant to leave cases without a result."""
        return bool(self._pattern) or self._shards > 1

    def is_due(self, name: str) -> bool:
        """Return whether a case is selected, and has not passed yet."""
        has_passed = name in self._latest and self._latest[name].outcome in tuple(DrillOutcome)
        is_in_shard = zlib.crc32(name.encode()) % self._shards == self._shard - 1
        return is_in_shard and not has_passed and bool(re.search(self._pattern, name))

    def record(self, result: CaseResult) -> None:
        """Remember a result, and append it to the file at once."""
        self._latest[result.name] = result = result._replace(version=self._version)
        if self._file:
            with self._file.open("a") as file:
                file.write(json.dumps(result._asdict()) + "\n")

    def passed(self, operator: str) -> int:
        """Return how many of an operator's cases have passed."""
        counts = self._counts(operator)
        return sum(counts[outcome] for outcome in DrillOutcome)

    def table(self) -> list[str]:
        """Return the lines of a table with the counts by operator and outcome, if there are any."""
        if not (operators := sorted({result.operator for result in self._latest.values()})):
            return []
        rows = [("operator", *_COLUMNS, "minutes")]
        for operator in (*operators, ""):
            counts = self._counts(operator)
            minutes = sum(result.duration_s for result in self._of(operator)) / 60
            cells = (str(counts[column]) for column in _COLUMNS)
            rows.append((operator or "all", *cells, f"{minutes:.1f}"))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return [
            "  ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])])
            for row in rows
        ]

    def _of(self, operator: str) -> list[CaseResult]:
        return [result for result in self._latest.values() if operator in ("", result.operator)]

    def _counts(self, operator: str) -> Counter[str]:
        return Counter(result.outcome for result in self._of(operator))
