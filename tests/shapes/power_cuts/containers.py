"""Watch which services have a running container on which machine, without asking Holdfast."""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.machines.sets import Machines

POLL_S = 1.0
_TASKS = "run/containerd/io.containerd.runtime.v2.task/k8s.io"
"""Where containerd has a folder for each container that it has started."""


class ServiceContainer(NamedTuple):
    """A running container."""

    namespace: str
    service: str
    machine: str
    pod: str


class ContainerCensus:
    """The containers of a set of machines, over time. Get one from `counting`."""

    def __init__(self, machines: Machines) -> None:
        self.history: list[tuple[float, frozenset[ServiceContainer]]] = []
        """Each count, with its time on the clock of `time.time`."""
        self.powerless: set[str] = set()
        """The machines that are left out, because their processes take a moment to be killed."""
        self._machines = machines
        self._roots: dict[str, Path] = {}
        self._known: dict[str, ServiceContainer | None] = {}

    def count(self) -> None:
        """Add the present containers to the history."""
        names = {member.name for member in self._machines.members} - self.powerless
        at, found = time.time(), frozenset(each for name in names for each in self._on(name))
        self.history.append((at, found))

    def _on(self, machine: str) -> Iterator[ServiceContainer]:
        root = self._root(machine)
        try:
            tasks = [*(root / _TASKS).iterdir()] if root else []
        except OSError:  # The machine has just lost power, or has not started a container yet.
            return
        for task in tasks:
            with contextlib.suppress(OSError, ValueError):  # It is starting, or has ended.
                if task.name not in self._known:
                    self._known[task.name] = _read(task, machine)
                container, pid = self._known[task.name], (task / "init.pid").read_text()
                if container and Path(f"{root}/proc/{int(pid)}").exists():
                    yield container

    def _root(self, machine: str) -> Path | None:
        """Return the machine's / with its mounts, or None while it is off."""
        with contextlib.suppress(KeyError, OSError):
            if (self._roots[machine] / _TASKS).exists():
                return self._roots[machine]
        try:
            pid = self._machines.entering(machine)[-1].removeprefix("--target=")
        except RuntimeError:
            return None
        self._roots[machine] = Path(f"/proc/{pid}/root")
        return self._roots[machine]


def _read(task: Path, machine: str) -> ServiceContainer | None:
    """Return what a task runs, or None for a pod's sandbox."""
    annotations = json.loads((task / "config.json").read_text())["annotations"]
    namespace, service, pod = (
        annotations.get(f"io.kubernetes.cri.{key}")
        for key in ("sandbox-namespace", "container-name", "sandbox-name")
    )
    return ServiceContainer(namespace, service, machine, pod) if service else None


@contextlib.contextmanager
def counting(machines: Machines) -> Iterator[ContainerCensus]:
    """Yield a census that counts every `POLL_S`."""
    census, stop = ContainerCensus(machines), threading.Event()

    def keep_counting() -> None:
        while not stop.wait(POLL_S):
            census.count()

    census.count()
    thread = threading.Thread(target=keep_counting)
    thread.start()
    try:
        yield census
    finally:
        stop.set()
        thread.join()
