"""Tests for the Raft script runner: the file format, output comparison and error reporting.

A script is a data-driven test in the format of etcd-io/raft: a command, `----` and the expected
output.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.control.raft.scripts.comparison import difference, significant
from tests.control.raft.scripts.datadriven import Argument, ScriptError, parse, rewrite
from tests.control.raft.scripts.describe import quoted
from tests.control.raft.scripts.runs import collect, kind, run

ROOT = Path(__file__).parents[3]

SAMPLE_SCRIPT = """# a comment

first 1 key=value list=(1, 2,3) none=()
some input
and more
----
one
two

second \\
  go on
----
----
one

two
----
----

third
----
"""


def test_blocks() -> None:
    first, second, third = parse(SAMPLE_SCRIPT)
    assert (first.command, first.line) == ("first", 3)
    assert first.arguments == (
        Argument("1"),
        Argument("key", ("value",)),
        Argument("list", ("1", "2", "3")),
        Argument("none"),
    )
    assert first.input == "some input\nand more"
    assert first.expected == ("one", "two")
    assert first.option("key") == "value"
    assert first.option("absent") is None
    assert second.argv() == ("go", "on")
    assert second.expected == ("one", "", "two")
    assert (third.command, third.expected) == ("third", ())


def test_rewriting_with_the_expected_output_changes_nothing() -> None:
    assert (
        rewrite(SAMPLE_SCRIPT, [list(block.expected) for block in parse(SAMPLE_SCRIPT)])
        == SAMPLE_SCRIPT
    )


def test_rewriting_replaces_the_expected_output_only() -> None:
    text = rewrite("# why\na\n----\nold\nold\n\nb\n----\nx\n", [["new"], ["x", "", "y"]])
    assert text == "# why\na\n----\nnew\n\nb\n----\n----\nx\n\ny\n----\n----\n"


@pytest.mark.parametrize(
    ("text", "message_part"),
    [
        ("a\n\nb\n", "line 1: no ----"),
        ("a\n----\n----\nx\n----\n", "line 3: the double ---- is not closed"),
        ("a\n----\n----\nx\n----\n----\ny\n", "line 7: text after a double ----"),
    ],
)
def test_a_bad_script_is_refused(text: str, message_part: str) -> None:
    with pytest.raises(ScriptError, match=message_part):
        parse(text)


@pytest.mark.parametrize(
    ("lines", "remaining"),
    [
        ([], ["ok"]),
        (["", "  "], ["ok"]),
        (["INFO a", "  DEBUG b", "WARN c", "ERROR d", "FATAL e"], ["ok"]),
        (["INFORM a", "x INFO b", "INFO"], ["INFORM a", "x INFO b", "INFO"]),
        (["a", "", "  b"], ["a", "  b"]),
    ],
)
def test_log_lines_and_blank_lines_are_ignored(lines: list[str], remaining: list[str]) -> None:
    """If no significant line remains, the output counts as "ok"."""
    assert significant(lines) == remaining


@pytest.mark.parametrize(
    ("expected", "actual", "equal"),
    [
        (["ok"], [], True),
        (["ok"], ["INFO x"], True),
        (["a", "INFO x", "b"], ["a", "", "b"], True),
        (["a"], [" a"], False),
        (["a"], ["a "], False),
        (["a", "b"], ["b", "a"], False),
        (["a"], ["a", "a"], False),
        (["ok"], ["a"], False),
    ],
)
def test_difference(expected: list[str], actual: list[str], equal: bool) -> None:
    assert (difference(expected, actual, "t") == []) is equal


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"", '""'),
        (b"abc", '"abc"'),
        (b'a"b\\c', r'"a\"b\\c"'),
        (b"\n\t\x00\x7f", r'"\n\t\x00\x7f"'),
        (b"\xff\xc3", r'"\xff\xc3"'),
        ("grün".encode(), '"grün"'),
        ("\u200b".encode(), r'"\u200b"'),
    ],
)
def test_data_is_quoted(data: bytes, text: str) -> None:
    assert quoted(data) == text


def test_script_kind_comes_from_the_folder_name() -> None:
    assert kind(Path("/x/quorum/a.txt")) == "quorum"
    assert kind(Path("/x/quorum/testdata/a.txt")) == "quorum"
    assert kind(Path("/quorum/interaction/a.txt")) == "interaction"
    with pytest.raises(ScriptError, match="no folder above it"):
        kind(Path("/x/other/a.txt"))


def _script(folder: Path, text: str, script_kind: str = "interaction") -> Path:
    (folder / script_kind).mkdir(exist_ok=True)
    path = folder / script_kind / "script.txt"
    path.write_text(text)
    return path


@pytest.mark.parametrize(
    ("text", "message_part"),
    [
        ("", "holds no command"),
        ("campaign 1\n----\nok\n", "script.txt:1 (campaign): there is no member 1"),
        ("add-nodes 1 speed=9\n----\nok\n", "(add-nodes): no option speed"),
        ("add-nodes 1 prevote=maybe\n----\nok\n", "maybe is neither true nor false"),
        (
            "add-nodes 1\n----\nok\n\ncrash 1\n----\nok\n\ntick-election 1\n----\nok\n",
            "script.txt:9 (tick-election): member 1 has crashed",
        ),
        ("add-nodes many\n----\nok\n", "(add-nodes): many is no number"),
        ("add-nodes\n----\nok\n", "(add-nodes): add-nodes needs 1 numbers"),
        ("deliver-msgs 1 type=MsgNone\n----\nok\n", "unknown message type MsgNone"),
        ("deliver-msgs 1 drop=(1)\n----\nok\n", "can't both deliver and drop msgs to 1"),
    ],
)
def test_runner_reports_script_errors(text: str, message_part: str, tmp_path: Path) -> None:
    assert message_part in run(_script(tmp_path, text)).problem


@pytest.mark.parametrize(
    ("command", "printed"),
    [
        ("dance", "unknown command"),
        ("log-level loud", "log levels must be either of [DEBUG INFO WARN ERROR FATAL NONE]"),
        ("add-nodes 1 voters=(1) index=1", "index must be specified as > 1 due to bootstrap"),
        ("add-nodes 1 read-only=perhaps", 'invalid read-only option "perhaps"'),
        ("_breakpoint", "ok"),
        ("raft-state", "ok"),
        ("propose-conf-change 1\nx1", "unknown input: x1"),
        ("propose-conf-change 1\nv", "unknown token v"),
        ("propose-conf-change 1 transition=odd\nv1", "unknown transition odd"),
        (
            "propose-conf-change 1 v1=true\nv1 v2",
            "v1 conf change can only have one operation and no transition",
        ),
    ],
)
def test_command_errors_appear_in_the_script_output(
    command: str, printed: str, tmp_path: Path
) -> None:
    setup = "add-nodes 1 voters=(1) index=3\n----\nok\n\n"
    if command == "raft-state":
        setup = ""
    outcome = run(_script(tmp_path, f"{setup}{command}\n----\n{printed}\n"))
    assert not outcome.problem, outcome.problem


def test_errors_are_printed_at_log_level_none(tmp_path: Path) -> None:
    quiet_script = "log-level none\n----\nok\n\nadd-nodes 1 voters=(1) index=3\n----\nok\n\n"
    text = (
        quiet_script
        + "propose 1 x\n----\nthis member cannot take a proposal now\n\nraft-state\n----\nok\n"
    )
    outcome = run(_script(tmp_path, text))
    assert not outcome.problem, outcome.problem


def test_paths(tmp_path: Path) -> None:
    script = _script(tmp_path, "a\n----\n")
    assert collect([tmp_path]) == [script]
    assert collect([script]) == [script]
    with pytest.raises(ScriptError, match="does not exist"):
        collect([tmp_path / "absent"])
    (tmp_path / "empty").mkdir()
    with pytest.raises(ScriptError, match="holds no script"):
        collect([tmp_path / "empty"])


def _command(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "tests.control.raft.scripts", *arguments],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
        timeout=30,
    )


def test_the_command_line_shows_a_difference(tmp_path: Path) -> None:
    path = _script(tmp_path, "simple\nv1\n----\nvoters=(2)\n", "confchange")
    result = _command(str(path))
    assert result.returncode == 1
    assert "-voters=(2)\n+voters=(1)\n" in result.stdout
    assert "1 of 1 scripts differ" in result.stdout


def test_command_line_succeeds_and_rewrites_only_local_scripts(tmp_path: Path) -> None:
    expected = "voters=(1)\n1: StateProbe match=0 next=1\n"
    path = _script(tmp_path, f"simple\nv1\n----\n{expected}", "confchange")
    result = _command(str(path))
    assert (result.returncode, result.stdout) == (
        0,
        "1 scripts, 1 commands on memory: all as expected\n",
    )
    result = _command("--rewrite", str(path))
    assert result.returncode == 2
    assert "is not ours" in result.stderr
