"""Runs the manual's transcripts, and compares the output with what the page shows.

A transcript is a code block in the language `console`. It may leave out lines of output, and cut a
line short with " ...". Words with a digit, such as times and generated names, may differ, except in
the pages that curl fetches.
"""

from __future__ import annotations

import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.machines.namespaces import ROOT

COMMAND_S = 1200
REPORT_S = 240
OMITTED = "..."
PROGRAMS = Path(sys.executable).parent
_REPORT = re.compile(r"(bin/)?holdfast (get|why|cost|deps|alerts list|storage status)\b")
"""Matches a command that changes nothing, and whose output lags behind the earlier commands."""


class TranscriptStep(NamedTuple):
    """One command of a transcript."""

    command: str
    shown: list[str]
    """The lines of its output that the page shows."""


def blocks(page: str, language: str = "console", actual: Mapping[str, str] = {}) -> list[str]:
    """Return a page's code blocks. `actual` has the test's values for those of the examples."""
    text = (ROOT / "docs" / page).read_text()
    for example, value in actual.items():
        text = text.replace(example, value)
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def steps(transcript: str) -> list[TranscriptStep]:
    """Return the steps in order. A backslash or a pipe at the end of a line continues a command."""
    parts = re.findall(r"^\$ ((?:.*[\\|]\n)*.*)\n((?:(?!\$ ).*\n)*)", transcript, re.MULTILINE)
    assert parts, f"no command in:\n{transcript}"
    return [TranscriptStep(command, output.splitlines()) for command, output in parts]


def mismatch(step: TranscriptStep, exit_code: int, output: str) -> str:
    """Return how the result of a step differs from the page, or ""."""
    if exit_code != int(any(line.startswith("error:") for line in step.shown)):
        return f"exit code {exit_code}"
    if step.command.startswith("curl"):
        return "" if output.splitlines() == step.shown else "another page"
    printed = [_without_figures(line) for line in output.splitlines()]
    missing = [line for line in step.shown if not _is_among(_without_figures(line), printed)]
    return f"not printed: {missing}" if missing else ""


def _is_among(line: str, printed: list[str]) -> bool:
    if line.endswith(OMITTED):
        return any(each.startswith(line.removesuffix(OMITTED)) for each in printed)
    return line in printed


def _without_figures(line: str) -> str:
    return " ".join("#" if re.search(r"\d", word) else word for word in line.split())


def imitate_clone(folder: Path) -> None:
    """Make an empty folder look like the reader's clone, so that no test writes into this one."""
    for name in ("ansible", "examples"):
        (folder / name).symlink_to(ROOT / name)
    (folder / "bin").mkdir()
    (folder / "bin/holdfast").symlink_to(PROGRAMS / "holdfast")


class ReaderShell:
    """A shell whose variables carry over from one command to the next."""

    def __init__(
        self, launcher: Sequence[str], folder: Path, environment: Mapping[str, str] | None = None
    ) -> None:
        """`launcher` enters a network namespace or a machine, in which `folder` must exist."""
        self._launcher, self._folder, self._environment = launcher, folder, environment

    def attempt(self, command: str) -> tuple[int, str]:
        """Run a command, and return its exit code and all its output."""
        script = f'cd "$0"; touch .vars; . ./.vars; set -a\n{command}\nexport -p >.vars'
        result = subprocess.run(
            [*self._launcher, "bash", "-euo", "pipefail", "-c", script, self._folder],
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_S,
        )
        return result.returncode, result.stdout

    def run(self, command: str) -> str:
        """Run a command that must succeed, and return its output."""
        return self.take(TranscriptStep(command, []))

    def take(self, step: TranscriptStep) -> str:
        """Run a step, which must print what the page shows, and return its output."""
        deadline = time.monotonic() + (REPORT_S if _REPORT.match(step.command) else 0)
        while True:
            exit_code, output = self.attempt(step.command)
            if not (difference := mismatch(step, exit_code, output)):
                return output
            assert time.monotonic() < deadline, f"{difference}\n$ {step.command}\n{output}"
            time.sleep(2)

    def follow(self, transcript: str) -> None:
        """Take all steps of a transcript."""
        for step in steps(transcript):
            self.take(step)
