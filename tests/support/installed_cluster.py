"""Booted machines with the Debian package, and the commands that make a cluster of them."""

from __future__ import annotations

import hashlib
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.machines import packages
from tests.machines.sets import Machines
from tests.support.command_line import CommandLine, Result
from tests.support.waiting import until

COMMAND_S = 600.0
WAIT_S = 300.0
FIRST = "control-1"


class InstalledCluster(CommandLine):
    """The cluster on a set of machines. Each machine has its own name in the cluster."""

    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.refresh()

    def refresh(self) -> None:
        """Read the machines' names and addresses again, after they have changed."""
        self.addresses = {member.name: member.address for member in self.machines.members}
        self.names = list(self.addresses)

    def attempt(
        self, machine: str, *argv: str, stdin: str = "", timeout_s: float = COMMAND_S
    ) -> subprocess.CompletedProcess[str]:
        """Run a command as root on a machine, whether or not it succeeds."""
        command = [*self.machines.entering(machine), *argv]
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=timeout_s
        )

    def run(self, machine: str, *argv: str, stdin: str = "") -> str:
        """Run a command that must succeed, and return its standard output."""
        return self.output_of(Result.of(self.attempt(machine, *argv, stdin=stdin)))

    def invoke(self, *arguments: str, on: str = FIRST, stdin: str = "") -> Result:
        """Run `holdfast` on a machine."""
        return Result.of(self.attempt(on, "holdfast", *arguments, stdin=stdin))

    def refused(self, *arguments: str, code: int | None = 1, **options: Any) -> str:
        return super().refused(*arguments, code=code, **options)

    def containers(self) -> set[str]:
        """Return the IDs of the pods' current containers."""
        statuses = (pod["status"].get("containerStatuses", []) for pod in self.items("pods"))
        return {container.get("containerID", "") for status in statuses for container in status}

    def copy(self, machine: str, path: Path) -> str:
        """Copy a file to a machine, and return its path there."""
        return packages.copy(self.machines, machine, path)

    def upgrade_to(self, package: Path) -> tuple[str, ...]:
        """Copy a package to the first machine, and return the arguments that install it."""
        checksum = hashlib.sha256(package.read_bytes()).hexdigest()
        return "upgrade", self.copy(FIRST, package), "--sha256", checksum

    def create(self) -> str:
        """Run `init` on the first machine and `join` on all others at once. Return the line."""
        line = self.holdfast("init")

        def join(name: str) -> None:
            self.run(name, *(self.control_join() if name.startswith("control") else line.split()))

        with ThreadPoolExecutor() as pool:
            list(pool.map(join, self.names[1:]))
        return line

    def control_join(self) -> list[str]:
        """Return a command that adds one control node."""
        return self.holdfast("member", "add", "--print-join-command").split()

    def wait_until_ready(self) -> None:
        """Wait until every control node votes and every Node is Ready."""
        wait = ("holdfast", "member", "wait")
        until(lambda: not self.attempt(FIRST, *wait).returncode, "the control nodes", WAIT_S, 3)
        self.holdfast("wait", "--for=condition=Ready", "nodes", "--all", "--timeout=5m")
