"""Every test is in the quick run or in exactly one long suite, and `bin/test --long` finds it.

The quick run is `bin/test --all`. The long suites are listed in tests/suites.py.
"""

from __future__ import annotations

import re
import shlex
import subprocess
import sys

import pytest

from tests.suite_sets import FORMS, select
from tests.suites import SUITES, LongSuite, command_lines, suites_of
from tests.tidy.source import ROOT

ENTRIES = [(suite.name, entry) for suite in SUITES for entry in suite.tests]


def _run_long(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([ROOT / "bin/test", "--long", *arguments], capture_output=True, text=True)


@pytest.mark.parametrize(("name", "entry"), ENTRIES)
def test_no_test_is_in_two_suites(name: str, entry: str) -> None:
    assert suites_of(entry) == [name]


@pytest.mark.timeout(300)
def test_the_tests_that_the_quick_run_leaves_out_are_those_of_the_long_suites() -> None:
    def collected(*arguments: str) -> list[str]:
        command = [sys.executable, "-m", "pytest", "--collect-only", "-q", *arguments]
        result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
        assert result.returncode == 0, result.stdout + result.stderr
        return sorted(line for line in result.stdout.splitlines() if "::" in line)

    files = {entry.partition("::")[0] for _, entry in ENTRIES}
    assert collected("-m", "long", *files) == collected(*(entry for _, entry in ENTRIES))


def test_the_quick_run_leaves_out_only_long_tests() -> None:
    script = (ROOT / "bin/test").read_text()
    assert re.findall(r"-m '(.*?)'", script) == [
        "not integration and not long",
        "integration and not long",
    ]
    assert re.findall(r"--(?:ignore|deselect)[ =](\S+)", script) == ["tests/tidy"]
    assert "pytest -q tests/tidy" in (ROOT / "bin/check").read_text()


def test_only_the_table_of_suites_marks_tests_as_long() -> None:
    files = (ROOT / "tests").rglob("*.py")
    marked = [str(file) for file in files if re.search(r"mark\.long\b", file.read_text())]
    assert not marked, f"name these tests in tests/suites.py, or nothing runs them: {marked}"


@pytest.mark.parametrize("suite", FORMS, ids=lambda suite: suite.name)
def test_a_suite_runs_something_that_exists(suite: LongSuite) -> None:
    assert suite.tests or suite.commands
    for path, _, name in (entry.partition("::") for entry in suite.tests):
        assert (ROOT / path).exists()
        assert not name or f"def {name.partition('[')[0]}(" in (ROOT / path).read_text()
    for program, *arguments in map(shlex.split, suite.commands):
        if program == "python" and arguments[0] == "-m" and arguments[1] != "pytest":
            path = ROOT / arguments[1].replace(".", "/")
            assert path.with_suffix(".py").exists() or (path / "__main__.py").exists()
        elif program != "python":
            assert (ROOT / program).exists()


def test_without_names_each_suite_is_listed_once_with_its_duration() -> None:
    result = _run_long()
    assert result.returncode == 0, result.stderr
    names = re.findall(r"^(\S+) +\d+ min  \S", result.stdout, re.MULTILINE)
    assert names == list(dict.fromkeys(form.name for form in FORMS))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["seeds", "nonsense"], "there is no long suite 'nonsense'; choose from "),
        (["seeds", "etcd", "--", "-x"], "arguments after -- need the name of exactly one"),
        (["--nightly", "--shard", "7/6"], "--shard takes one of at most "),
        (["--gate", "chaos"], "--gate cannot be used like this"),
        (["--merge", "README.md"], "--merge takes the shards' copies of "),
    ],
)
def test_bad_usage_gets_one_sentence_and_runs_nothing(arguments: list[str], message: str) -> None:
    result = _run_long(*arguments)
    assert (result.returncode, result.stdout) == (2, "")
    (line,) = result.stderr.splitlines()
    assert line.startswith(f"holdfast: {message}")


def test_arguments_go_to_the_last_command() -> None:
    (suite,), extra = select(["seeds", "--", "-x"])
    *before, last = command_lines(suite, extra)
    commands = [command.replace("python", sys.executable, 1) for command in suite.commands]
    assert before == [shlex.split(command) for command in commands]
    assert (last[0], last[-1]) == (sys.executable, "-x")
