"""Run the scenarios of a program on a test machine with a real node."""

from __future__ import annotations

import sys

from tests.machines.light.containers import container_host


def run_scenarios(program: str, names: list[str], runtime: str = "") -> None:
    """Run the named scenarios of the module `program` on a new test machine."""
    with container_host(runtime=runtime) as host:
        argv = (sys.executable, "-m", program, str(host.directory))
        result = host.home.attempt(*argv, *names, timeout_s=280)
        logs = "".join(
            f"\n--- {path.name}\n{path.read_text(errors='replace')[-3000:]}"
            for path in sorted(host.directory.glob("*.log"))
        )
        assert result.returncode == 0, result.stdout + result.stderr + logs
