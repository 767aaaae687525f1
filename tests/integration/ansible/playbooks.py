"""Helpers that run the Ansible playbooks on booted test machines.

The playbooks install Holdfast from a bundle, the offline installation package that `bin/bundle`
builds. All tests share one bundle per distribution.
"""

from __future__ import annotations

import functools
import os
import re
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from tests.machines import packages
from tests.machines.sets import Machines

ROOT = Path(__file__).parents[3]
PLAYBOOK_S = 1200.0
"""The timeout for running a playbook or building a bundle."""
_RECAP = re.compile(
    r"^(\S+)\s+: ok=\d+\s+changed=(\d+)\s+unreachable=(\d+)\s+failed=(\d+)", re.MULTILINE
)
_PORT_FORWARD = """
import re, subprocess, sys, urllib.request
command = ["holdfast", "port-forward", sys.argv[1], ":" + sys.argv[2]]
with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as forward:
    try:
        address = re.search("127.0.0.1:[0-9]+", forward.stdout.readline())[0]
        print(urllib.request.urlopen(f"http://{address}/", timeout=60).read().decode(), end="")
    finally:
        forward.terminate()
"""


class PlaybookResult(NamedTuple):
    """The result of a playbook run."""

    output: str
    took_s: float
    changed: dict[str, int]
    """The number of changed tasks on each machine."""
    broken: set[str]
    """The machines that failed or were unreachable."""


@functools.cache
def bundle(distribution: str = "") -> Path:
    """Build a bundle of this checkout, because the machines have no internet access.

    `distribution` is a codename. It defaults to the distribution of this machine.
    """
    command = [ROOT / "bin/bundle", *(["--distribution", distribution] if distribution else [])]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PLAYBOOK_S)
    assert result.returncode == 0, result.stderr
    return Path(result.stdout.strip())


def run_playbook(
    machines: Machines,
    playbook: str,
    *arguments: str,
    inventory: Path | None = None,
    bundles: Mapping[str, Path] | None = None,
    checkout: Path = ROOT,
    package: Path | None = None,
) -> PlaybookResult:
    """Run a playbook on the machines and return its result, even if it fails.

    `bundles` maps each machine to its bundle. By default, all machines get `package` or `bundle()`.
    """
    for host, path in (bundles or {}).items():
        (machines.directory / "host_vars").mkdir(exist_ok=True)
        (machines.directory / f"host_vars/{host}.yml").write_text(f"holdfast_bundle: {path}\n")
    command = [
        *(
            str(Path(sys.executable).with_name("ansible-playbook")),
            "-i",
            str(inventory or machines.inventory),
        ),
        str(checkout / f"ansible/playbooks/{playbook}.yml"),
        *(("-e", f"holdfast_package={package}") if package else ()),
        *(() if bundles or package else ("-e", f"holdfast_bundle={bundle()}")),
        *arguments,
    ]
    # Silence deprecation warnings from the libraries that Ansible imports.
    environment = {**os.environ, "PYTHONWARNINGS": "ignore", "ANSIBLE_NOCOLOR": "1"}
    started_at = time.monotonic()
    result = subprocess.run(
        command, capture_output=True, text=True, timeout=PLAYBOOK_S, env=environment, cwd="/"
    )
    output = result.stdout + result.stderr
    recap = _RECAP.findall(output.partition("PLAY RECAP")[2])
    broken = {host for host, _, unreachable, failed in recap if int(unreachable) or int(failed)}
    assert (result.returncode == 0) == (bool(recap) and not broken), output
    changed = {host: int(count) for host, count, *_ in recap}
    return PlaybookResult(output, time.monotonic() - started_at, changed, broken)


def play(machines: Machines, playbook: str, *arguments: str) -> PlaybookResult:
    """Run a playbook that must succeed, on machines that have the package's dependencies."""
    result = run_playbook(machines, playbook, *arguments, package=packages.build())
    assert not result.broken, result.output
    return result


def holdfast(machines: Machines, *arguments: str) -> str:
    """Run the CLI on the first control node and return its standard output."""
    return machines.run("control-1", "holdfast", *arguments)


def apply_web(machines: Machines) -> None:
    """Create the Deployment and the Service from the README's tour."""
    manifest = (ROOT / "examples/web.yaml").read_text()
    machines.run("control-1", "sh", "-c", f"cat >/srv/web.yaml <<'E'\n{manifest}\nE")
    holdfast(machines, "apply", "-f", "/srv/web.yaml")


def fetch_by_port_forward(machines: Machines, target: str, port: int) -> str:
    """Return the page that a pod serves, through `port-forward` on the first control node."""
    return machines.run("control-1", "python3", "-c", _PORT_FORWARD, target, str(port))


def assert_no_token_leaked(machines: Machines, output: str) -> None:
    """Assert that no token is in the output, units, command lines, journal or /etc/holdfast.

    Every join token starts with "hf1.".
    """
    for member in machines.members:
        places = "/etc/systemd/system/holdfast-* /proc/[0-9]*/cmdline"
        haystack = machines.run(member.name, "sh", "-c", f"cat {places}; journalctl --no-pager")
        assert "hf1." not in haystack
        assert set(machines.run(member.name, "ls", "/etc/holdfast").split()) <= {"machine.yaml"}
    assert "hf1." not in output
