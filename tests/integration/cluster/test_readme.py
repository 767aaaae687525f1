"""Run the commands of the README's tour exactly as written."""

from __future__ import annotations

import pytest

from tests.machines.light.examples import command
from tests.support.cluster import cluster
from tests.support.readme import tour

pytestmark = [pytest.mark.integration, pytest.mark.timeout(240)]


def test_the_tour_has_its_commands() -> None:
    lines = tour()
    assert any(line.startswith("bin/holdfast up --detach") for line in lines)
    assert any("apply -f examples/web.yaml" in line for line in lines)


def test_every_command_of_the_tour_works() -> None:
    with cluster() as lab:
        for line in tour():
            output = command(lab, line)
            if line.startswith("curl") or "wget" in line:
                assert "web-" in output, f"{line}: {output}"
