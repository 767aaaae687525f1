"""A fork server that starts node agents quickly, because their modules are imported only once.

    python -m tests.integration.convergence.nursery DIR

The server, called the nursery, reads the arguments of one agent per line, as JSON, and prints the
agent's process ID. `FastRestartCluster` is the test cluster that uses it.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import socket
import subprocess
import sys
from pathlib import Path

from holdfast.system.process import ready
from tests.integration.node.harness import WAIT_S, ScenarioCluster


class ForkedAgent:
    """A forked agent. It is not a child of this process, so it is tracked by a pidfd."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._descriptor = os.pidfd_open(pid)

    def kill(self) -> None:
        """Send SIGKILL."""
        self._signal(signal.SIGKILL)

    def terminate(self) -> None:
        """Send SIGTERM."""
        self._signal(signal.SIGTERM)

    def _signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(self._descriptor, number)

    def wait(self, timeout: float | None = None) -> None:
        """Wait until the process has exited."""
        readable, _, _ = select.select([self._descriptor], [], [], timeout)
        assert readable, f"process {self.pid} did not exit"
        os.close(self._descriptor)


class FastRestartCluster(ScenarioCluster):
    """A test cluster whose agent restarts quickly enough to be killed often."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._notify_socket_path = directory / "announced"

    def agent_command(self) -> list[str]:
        """Return the agent's command.

        Eviction is off, because tests fill disks and the host is shared.
        """
        return [*super().agent_command(), "--eviction-hard", ""]

    def start_agent(self) -> None:
        """Start an agent, and return once it reports readiness on its sd_notify socket."""
        if "nursery" not in self.processes:
            argv = (sys.executable, "-m", "tests.integration.convergence.nursery")
            self.processes["nursery"] = subprocess.Popen(
                (*argv, str(self.directory)),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env={**os.environ, ready.SYSTEMD: str(self._notify_socket_path)},
            )
        nursery = self.processes["nursery"]
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify_socket:
            notify_socket.bind(str(self._notify_socket_path))
            notify_socket.settimeout(WAIT_S)
            # Skip "python -m holdfast.node", and send only the agent's own arguments.
            nursery.stdin.write(json.dumps(self.agent_command()[3:]).encode() + b"\n")
            nursery.stdin.flush()
            self.processes["agent"] = ForkedAgent(int(nursery.stdout.readline()))
            notify_socket.recv(100)
        self._notify_socket_path.unlink()

    def kill_agent(self) -> None:
        """Kill the agent with SIGKILL, and block until its replacement is working."""
        agent = self.processes["agent"]
        agent.kill()
        agent.wait()
        self.start_agent()


def _fork(arguments: list[str], log: Path) -> int:
    """Fork an agent and return its process ID. The call does not return in the child."""
    pid = os.fork()
    if pid:
        return pid
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    with log.open("ab") as file:
        for descriptor in (1, 2):
            os.dup2(file.fileno(), descriptor)
    os.close(0)
    os.open(os.devnull, os.O_RDONLY)
    code = 1
    try:
        code = agent_program.run(arguments)
    finally:
        os._exit(code)


if __name__ == "__main__":
    from holdfast.node import __main__ as agent_program

    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # Let the kernel reap the agents.
    for line in sys.stdin:
        pid = _fork(json.loads(line), Path(sys.argv[1]) / "agent.log")
        sys.stdout.write(f"{pid}\n")
        sys.stdout.flush()
