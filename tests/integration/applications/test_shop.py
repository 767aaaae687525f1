"""Run the commands of docs/guides/shop.md exactly as written, and compare their output."""

from __future__ import annotations

import re
import shlex
from typing import NamedTuple

import pytest

from tests.machines.light.clusters import Cluster, cluster, node_address
from tests.machines.light.waiting import until
from tests.machines.namespaces import ROOT

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

COMMAND_S = 360
OMITTED = "..."
ASSIGNMENT = re.compile(r"([A-Z]+)=")
REPORT = re.compile(r" (get slo|cost|deps) ")
"""Matches a command whose output lags behind the pods, or differs while the objective adds one."""


class WalkthroughStep(NamedTuple):
    """A command of the walkthrough."""

    command: str
    shown: list[str]
    """The lines of its output that the page shows."""


def walkthrough() -> list[WalkthroughStep]:
    """Return the steps in order. A backslash or a pipe at the end of a line continues a command."""
    text = (ROOT / "docs/guides/shop.md").read_text()
    transcript = "".join(re.findall(r"```console\n(.*?)```", text, re.DOTALL))
    parts = re.findall(r"^\$ ((?:.*[\\|]\n)*.*)\n((?:(?!\$ ).*\n)*)", transcript, re.MULTILINE)
    return [WalkthroughStep(command, output.splitlines()) for command, output in parts]


def without_figures(line: str) -> str:
    """Return a line without its measurements, generated names and column widths."""
    return " ".join("#" if re.search(r"\d", word) else word for word in line.split())


def mismatch(lab: Cluster, step: WalkthroughStep, assignments: list[str]) -> str:
    """Run a step, and return how its result differs from the page, or ""."""
    script = "\n".join(["exec 2>&1", *assignments, step.command])
    result = lab.attempt("bash", "-euo", "pipefail", "-c", script, timeout_s=COMMAND_S)
    lines = result.stdout.splitlines()
    report = f"$ {step.command}\n{result.stdout}"
    expected_code = int(any(line.startswith("error:") for line in step.shown))
    if result.returncode != expected_code:
        return f"exit code {result.returncode}:\n{report}"
    if step.command.startswith("curl"):
        return "" if lines == step.shown else f"another page:\n{report}"
    printed = {*map(without_figures, lines), OMITTED}
    missing = [line for line in step.shown if without_figures(line) not in printed]
    return f"not printed: {missing}\n{report}" if missing else ""


def wait_for_report(lab: Cluster, step: WalkthroughStep) -> None:
    """Repeat a step until its output matches the page."""
    until(lambda: not mismatch(lab, step, []), f"the output of: {step.command}")


def test_the_walkthrough_prints_what_it_shows() -> None:
    assignments: list[str] = []
    with cluster() as lab, node_address(lab):
        for step in walkthrough():
            if match := ASSIGNMENT.match(step.command):
                value = lab.run("bash", "-euc", f'{step.command}\nprintf %s "${match[1]}"')
                assignments.append(f"{match[1]}={shlex.quote(value)}")
            elif REPORT.search(step.command):
                wait_for_report(lab, step)
            else:
                difference = mismatch(lab, step, assignments)
                assert not difference, difference
