"""What a scenario needs of Docker and of a cluster: Compose's commands, and what runs."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from holdfast.applications.commands import compose
from tests.differential.forks import ForkedCommands
from tests.machines.namespaces import Namespace
from tests.support.cluster import Cluster
from tests.support.command_line import Result
from tests.support.docker import DockerDaemon
from tests.support.https import Http

COMMAND_S = 400.0
"""It is above the five minutes after which `up` gives up and says why."""


class ComposeEngine(ABC):
    """Something that runs Compose projects, and publishes their ports in the namespace `home`."""

    def __init__(self, home: Namespace, directory: Path) -> None:
        self.home = home
        self.directory = directory
        """Where the projects' folders may be."""

    @abstractmethod
    def compose(self, *arguments: str) -> Result:
        """Run a command of Compose, which may fail."""

    @abstractmethod
    def running(self, project: str) -> int | None:
        """Return how many containers of a project run, or None while one starts or stops."""

    @abstractmethod
    def remove(self, project: str) -> None:
        """Remove what `down -v` leaves of a project."""


class DockerEngine(ComposeEngine):
    """Docker Compose."""

    def __init__(self, daemon: DockerDaemon, images: Path) -> None:
        super().__init__(daemon.home, daemon.directory)
        self._daemon = daemon
        daemon.docker("load", "--input", str(images))

    def compose(self, *arguments: str) -> Result:
        return self._daemon.attempt(self._daemon.compose_program, *arguments, timeout_s=COMMAND_S)

    def running(self, project: str) -> int | None:
        containers = self._containers(project)
        if any("starting" in each["Status"].lower() for each in containers):
            return None  # "Restarting", or "health: starting"
        return sum(each["State"] == "running" for each in containers)

    def remove(self, project: str) -> None:
        if containers := [each["Id"] for each in self._containers(project)]:
            self._daemon.docker("rm", "--force", *containers)

    def _containers(self, project: str) -> Any:
        filters = json.dumps({"label": [f"com.docker.compose.project={project}"]})
        with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.connect(self._daemon.environment["DOCKER_HOST"].removeprefix("unix://"))
            connection.request(
                "GET", f"/containers/json?{urlencode({'all': 1, 'filters': filters})}"
            )
            return json.load(connection.getresponse())


class HoldfastEngine(ComposeEngine):
    """`holdfast compose`, as an administrator of a cluster on this machine."""

    def __init__(self, cluster: Cluster, images: Path) -> None:
        super().__init__(cluster.home, cluster.data_dir.parent)
        self._cluster, self._commands = cluster, ForkedCommands(cluster, compose)
        self._connections: dict[str, Http] = {}
        cluster.holdfast("image", "import", str(images))

    def compose(self, *arguments: str) -> Result:
        return self._commands.run(("compose", *arguments), COMMAND_S)

    def running(self, project: str) -> int | None:
        count = 0
        for pod in self._request("GET", project, "/pods")["items"]:
            status = pod["status"]
            if status.get("phase") in ("Succeeded", "Failed"):
                continue
            if status.get("phase") != "Running" or "deletionTimestamp" in pod["metadata"]:
                return None
            if any("running" not in each["state"] for each in status["containerStatuses"]):
                return None
            containers = (*status.get("initContainerStatuses", ()), *status["containerStatuses"])
            count += sum("running" in each["state"] for each in containers)
        return count

    def remove(self, project: str) -> None:
        self._request("DELETE", project)
        self._connections.pop(project).connection.close()

    def _request(self, method: str, project: str, path: str = "") -> Any:
        if project not in self._connections:
            self._connections[project] = Http(self._cluster)
        client = self._connections[project]
        with self.home.entered():
            try:
                return client.ask(method, f"/api/v1/namespaces/{project}{path}").tree
            except (OSError, http.client.HTTPException):  # The server closes idle connections.
                client.connection.close()
                return client.ask(method, f"/api/v1/namespaces/{project}{path}").tree
