"""An administrator's steps for a new team, on the cluster `lab` that each test file has."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.integration.stacks import images
from tests.integration.stacks.teams import StackTeam
from tests.support.cluster import HOLDFAST, Cluster


@pytest.fixture(scope="module")
def _imported() -> set[Path]:
    return set()


@pytest.fixture
def new_team(
    lab: Cluster, _imported: set[Path], tmp_path: Path
) -> Iterator[Callable[[str, str], StackTeam]]:
    """Yield a function that takes a stack and a namespace."""
    teams: list[StackTeam] = []
    host_ports = "holdfast.dev/gateway-host-ports=80,443"
    lab.holdfast("annotate", "--overwrite", "namespace/kube-system", host_ports)

    def add(stack: str, namespace: str) -> StackTeam:
        images.prepare(stack)
        for archive in images.database_archive(stack), images.proxy_archive(stack):
            if archive and archive not in _imported:
                lab.run(HOLDFAST, "image", "import", str(archive), timeout_s=600)
                _imported.add(archive)
        teams.append(team := StackTeam(lab, stack, namespace, tmp_path))
        lab.holdfast("user", "add", namespace, "-n", namespace, f"--file={team.kubeconfig}")
        return team

    yield add
    for team in teams:
        # Pytest shows this if the test has failed.
        for command in (("app", "releases"), ("get", "pods", "-o=wide"), ("why",), ("events",)):
            print(lab.attempt(HOLDFAST, "-n", team.namespace, *command).stdout[-6000:])
        lab.run(HOLDFAST, "delete", "namespace", team.namespace, timeout_s=600)
    shutil.rmtree(tmp_path)
