"""`bin/test --long`: run long suites one at a time, and record their results."""

from __future__ import annotations

import os
import selectors
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from tests import suite_results, suite_sets
from tests.suite_gate import GATE, SHORT
from tests.suite_inputs import touches
from tests.suite_results import REPORT, RESULTS, SuiteResult
from tests.suite_sets import SuiteUsageError
from tests.suites import ROOT, SUITES, LongSuite, command_lines
from tests.support.interrupts import deferred_interrupt

FAILED, BAD_USAGE = 1, 2
TAIL_BYTES = 16 << 10


def run(
    root: Path, forms: Sequence[LongSuite], extra: Sequence[str] = (), is_set: bool = False
) -> int:
    """Run every form, even after one has failed. `is_set` is true for --gate and --nightly."""
    commit, began_at = suite_results.tested_commit(root), time.monotonic()
    outcomes, status = [], 0
    for index, form in enumerate(forms):
        left = f"about {suite_sets.minutes_of(forms[index:])} minutes left"
        _print(f"== {form.name} ({index + 1} of {len(forms)}, {left}): {form.covers}")
        started_at, was_clean = time.monotonic(), suite_results.is_clean(root)
        passed, summary = _run_form(root, form, extra, suite_sets.seed_of(commit))
        took_s = time.monotonic() - started_at
        outcomes.append(f"{form.name} {'passed' if passed else 'FAILED'} in {took_s:.0f} s")
        if not passed:
            status = FAILED
        is_unchanged = suite_results.is_clean(root) and commit == suite_results.tested_commit(root)
        if was_clean and is_unchanged and not extra:
            _record(root, form, SuiteResult(commit, passed, summary, round(took_s / 60)), is_set)
        elif is_set:
            outcomes[-1] += "; it is not recorded, because the files changed during the run"
            status = FAILED
    if not forms:
        outcomes.append(f"every form of this set has already passed on {commit}")
    elif is_set:
        minutes = (time.monotonic() - began_at) / 60
        outcomes.append(f"that took {minutes:.0f} minutes on {commit}; commit the results")
        outcomes.append(f"the report is in {REPORT}")
    _print("\n".join(outcomes))
    return status


def _run_form(root: Path, form: LongSuite, extra: Sequence[str], seed: int) -> tuple[bool, str]:
    """Run a form up to its first failing command. Return whether it passed, and its summary."""
    summaries = []
    for line in command_lines(form, extra, seed):
        _print(f"$ {shlex.join(line)}")
        passed, output = _run_command(root, line)
        summaries.append(suite_results.summary_of(output))
        if not passed:
            break
    return passed, "; ".join(filter(None, summaries))


def _record(root: Path, form: LongSuite, result: SuiteResult, is_set: bool) -> None:
    """Record a set's result. A run by name counts only if it finds or clears a nightly failure."""
    last = suite_results.read(root / RESULTS).get(form.name)
    had_passed = last is None or last.passed
    if not is_set and (form.name.endswith(SHORT) or result.passed == had_passed):
        return
    if last and last.commit == result.commit:
        result = result._replace(earlier_failures=last.earlier_failures + (not last.passed))
    suite_results.record(root, {form.name: result})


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


def _to_run(arguments: Sequence[str]) -> tuple[list[LongSuite], list[str], bool]:
    """Return the arguments of `run`. A set resumes: it leaves out what passed on this commit."""
    match arguments:
        case ["--gate"]:
            forms = GATE
        case ["--nightly" | "--all"]:
            forms = SUITES
        case ["--nightly", "--shard", *shard]:
            forms = suite_sets.shard(" ".join(shard))
        case _:
            return (*suite_sets.select(arguments), False)
    if not suite_results.is_clean(ROOT):
        raise SuiteUsageError(
            f"{arguments[0]} records results, so commit the changes that git status lists"
        )
    results, commit = suite_results.read(ROOT / RESULTS), suite_results.tested_commit(ROOT)
    return suite_sets.not_passed(forms, results, commit), [], True


def _print_touched(commit: str) -> None:
    """Print only the names on standard output, so that a shell can pass them on."""
    if (paths := suite_results.changes_since(ROOT, commit)) is None:
        raise SuiteUsageError("--touched takes one commit of this clone, such as main")
    touched = [form for form in suite_sets.FORMS if any(touches(path, form) for path in paths)]
    short = [form for form in touched if form in GATE]
    names = [form.name for form in short]
    others = [form.name for form in touched if not {form.name, form.name + SHORT} & set(names)]
    _print(" ".join(names))
    sys.stderr.write(f"holdfast: these take about {suite_sets.minutes_of(short)} minutes\n")
    if others:
        sys.stderr.write(f"holdfast: the changes also touch the full forms of {' '.join(others)}\n")


def _merge(files: Sequence[str]) -> None:
    try:
        suite_results.merge(ROOT, [Path(file) for file in files])
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise SuiteUsageError(f"--merge takes the shards' copies of {RESULTS}: {error}") from None


def main(*words: str) -> int:
    """Return the exit status. After "packages", only print the packages that the suites need."""
    match words:
        case ("run",):
            _print(suite_sets.listing())
        case "run", "--outstanding":
            results = suite_results.read(ROOT / RESULTS)
            reasons = suite_sets.outstanding(results, suite_results.tested_commit(ROOT))
            if not suite_results.is_clean(ROOT):
                reasons["git status"] = "it lists changes that are not committed"
            sys.stdout.write("".join(f"{name}: {reason}\n" for name, reason in reasons.items()))
            return FAILED if reasons else 0
        case "run", "--touched", *commit:
            _print_touched(" ".join(commit) or "HEAD")
        case "run", "--merge", *files if files:
            _merge(files)
        case "packages", *arguments:
            forms, _, _ = _to_run(arguments)
            _check_prerequisites(forms)
            _print(" ".join(dict.fromkeys(pair for form in forms for pair in form.packages)))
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
