"""What `compose config` prints, and which flags `compose up` refuses before it connects."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from holdfast.cli.main import cli

PROJECT = """
name: shop
services:
  web: {build: ., volumes: ["data:/data"], environment: {A: "${TITLE:-${SITE:+on}}$$NOT"}}
  db: {image: "db:${TAG:?}", networks: [back]}
  tool: {image: tool, profiles: [tools], volumes: ["spare:/spare"]}
volumes: {data: , spare: }
networks: {back: }
"""


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "compose.yaml").write_text(PROJECT)
    (tmp_path / ".env").write_text("TAG=17")
    monkeypatch.chdir(tmp_path)


def compose(line: str) -> Result:
    return CliRunner().invoke(cli, ["compose", *line.split()], env={"KUBECONFIG": "absent"})


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("config --services", "db web"),
        ("config --images", "db:17 shop-web"),
        ("config --volumes", "data"),
        ("--all-resources config --volumes", "data spare"),
        ("config --networks db", "back"),
        ("config --profiles", "tools"),
        ("config --services -q", ""),
    ],
)
def test_config_lists_names(line: str, expected: str) -> None:
    result = compose(line)
    assert (result.exit_code, result.stdout.split()) == (0, expected.split())


def test_config_writes_what_it_has_read_into_a_file() -> None:
    assert "TAG=17" in compose("config --environment").stdout.splitlines()
    assert not compose("config -o compose.yaml").stdout
    assert "image: db:17" in Path("compose.yaml").read_text()


def test_the_variables_are_listed_while_a_required_one_is_missing() -> None:
    Path(".env").unlink()
    found = json.loads(compose("config --variables --format=json").stdout)
    assert [[*each.values()] for each in found.values()] == [
        ["SITE", "", "on", False],
        ["TAG", "", "", True],
        ["TITLE", "${SITE:+on}", "", False],
    ]


@pytest.mark.parametrize(
    "line",
    [
        "config --volumes --images",
        "up --build --no-build",
        "up --force-recreate --no-recreate",
        "up -V --no-recreate",
        "up -d --exit-code-from=web",
        "up --wait --abort-on-container-exit",
        "up --attach=web --attach-dependencies",
        "up --abort-on-container-exit --abort-on-container-failure",
    ],
)
def test_conflicting_flags_are_refused(line: str) -> None:
    result = compose(line)
    assert (result.exit_code, "cannot be used together" in result.stderr) == (2, True)
