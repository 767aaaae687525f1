"""A client of a service loses no connection while the service is replaced, on real containers."""

from __future__ import annotations

import json
import re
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


def server(answer: str, address: str = "9000") -> str:
    """Return a script that listens only after a while."""
    return f"sleep 2; echo {answer} >/tmp/index.html; exec httpd -f -p {address} -h /tmp"


class Project:
    """The service `app`, and a visitor that logs the outcome of each of its requests."""

    def __init__(self, lab: Cluster, file: Path, namespace: str) -> None:
        self.lab, self._file, self._namespace = lab, file, namespace

    def holdfast(self, *arguments: str) -> str:
        return self.lab.holdfast("-n", self._namespace, *arguments)

    def why(self) -> str:
        return self.lab.invoke("-n", self._namespace, "why", "deployment/app").out

    def compose(self, *arguments: str) -> str:
        return self.holdfast("compose", "-p", "shop", "-f", str(self._file), *arguments)

    def write(self, script: str, **settings: object) -> None:
        services = {
            "app": {**COMMON, "command": ["sh", "-c", script], **settings},
            "visitor": {**COMMON, "command": ["sh", "-c", LOAD]},
        }
        self._file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))

    def failed_deploy(self, script: str, *flags: str, **settings: object) -> str:
        self.write(script, **settings)
        arguments = "deploy", "-f", str(self._file), "--name", "shop", *flags
        return self.lab.refused("-n", self._namespace, *arguments)

    def deploy(self, script: str, **settings: object) -> None:
        self.write(script, **settings)
        self.holdfast("deploy", "-f", str(self._file), "--name", "shop")

    def start_load(self) -> None:
        script = "until wget -qO- app:9000; do sleep 1; done; touch /tmp/go"
        self.holdfast("exec", "deployment/visitor", "--", "timeout", "60", "sh", "-c", script)
        eventually(
            lambda: self.holdfast("get", "replicasets", "-o", "yaml"),
            lambda text: re.search(r"observed-ports: .?9000", text),
            "the record of the port",
        )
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
    settings = {"volumes": ["data:/data"]}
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


def test_a_new_pod_takes_over_only_when_it_listens(project: Project) -> None:
    project.deploy(server("one"), expose=[9000, 9001])
    project.start_load()
    project.deploy(server("two"), expose=[9000, 9001])
    assert "exit code 78" in project.failed_deploy("sleep 2; exit 78")
    local = server("local", "127.0.0.1:9000")
    printed = project.failed_deploy(local, "--timeout", "15s", expose=[9000])
    cause = "does not listen on port 9000 as earlier pods did, only on 127.0.0.1:9000"
    assert cause in printed
    explained = project.why()
    assert cause in explained
    assert "name them in `expose`" in explained
    assert project.outcomes() == {"one", "two"}
    project.deploy("sleep 999", expose=[9000], healthcheck={"disable": True})
    project.deploy("sleep 998", expose=[9000])


def test_a_health_check_does_not_count_on_a_temporary_server(project: Project) -> None:
    temporary = "(httpd -f -p 127.0.0.1:9000 -h /tmp & sleep 5; kill $$!)"
    check = {"test": "wget -qO- http://127.0.0.1:9000"}
    script = f"echo temporary >/tmp/index.html; {temporary}; {server('real')}"
    project.write(script, expose=[9000], healthcheck=check)
    project.compose("up", "--wait")
    assert project.compose("exec", "-T", "visitor", "wget", "-qO-", "app:9000").strip() == "real"
