"""A cluster of processes on one machine, in which each control node and agent has its own version.

A `Build` is one version of Holdfast's source tree. The agents run hollow nodes, which simulate
their containers as in Kubemark. `home` is the network namespace in which all processes run.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from tests.integration.versions.builds import CURRENT, Build
from tests.machines.claims import claim
from tests.machines.light import programs
from tests.machines.namespaces import Namespace
from tests.support.command_line import CommandLine, Result

HOST = "127.0.0.1"
PORT = 6444
"""The `--port` of the first control node. Agents and other control nodes join it at PORT + 1."""
PORTS = 10
"""The distance between the ports of two control nodes."""


class Program:
    """A program that can be restarted in any version on the same data."""

    def __init__(self, home: Namespace, log: Path, *flags: str) -> None:
        self._home = home
        self.log = log
        self._flags = flags
        self._process: programs.Program | None = None

    def launch(self, build: Build, program: str) -> programs.Program:
        """Start the program without waiting until it is ready."""
        argv = build.argv(program, *self._flags)
        self._process = programs.Program(self._home, argv, self.log, announces=True)
        self._process.start(build.environment)
        return self._process

    def start(self, build: Build, program: str = "control") -> None:
        """Start the program and wait until it is ready.

        On failure, raise AssertionError with its log.
        """
        self.launch(build, program).wait_ready()

    def stop(self) -> None:
        """Stop the process gracefully, if it is running."""
        if self._process:
            self._process.stop()

    def kill(self) -> None:
        """Kill the process, if it is running."""
        if self._process:
            self._process.kill()


class MixedVersionCluster(CommandLine):
    """Control nodes "c1", "c2" and so on in `members`, and agents with hollow nodes in `agents`."""

    def __init__(self, home: Namespace, directory: Path) -> None:
        self.members: dict[str, Program] = {}
        self.agents: list[Program] = []
        self.kubeconfig = directory / "admin.kubeconfig"
        self._home = home
        self._directory = directory

    def member(self, build: Build) -> Program:
        """Start a control node. The first one creates the cluster, and the others join it."""
        program = self.newcomer()
        program.start(build)
        self.members[f"c{len(self.members) + 1}"] = program
        return program

    def newcomer(self, *more_flags: str) -> Program:
        """Return the next control node without starting it."""
        name, port = f"c{len(self.members) + 1}", PORT + PORTS * len(self.members)
        directory = self.data_dir(name)
        flags = ["--data-dir", str(directory), "--port", str(port), "--name", name]
        flags += ["--kubeconfig", str(self.kubeconfig), *more_flags]
        if self.members:
            command = self.holdfast("member", "add").split()
            token = self._token(name, command[command.index("--join") + 1].partition("@")[0])
            flags += ["--join-file", str(token), "--server", f"{HOST}:{PORT + 1}"]
        return Program(self._home, self._directory / f"{name}.log", *flags)

    def data_dir(self, name: str) -> Path:
        """Return the data directory of a control node."""
        return self._directory / name

    def agent(self, build: Build, count: int = 1) -> Program:
        """Start an agent with `count` hollow nodes, and wait until they are registered.

        The agent's NAME is the build's name followed by the agent's index. The nodes are called
        "NAME-0" and so on.
        """
        program = self.new_agent(f"{build.name}{len(self.agents)}", count)
        program.start(build, "node")
        return program

    def new_agent(self, name: str, count: int = 1) -> Program:
        """Return an agent with `count` hollow nodes without starting it."""
        token = self._token(name, self.holdfast("token", "create").strip())
        flags = ["--hollow", str(count), "--name", name, "--hollow-speed", "20"]
        flags += ["--dir", str(self._directory / name), "--join-file", str(token)]
        flags += ["--server", f"{HOST}:{PORT + 1}"]
        program = Program(self._home, self._directory / f"{name}.log", *flags)
        self.agents.append(program)
        return program

    def _token(self, name: str, text: str) -> Path:
        path = self._directory / f"{name}.token"
        path.write_text(text)
        return path

    def invoke(self, *arguments: str, build: Build = CURRENT, stdin: str = "") -> Result:
        """Run the `holdfast` of a version."""
        environment = {**build.environment, "KUBECONFIG": str(self.kubeconfig)}
        argv = build.argv("cli.main", *arguments)
        result = self._home.attempt(*argv, stdin=stdin, environment=environment)
        return replace(Result.of(result), command=f"{build.name}: holdfast {' '.join(arguments)}")

    def end(self) -> None:
        """Kill every process."""
        for program in (*self.agents, *self.members.values()):
            program.kill()


@contextlib.contextmanager
def cluster() -> Iterator[MixedVersionCluster]:
    """Yield a cluster without processes. The test runs inside the cluster's network namespace."""
    with claim() as directory:
        home = Namespace(directory.name, "host")
        home.make()
        empty_cluster = MixedVersionCluster(home, directory)
        with home.entered():
            try:
                yield empty_cluster
            finally:
                empty_cluster.end()
