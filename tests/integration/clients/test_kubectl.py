"""Run the kubectl commands in commands.txt against real containers, and check their output.

They run with the host's kubectl. They also run with the version that matches Holdfast's Kubernetes
API, if you have built it with `python -m tests.clients.kubectl`.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.clients import kubectl
from tests.support.cluster import Cluster, started_cluster
from tests.support.waiting import until

HERE = Path(__file__).parent
MANIFESTS = HERE / "manifests"
EDITOR = "sed -i s/one/two/"
pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]


class Command(NamedTuple):
    """A command from commands.txt."""

    sign: str
    """What to expect: "$" success, "!" failure, or "~" success after retries."""
    text: str
    lines: list[str]
    """The expected lines of output."""


def _parse_sections() -> dict[str, list[Command]]:
    """Parse commands.txt into its commands, by section heading."""
    sections: dict[str, list[Command]] = {}
    commands: list[Command] = []
    for line in (HERE / "commands.txt").read_text().splitlines():
        if line.startswith("## "):
            commands = sections[line.removeprefix("## ")] = []
        elif line[:2] in ("$ ", "! ", "~ "):
            commands.append(Command(line[0], line[2:], []))
        elif line and not line.startswith("#"):
            commands[-1].lines.append(line)
    return sections


SECTIONS = _parse_sections()


@pytest.fixture(scope="module")
def local_cluster() -> Iterator[Cluster]:
    with started_cluster() as lab:
        yield lab


@pytest.mark.parametrize("program", kubectl.programs(), ids=lambda path: path.parent.name)
@pytest.mark.parametrize("section", SECTIONS)
def test_commands(local_cluster: Cluster, program: Path, section: str) -> None:
    namespace = f"{section}-{program.parent.name}".replace(" ", "-").replace(".", "-")
    local_cluster.holdfast("create", "namespace", namespace)
    node = local_cluster.holdfast("get", "nodes", "-o", "name").strip().removeprefix("node/")
    kubectl_argv = ["env", f"KUBE_EDITOR={EDITOR}", str(program), "--namespace", namespace]

    def expand(text: str) -> str:
        """Replace "{here}" with the test's namespace and "{node}" with the node's name."""
        return text.replace("{here}", namespace).replace("{node}", node)

    for sign, text, lines in SECTIONS[section]:
        words = shlex.split(expand(text))
        words = [str(MANIFESTS / word) if (MANIFESTS / word).exists() else word for word in words]
        wanted = [expand(line) for line in lines]

        def find_mismatch(
            words: list[str] = words, wanted: list[str] = wanted, sign: str = sign
        ) -> str:
            result = local_cluster.attempt(*kubectl_argv, *words)
            printed = result.stdout + result.stderr
            if bool(result.returncode) is not (sign == "!"):
                return f"exit code {result.returncode}\n{printed}"
            line = _first_missing_line(printed, wanted)
            return "" if line is None else f"no line {line!r} in\n{printed}"

        if sign == "~":
            try:
                until(lambda find_mismatch=find_mismatch: not find_mismatch(), text)
            except AssertionError as timeout_error:
                timeout_error.add_note(find_mismatch())
                raise
        else:
            assert not (mismatch := find_mismatch()), f"kubectl {text}: {mismatch}"


def _first_missing_line(printed: str, expected: list[str]) -> str | None:
    """Return the first expected line that does not appear in order, or None."""
    lines = iter([" ".join(line.split()) for line in printed.splitlines()])
    for line in expected:
        pattern = re.escape(line).replace("…", ".*")
        if not any(re.fullmatch(pattern, printed_line) for printed_line in lines):
            return line
    return None
