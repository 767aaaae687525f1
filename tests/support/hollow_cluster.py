"""Start a test cluster as child processes, and run CLI commands against it.

The cluster has one control node (the API server, store, scheduler and controllers in one process)
and two hollow nodes, which simulate their containers as in Kubemark.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from click.testing import CliRunner

from holdfast.cli.main import cli
from tests.support.command_line import CommandLine, Result
from tests.support.ports import free_port
from tests.support.waiting import until

STOP_TIMEOUT_S = 10.0
NODES = ("node-0", "node-1")
_LOG_SHOWN_CHARS = 4000


@dataclass(frozen=True)
class HollowCluster(CommandLine):
    """A running test cluster, and the means to run `holdfast` commands against it."""

    kubeconfig: Path
    port: int
    namespace: str = "default"
    """The namespace of the kubeconfig's context."""

    def inside(self, namespace: str) -> HollowCluster:
        """Create a namespace and return this cluster with a kubeconfig that selects it."""
        self.run("create", "namespace", namespace)
        tree = yaml.safe_load(self.kubeconfig.read_text())
        tree["contexts"][0]["context"]["namespace"] = namespace
        path = self.kubeconfig.with_name(f"{namespace}.kubeconfig")
        path.write_text(yaml.safe_dump(tree))
        return replace(self, kubeconfig=path, namespace=namespace)

    @property
    def environment(self) -> dict[str, str]:
        return {**os.environ, "KUBECONFIG": str(self.kubeconfig)}

    def invoke(self, *arguments: str, stdin: str | bytes | None = None) -> Result:
        """Run a `holdfast` command in this process, without a terminal, and return its result."""
        environment = {"KUBECONFIG": str(self.kubeconfig)}
        result = CliRunner().invoke(cli, arguments, input=stdin, env=environment)
        if result.exception is not None and not isinstance(result.exception, SystemExit):
            raise result.exception
        assert "Traceback" not in result.output
        command = f"holdfast {' '.join(arguments)}"
        return Result(result.exit_code, result.stdout, result.stderr, command)

    attempt = invoke
    run = CommandLine.holdfast

    def refused(self, *arguments: str, code: int | None = 1, **options: Any) -> str:
        """Run a command that must fail with exit code `code`, and return only its error message."""
        result = self.invoke(*arguments, **options)
        result.require_failure(code)
        error = re.sub(r"\ATarget: .*\n", "", result.err)
        assert error.startswith("error: "), result.err
        return error.removeprefix("error: ").strip()

    def process(self, *arguments: str) -> subprocess.Popen[str]:
        """Start a `holdfast` command as a child process."""
        argv = [sys.executable, "-m", "holdfast.cli.main", *arguments]
        return subprocess.Popen(
            argv,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            errors="replace",
        )


@contextlib.contextmanager
def hollow_cluster(
    directory: Path, *control: str, environment: Mapping[str, str] | None = None
) -> Iterator[HollowCluster]:
    """Run a cluster, and yield it once both nodes are Ready.

    `control` holds additional flags for the control node. The cluster's processes are killed if the
    test process dies.
    """
    instance = HollowCluster(directory / "admin.kubeconfig", free_port())
    nodes = directory / "nodes"
    nodes.mkdir()
    token = nodes / "join-token"
    with contextlib.ExitStack() as stack:
        start = partial(_start, stack, directory, environment)
        flags = ["--data-dir", str(directory / "control"), "--port", str(instance.port)]
        flags += ["--kubeconfig", str(instance.kubeconfig), *control]
        start("control", flags, instance.kubeconfig.exists)
        token.write_text(instance.run("token", "create"))
        flags = ["--hollow", str(len(NODES)), "--name", "node", "--hollow-speed", "20"]
        flags += ["--dir", str(nodes), "--join-file", str(token)]
        flags += ["--server", f"127.0.0.1:{instance.port + 1}"]
        start("node", flags, lambda: instance.run("get", "nodes").count(" Ready ") == len(NODES))
        yield instance


def _start(
    stack: contextlib.ExitStack,
    directory: Path,
    environment: Mapping[str, str] | None,
    program: str,
    flags: Sequence[str],
    is_ready: Callable[[], bool],
) -> None:
    """Start a program, and wait until it is ready. If it never is, the failure shows its log."""
    path = directory / f"{program}.log"
    with path.open("wb") as log:
        argv = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", f"holdfast.{program}"]
        child = subprocess.Popen([*argv, *flags], stdout=log, stderr=log, env=environment)
    stack.callback(_stop, child)
    try:
        until(lambda: child.poll() is not None or is_ready(), f"holdfast {program} is ready")
        assert child.poll() is None, f"holdfast {program} exited with {child.returncode}"
    except BaseException as failure:  # The failure of pytest-timeout is not an Exception.
        failure.add_note(path.read_text(errors="replace")[-_LOG_SHOWN_CHARS:])
        raise


def _stop(child: subprocess.Popen[bytes]) -> None:
    """Send SIGTERM, then SIGKILL if the process does not exit in time."""
    child.send_signal(signal.SIGTERM)
    try:
        child.wait(STOP_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        child.kill()
        child.wait()
