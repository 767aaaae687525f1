"""Holdfast and Docker side by side, each in its own network namespace, with the same project."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
import tarfile
import time
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path

from bench.everyday import projects
from bench.everyday.projects import Project
from holdfast.runtime.images import builtin, install
from tests.machines.claims import claim
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.command_line import Result
from tests.support.docker import DockerDaemon, started_docker

COMMAND_S = 900.0


class Lab:
    """What the rows of one size share. Each part starts when a row first uses it."""

    def __init__(self, stack: contextlib.ExitStack, seed: int, scale: int, rounds: int) -> None:
        self.stack = stack
        """Is closed after the last row of this size."""
        self.seed = seed
        self.scale = scale
        """1 for the usual size, and 10 for ten times that."""
        self.rounds = rounds
        """How often to repeat what takes seconds. Repeat quick commands more often."""

    @cached_property
    def directory(self) -> Path:
        """Return a directory for the rows' files."""
        return self.stack.enter_context(claim())

    @cached_property
    def cluster(self) -> Cluster:
        """Return the cluster of `holdfast up`."""
        return self.stack.enter_context(started_cluster())

    @cached_property
    def docker(self) -> DockerDaemon:
        """Return a Docker daemon that has Holdfast's demo image."""
        daemon = self.stack.enter_context(started_docker())
        # This Docker cannot load an OCI archive. The only layer is the archive's largest file.
        with tarfile.open(fileobj=io.BytesIO(install.build()[builtin.DEMO])) as archive:
            layer = max(archive, key=lambda member: member.size)
            archive.extract(layer, daemon.directory)
        file = str(daemon.directory / layer.name)
        daemon.docker("import", "--change=ENV PATH=/bin", file, builtin.DEMO)
        return daemon

    @cached_property
    def running(self) -> Project:
        """Return a project that runs on both engines, in Holdfast's namespace of the same name."""
        project = self.draw("shop")
        self.compose(project, "up", "--wait")
        self.stack.callback(self.make_room)
        return project

    def make_room(self) -> None:
        """Remove `running` until it is used again, if the node has no room for a second project."""
        if self.scale > 1 and (project := vars(self).pop("running", None)):  # It runs 110 pods.
            self.down(project)

    def down(self, project: Project) -> tuple[float, float]:
        """Remove a project as `compose` does. Docker first removes all but ten services, in tens.

        Its network code can deadlock or lose count if dozens of containers stop at once.
        """
        file, size = ("--file", str(project.write(self.directory))), projects.USUAL_SERVICES
        ours = self.time_on_cluster(HOLDFAST, "compose", *file, "down", "--volumes")
        later = [service.name for service in reversed(project.services[size:])]
        commands = [
            *(
                ("rm", "--stop", "--force", *later[i : i + size])
                for i in range(0, len(later), size)
            ),
            ("down", "--volumes"),
        ]
        program = self.docker.compose_program
        return ours, sum(self.time_on_docker(program, *file, *words) for words in commands)

    def draw(self, name: str) -> Project:
        """Return a project of this size that runs nowhere yet."""
        return projects.draw(name, self.seed, self.scale)

    def compose(self, project: Project, *arguments: str) -> tuple[float, float]:
        """Run a command of Compose on each engine, and return Holdfast's and Docker's seconds."""
        words = ("--file", str(project.write(self.directory)), *arguments)
        return (
            self.time_on_cluster(HOLDFAST, "compose", *words),
            self.time_on_docker(self.docker.compose_program, *words),
        )

    def time_on_cluster(self, *argv: str) -> float:
        """Return the seconds of a client of the cluster, such as `HOLDFAST` or kubectl."""
        with self.cluster.home.entered():
            return timed(argv, self.cluster.environment)

    def time_on_docker(self, *argv: str) -> float:
        """Return the seconds of a client of Docker."""
        with self.docker.home.entered():
            return timed(argv, self.docker.environment)


def timed(argv: Sequence[str], environment: dict[str, str] | None = None) -> float:
    """Run a command that must succeed, and return the seconds from its start to its exit."""
    # An installed Holdfast has its bytecode.
    variables = {**(environment or os.environ), "PYTHONDONTWRITEBYTECODE": ""}
    started_at = time.monotonic()
    process = subprocess.run(
        argv, env=variables, input="", capture_output=True, text=True, timeout=COMMAND_S
    )
    took_s = time.monotonic() - started_at
    Result.of(process).require_success()
    return took_s
