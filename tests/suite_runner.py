"""`bin/test --long`: run long suites one at a time, and record their results."""

from __future__ import annotations

import os
import selectors
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests import suite_results
from tests.interrupts import deferred_interrupt
from tests.suite_inputs import touches
from tests.suite_results import SuiteResult
from tests.suites import ROOT, SUITES, LongSuite, SuiteUsageError, command_lines, listing, select

FAILED, BAD_USAGE = 1, 2
TAIL_BYTES = 16 << 10


def outstanding(root: Path, suites: Sequence[LongSuite]) -> dict[LongSuite, str]:
    """Return the suites that have not passed on this tree, each with the reason."""
    results, reasons = suite_results.read(root), {}
    for suite in suites:
        result = results.get(suite.name)
        if result is None or (paths := suite_results.changes_since(root, result.commit)) is None:
            reasons[suite] = "it has no result"
        elif not result.passed:
            reasons[suite] = f"it failed on {result.commit}"
        elif path := next((path for path in paths if touches(path, suite)), ""):
            reasons[suite] = f"{path} has changed since it passed on {result.commit}"
    return reasons


def run(root: Path, suites: Sequence[LongSuite], extra: Sequence[str] = ()) -> int:
    """Run every suite, even after one has failed. A suite stops at its first failing command."""
    outcomes, status = [], 0
    for suite in suites:
        _print(f"== {suite.name}: {suite.covers}")
        started, commit, summaries = time.monotonic(), suite_results.clean_commit(root), []
        for line in command_lines(suite, extra):
            passed, output = _run_command(root, line)
            summaries.append(suite_results.summary_of(output))
            if not passed:
                status = FAILED
                break
        took_s = time.monotonic() - started
        outcomes.append(f"{suite.name} {'passed' if passed else 'FAILED'} in {took_s:.0f} s")
        if extra or not commit or commit != suite_results.clean_commit(root):
            outcomes[-1] += "; only a run without arguments or local changes is recorded"
        else:
            summary = "; ".join(filter(None, summaries))
            result = SuiteResult(commit, passed, summary, round(took_s / 60))
            suite_results.record(root, suite.name, result, (each.name for each in SUITES))
    _print("\n".join(outcomes) or "every long suite has passed on this tree")
    return status


def _run_command(root: Path, line: Sequence[str]) -> tuple[bool, str]:
    """Show a command's output. Return whether it has succeeded, and the end of that output."""
    tail = b""
    with (
        deferred_interrupt(),
        subprocess.Popen(line, cwd=root, stdout=subprocess.PIPE) as process,
        selectors.DefaultSelector() as selector,
    ):
        selector.register(process.stdout, selectors.EVENT_READ)
        # A daemon that the command leaves behind may keep the pipe open.
        while process.poll() is None or selector.select(0):
            if selector.select(1):
                if not (data := os.read(process.stdout.fileno(), TAIL_BYTES)):
                    break
                sys.stdout.buffer.write(data)
                sys.stdout.flush()
                tail = (tail + data)[-TAIL_BYTES:]
    return process.returncode == 0, tail.decode(errors="replace")


def _check_prerequisites(suites: Sequence[LongSuite]) -> None:
    for suite in suites:
        if os.geteuid():
            raise SuiteUsageError(f"the long suite {suite.name} must be run as root")
        if suite.needs_go and not shutil.which("go"):
            raise SuiteUsageError(f"the long suite {suite.name} needs a current Go on the PATH")


def _print(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def _to_run(arguments: Sequence[str]) -> tuple[list[LongSuite], list[str]]:
    if list(arguments) != ["--all"]:
        suites, extra = select(arguments)
    elif suite_results.clean_commit(ROOT):
        failed = {name for name, last in suite_results.read(ROOT).items() if not last.passed}
        suites, extra = sorted(outstanding(ROOT, SUITES), key=lambda each: each.name in failed), []
    else:
        raise SuiteUsageError("--all records results, so commit the changes that git status lists")
    _check_prerequisites(suites)
    return suites, extra


def main(*words: str) -> int:
    """Return the exit status. After "packages", only print the packages that the suites need."""
    match words:
        case ("run",):
            _print(listing())
        case "run", "--outstanding":
            reasons = outstanding(ROOT, SUITES)
            sys.stdout.writelines(f"{suite.name}: {reason}\n" for suite, reason in reasons.items())
            return FAILED if reasons else 0
        case "run", "--touched", *commit:
            if (paths := suite_results.changes_since(ROOT, " ".join(commit) or "HEAD")) is None:
                raise SuiteUsageError("--touched takes one commit of this clone, such as main")
            _print(" ".join(s.name for s in SUITES if any(touches(path, s) for path in paths)))
        case "packages", *arguments:
            suites, _ = _to_run(arguments)
            _print(" ".join(dict.fromkeys(pair for suite in suites for pair in suite.packages)))
        case _:
            return run(ROOT, *_to_run(words[1:]))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(*sys.argv[1:]))
    except SuiteUsageError as error:
        sys.stderr.write(f"holdfast: {error}\n")
        sys.exit(BAD_USAGE)
    except KeyboardInterrupt:
        sys.exit(130)
