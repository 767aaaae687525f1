"""Test the report of `holdfast check`: worst results last, and lines that fit the terminal."""

from __future__ import annotations

import pytest

from holdfast.cli.checks import report
from holdfast.cli.checks.results import (
    CheckResult,
    CheckStatus,
    NamedCheckResult,
    failure,
    ok,
    warning,
)
from holdfast.cli.checks.table import check_registry

LONG_MESSAGE = "the node's certificate /var/lib/holdfast/node/credentials/tls.crt ends in 3h"
SKIPPED = CheckResult(CheckStatus.SKIPPED, "only root may read /d")
RESULTS = [
    NamedCheckResult("files", failure("others may read /d/ca.key", "`chmod 0600 /d/ca.key`")),
    NamedCheckResult("certificates", warning(LONG_MESSAGE, "see that `holdfast node` runs")),
    NamedCheckResult("memory", ok("2.0 GiB")),
    NamedCheckResult("disk speed", SKIPPED),
    NamedCheckResult("programs", SKIPPED),
]


def test_text_report_without_wrapping() -> None:
    assert report.format_text(RESULTS, 0) == [
        "CHECK          RESULT    FOUND",
        "memory         ok        2.0 GiB",
        "2 checks       skipped   only root may read /d (disk speed, programs)",
        f"certificates   warning   {LONG_MESSAGE}",
        "                         → see that `holdfast node` runs",
        "files          failure   others may read /d/ca.key",
        "                         → `chmod 0600 /d/ca.key`",
        "",
        "1 failure, 1 warning; 2 skipped",
    ]


@pytest.mark.parametrize("width", [80, 120])
def test_text_report_fits_the_terminal(width: int) -> None:
    lines = report.format_text(RESULTS, width)
    assert max(map(len, lines[:-1])) <= width
    assert "".join(lines).replace(" ", "") == "".join(report.format_text(RESULTS, 0)).replace(
        " ", ""
    )


def test_summary_line_and_worst_status() -> None:
    assert report.format_text([RESULTS[2]], 80)[-1] == "all is well"
    assert report.format_text([RESULTS[3]], 80)[-1] == "nothing was checked; 1 skipped"
    assert report.worst_status([RESULTS[2]]) is CheckStatus.OK
    assert report.worst_status(RESULTS) is CheckStatus.FAILURE


def test_json_report() -> None:
    tree = report.to_json(check_registry().checks, RESULTS)
    assert tree["result"] == "failure"
    assert tree["checks"][0] == {
        "check": "files",
        "looksAt": "modes and owners of secrets and programs",
        "result": "failure",
        "found": "others may read /d/ca.key",
        "fix": "`chmod 0600 /d/ca.key`",
    }
    assert "fix" not in tree["checks"][2]


def test_summary_does_not_report_all_healthy_if_a_check_was_skipped() -> None:
    assert (
        report.format_text(RESULTS[2:4], 80)[-1] == "no problem in what could be checked; 1 skipped"
    )
