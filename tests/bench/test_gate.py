"""Test when the comparison of instruction counts fails the release gate."""

from __future__ import annotations

import os

import pytest

from bench import against, gate, instructions
from bench.results import Measurement
from tests.suite_results import summary_of


def counts(**changed: float) -> list[Measurement]:
    values = dict.fromkeys(instructions.PARTS, 1000.0) | changed
    return [Measurement(f"instructions.{name}", values[name], "instructions") for name in values]


@pytest.mark.parametrize(
    ("theirs", "ours", "failing"),
    [
        (counts(), counts(), []),
        (counts(), counts(create=1009, pod=500), []),
        (counts(), counts(create=1011, pod=500), ["create"]),
        (counts(), counts(pod=1050, gateway=1050), ["pod", "gateway"]),
        (counts(), counts(watch=2000) + counts() * 2, []),
        (counts(), counts(watch=1011) * 2 + counts(watch=1), ["watch"]),
        (counts(), counts()[1:], ["pod"]),
        (counts()[1:], counts(), ["pod"]),
        (counts(pod=0), counts(watch=0), ["pod", "watch"]),
        ([], [], list(instructions.PARTS)),
    ],
)
def test_a_median_beyond_the_noise_or_a_missing_count_fails(
    theirs: list[Measurement], ours: list[Measurement], failing: list[str]
) -> None:
    assert [text.split()[0] for text in gate.failures(gate.changes(theirs, ours))] == failing


@pytest.mark.parametrize(
    ("create", "has_failed", "code"), [(1000, False, 0), (1100, False, 1), (1000, True, 1)]
)
def test_the_command_reports_to_the_suite_runner(
    create: int,
    has_failed: bool,
    code: int,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    measured = counts(), counts(pod=980, create=create), has_failed
    monkeypatch.setattr(against, "resolve", str)
    monkeypatch.setattr(against, "measure", lambda *_: measured)
    monkeypatch.setattr("sys.argv", ["gate", "ae7da7db"])
    monkeypatch.setenv("PATH", os.environ["PATH"])  # The command changes it.
    assert gate.main() == code
    assert summary_of(capsys.readouterr().out).startswith("pod 2.0 % fewer, create ")
