"""Compare how Holdfast and the real `docker compose config` read many spellings of each key.

Every service must be read alike, and convert into objects that the API server accepts.
"""

from __future__ import annotations

import json
import random
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.applications.compose import projects
from holdfast.applications.compose.description import DescribeOptions
from tests.applications.compose import compiling, corpus
from tests.clients import conda
from tests.support.world import World

pytestmark = [
    pytest.mark.skipif(not conda.available("docker-compose"), reason="needs docker-compose"),
    pytest.mark.timeout(300),
]

LINES = (corpus.ROOT / "spellings.txt").read_text().splitlines()
SPELLINGS = [line for line in LINES if line[:1].isalpha()]
REFUSED = [line.removeprefix("! ") for line in LINES if line.startswith("! ")]
UNSAFE = [line.removeprefix("? ") for line in LINES if line.startswith("? ")]
REFORMATTED = [line.removeprefix("~ ") for line in LINES if line.startswith("~ ")]
BATCH = 100
HEADER = """
name: spellings
volumes:
  vol:
  Odd_Name.1: {labels: [a]}
  outer: {external: {name: Their_Volume}}
  flagged: {external: "false", name: "1"}
  bound: {driver: local, driver_opts: {type: none, o: bind, device: ./b}}
  remote: {driver_opts: {type: nfs, o: "addr=192.0.2.1,rw", device: ":/b"}}
  memory: {driver_opts: {type: tmpfs, device: tmpfs}}
networks: {net: , Odd_Name.1: {}, outer: {external: true}, inner: {internal: "true"}}
secrets: {key: {file: text}, Odd_Name.1: {environment: HOME}, outer: {external: true}}
configs: {conf: {file: ./text}, empty: {content: " "}}
services:
  base: {image: base}
  job: {image: job}
  vpn: {image: vpn}
"""
EXCLUSIVE = (
    {"networks", "network_mode", "ipc", "sysctls"},
    {"deploy", "scale", "cpus", "mem_limit", "mem_reservation", "pids_limit"},
    {"volumes", "tmpfs"},
    {"security_opt", "privileged", "cap_add"},
)
"""Sets of keys whose values may be rejected in combination."""
COMMAND_PARTS = (
    *("a", "é", "2", "10", "-x=", "#", "*", "$$A", "{}", "\u00a0", " ", " ", " ", " ", "\t", "\n"),
    *("''", '""', "'a  b'", r"'\n'", "'\"'", '"a;b"', r'"\"\t\q"', '"`"', '"(\'"', '"3"'),
    *(r"\ ", r"\n", r"\;", r"\'", "\\\n", r"\\a", "`a 'b' | c`", r"`\``", '$$(a "b" >c)'),
    *(">", "2>&1", "<", "&&", ";", "|"),
)


def _write(directory: Path, services: Sequence[Sequence[str]]) -> None:
    (directory / "text").write_text("FROM_FILE='a b'\n")
    blocks = (
        "\n    ".join((f"  s{index}:", "image: app", *lines))
        for index, lines in enumerate(services)
    )
    (directory / "compose.yaml").write_text(HEADER + "\n".join(blocks))


def _reference(directory: Path) -> Any:
    command = [str(conda.program("docker-compose")), "config", "--format=json"]
    result = subprocess.run(
        command, cwd=directory, env=corpus.ENVIRONMENT, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def _compare(directory: Path, services: Sequence[Sequence[str]]) -> None:
    _write(directory, services)
    expected, project = _reference(directory), corpus.load(directory)
    actual = projects.escape_dollars(project.subset(project.select()))
    for index, lines in enumerate(services):
        assert actual["services"][f"s{index}"] == expected["services"][f"s{index}"], lines
    assert actual == expected


async def _create_objects(
    directory: Path, *, shares_files: bool = False, is_portable: bool = False
) -> None:
    options, world = DescribeOptions(shares_files=shares_files), await World().boot()
    converted = compiling.project(directory, options, **compiling.PORTABLE if is_portable else {})
    for tree in converted.objects.values():
        await world.create(codec.decode_object(tree)[0].resource, tree)


@pytest.mark.parametrize("start", range(0, len(SPELLINGS), BATCH))
async def test_each_spelling(tmp_path: Path, start: int) -> None:
    _compare(tmp_path, [[line] for line in SPELLINGS[start : start + BATCH]])
    await _create_objects(tmp_path)


@pytest.mark.parametrize("seed", range(4))
async def test_combinations_of_spellings(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    choices: dict[str, list[str]] = {}
    for line in SPELLINGS:
        key = line.partition(":")[0]
        # A name must be unique, and a service in another's pod has no ports or replicas of its own.
        if key != "container_name" and "service:vpn" not in line:
            slot = next((min(keys) for keys in EXCLUSIVE if key in keys), key)
            choices.setdefault(slot, []).append(line)
    services = [
        [rng.choice(lines) for lines in choices.values() if rng.random() < 0.5] for _ in range(40)
    ]
    _compare(tmp_path, services)
    await _create_objects(tmp_path, shares_files=bool(seed % 2), is_portable=seed < 2)


@pytest.mark.parametrize("seed", range(2))
def test_generated_commands(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    texts = ("".join(rng.choices(COMMAND_PARTS, k=rng.randint(1, 9))) for _ in range(400))
    _compare(tmp_path, [[f"command: {json.dumps(text)}"] for text in texts])


async def test_what_compose_reformats_is_converted_too(tmp_path: Path) -> None:
    _write(tmp_path, [[line] for line in REFORMATTED])
    _reference(tmp_path)
    await _create_objects(tmp_path)


async def test_what_would_be_unsafe_is_refused_in_one_message(tmp_path: Path) -> None:
    _compare(tmp_path, [[line] for line in UNSAFE])
    with pytest.raises(ApiError) as error:
        await _create_objects(tmp_path)
    for index, line in enumerate(UNSAFE):
        assert f"services.s{index}.{line.partition(':')[0]}" in error.value.message


async def test_what_cannot_run_is_refused_with_its_place_in_the_file(tmp_path: Path) -> None:
    _write(tmp_path, [[line] for line in REFUSED])
    _reference(tmp_path)
    for line in REFUSED:
        _write(tmp_path, [[line]])
        with pytest.raises(ApiError, match=r"compose\.yaml: (services\.s0\.\w+|line \d+|\./a)"):
            await _create_objects(tmp_path)
