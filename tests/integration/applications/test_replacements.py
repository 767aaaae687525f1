"""A client of a service loses no connection while the service is replaced, on real containers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

COMMON = {
    "image": "localhost/holdfast-demo:1",
    "restart": "always",
    "stop_grace_period": "1s",
    "deploy": {"update_config": {"monitor": "1s"}},
}
LOAD = """
until [ -e /tmp/go ]; do usleep 100000; done
while :; do timeout 60 wget -qO- http://app:9000 2>&1; usleep 50000; done
"""
CHECKED = {"healthcheck": {"test": "wget -qO- http://127.0.0.1:9000", "interval": "1s"}}


def server(answer: str, address: str = "9000") -> str:
    """Return a script that listens only after a while."""
    return f"sleep 2; echo {answer} >/tmp/index.html; exec httpd -f -p {address} -h /tmp"


class Project:
    """The service `app`, and a visitor that logs the outcome of each of its requests."""

    def __init__(self, lab: Cluster, file: Path, namespace: str) -> None:
        self.lab, self._file, self._namespace = lab, file, namespace

    def holdfast(self, *arguments: str) -> str:
        return self.lab.holdfast("-n", self._namespace, *arguments)

    def compose(self, *arguments: str) -> str:
        return self.holdfast("compose", "-p", "shop", "-f", str(self._file), *arguments)

    def write(self, script: str, **settings: object) -> None:
        services = {
            "app": {**COMMON, "command": ["sh", "-c", script], **settings},
            "visitor": {**COMMON, "command": ["sh", "-c", LOAD]},
        }
        self._file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))

    def deploy(self, script: str, **settings: object) -> None:
        self.write(script, **settings)
        self.holdfast("deploy", "-f", str(self._file), "--name", "shop")

    def start_load(self) -> None:
        script = "until wget -qO- app:9000; do sleep 1; done; touch /tmp/go"
        self.holdfast("exec", "deployment/visitor", "--", "timeout", "60", "sh", "-c", script)
        self.outcomes()

    def outcomes(self) -> set[str]:
        """Wait for some further requests, and return the outcomes of all."""

        def logged() -> list[str]:
            return self.holdfast("logs", "deployment/visitor").splitlines()

        count = len(logged())
        return set(eventually(logged, lambda lines: len(lines) > count + 3, "further requests"))


@pytest.fixture
def project(one_node: Cluster, tmp_path: Path) -> Iterator[Project]:
    namespace = tmp_path.name.replace("_", "-")
    one_node.holdfast("create", "namespace", namespace)
    yield Project(one_node, tmp_path / "compose.yaml", namespace)
    one_node.holdfast("delete", "namespace", namespace)


def test_connections_wait_for_a_service_that_stops_first(project: Project) -> None:
    settings = {"volumes": ["data:/data"], **CHECKED}
    project.deploy(server("one"), **settings)
    project.start_load()
    project.deploy(server("two"), **settings)
    assert project.outcomes() == {"one", "two"}
    for replace in (
        lambda: project.holdfast("app", "restart", "app", "-a", "shop"),
        lambda: project.compose("restart", "app"),
        lambda: project.holdfast("delete", "pods", "-l", "compose.holdfast.dev/service=app"),
    ):
        replace()
        assert project.outcomes() == {"one", "two"}
    project.holdfast("app", "stop", "app", "-a", "shop")
    (failure,) = project.outcomes() - {"one", "two"}
    assert "refused" in failure
    assert "held-since" not in project.holdfast("get", "endpointslices", "-o", "yaml")
