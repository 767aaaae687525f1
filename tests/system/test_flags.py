"""Test that programs accept unambiguous prefixes of flags, and exit with 2 on a usage error."""

from __future__ import annotations

import click
import pytest

from holdfast.system.process.flags import SETTINGS, ProgramCommand


@click.command("sample", cls=ProgramCommand, context_settings=SETTINGS)
@click.option("--join", default="")
@click.option("--join-file", default="")
@click.option("--grace", default=0)
@click.option("--cleanup", is_flag=True)
def command(**_: object) -> None:
    pass


@pytest.mark.parametrize(
    ("arguments", "name", "value"),
    [
        (["--join", "a"], "join", "a"),
        (["--join", ""], "join", ""),
        (["--join-f", "a"], "join_file", "a"),
        (["--join-f=a=b"], "join_file", "a=b"),
        (["--join=--cl"], "join", "--cl"),
        (["--cl", "--g", "-1"], "grace", -1),
        (["--g", "1", "--cl"], "cleanup", True),
    ],
)
def test_flags_may_be_abbreviated(arguments: list[str], name: str, value: object) -> None:
    assert getattr(command.parse(arguments), name) == value


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--jo", "a"], "ambiguous: --join, --join-file"),
        (["--join", "--cleanup"], "requires an argument"),
        (["--join"], "requires an argument"),
        (["--other"], "No such option"),
        (["--grace", "x"], "not a valid integer"),
        (["word"], "unexpected extra argument"),
    ],
)
def test_usage_errors(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert command.run(arguments) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("flag", ["-h", "--he", "--help"])
def test_help(flag: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert command.run([flag]) == 0
    assert capsys.readouterr().out.startswith("Usage: holdfast sample")
