"""Run `holdfast` in a fork of a process that has imported it already.

A scenario has ten commands, and most of a command's CPU time would go to its imports.
"""

from __future__ import annotations

import multiprocessing
import multiprocessing.connection
import os
import pkgutil
import sys
import tempfile
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import ModuleType

from holdfast.cli import main
from tests.machines.namespaces import Namespace
from tests.support.cluster import Cluster
from tests.support.command_line import Result


class ForkedCommands:
    """Runs commands on one cluster, from any thread."""

    def __init__(self, cluster: Cluster, package: ModuleType) -> None:
        """`package` has the commands that will be run."""
        self._cluster, self._context = cluster, multiprocessing.get_context("forkserver")
        self._lock = threading.Lock()  # `start` polls all children, and can lose an exit code.
        modules = pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
        self._context.set_forkserver_preload([__name__, *(each.name for each in modules)])

    def run(
        self,
        arguments: Sequence[str],
        timeout_s: float,
        cwd: Path = Path(),
        variables: Mapping[str, str] | None = None,
    ) -> Result:
        """Run `holdfast`, which may fail, and is killed after the timeout."""
        environment = {**self._cluster.environment, **(variables or {})}
        with tempfile.TemporaryDirectory(dir=self._cluster.data_dir.parent) as folder:
            outputs = Path(folder, "out"), Path(folder, "err")
            process = self._context.Process(
                target=_run,
                args=(self._cluster.home, cwd, environment, arguments, outputs),
            )
            with self._lock:
                process.start()
            if not multiprocessing.connection.wait([process.sentinel], timeout_s):
                process.kill()
            with self._lock:
                process.join()
            assert process.exitcode is not None
            out, err = (path.read_text(errors="replace") for path in outputs)
        return Result(process.exitcode, out, err, " ".join(("holdfast", *arguments)))


def _run(
    home: Namespace,
    cwd: Path,
    variables: Mapping[str, str],
    arguments: Sequence[str],
    outputs: Sequence[Path],
) -> None:
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    for descriptor, path in enumerate(outputs, 1):
        os.dup2(os.open(path, os.O_WRONLY | os.O_CREAT), descriptor)
    os.chdir(cwd)
    os.environ.update(variables)
    sys.argv = ["holdfast", *arguments]
    with home.entered():
        main.main()
