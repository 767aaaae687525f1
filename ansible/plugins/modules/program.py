#!/usr/bin/python
"""Keep a Holdfast program running with the desired systemd unit and release.

The module writes the unit, links the release, and starts or restarts the program. A restart does
not affect pods. The first-start settings (the server to join and the token) are kept in
/etc/holdfast only until the first start succeeds. The control node's unit requires either data or
these settings, so that an empty disk never becomes a new cluster.

A program with a path unit, such as the gateway, is started by that unit when it is needed. It is
restarted only if it is running.
"""

from __future__ import annotations

import difflib
import os
import shutil
import subprocess
import time
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: program
short_description: Keep a Holdfast program running
description:
  - Writes the program's systemd unit, points the machine to a release, and starts or restarts the
    program if it is not in the desired state.
options:
  name:
    description: The program to run.
    type: str
    required: true
    choices: [control, node, netproxy, gateway, storaged]
  unit:
    description: The text of its systemd unit.
    type: str
    required: true
  path_unit:
    description: The text of a systemd path unit that starts the program on demand.
    type: str
  release:
    description: The installed release to run.
    type: str
    required: true
  first:
    description:
      - Settings for the first start on this machine. Without them, a program with no data fails.
    type: dict
    suboptions:
      token:
        description: The token to join with. Empty for the control node that bootstraps the cluster.
        type: str
      server:
        description: HOST[:PORT] of the control node to join through.
        type: str
  anew:
    description:
      - Whether a node that belongs to the cluster joins again with C(first), for a new certificate.
    type: bool
    default: false
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Run the node agent
  holdfast.cluster.program:
    name: node
    unit: "{{ lookup('ansible.builtin.template', 'holdfast-node.service.j2') }}"
    release: 0.3.0+g1a2b3c4d-3f2a1b0c9d8e
    first:
      token: "{{ token }}"
      server: 192.0.2.10
"""

RETURN = r"""
reasons:
  description: How the program differs from the desired state. Empty if it is up to date.
  returned: always
  type: list
  elements: str
"""

ROOT = Path("/opt/holdfast")
CURRENT = ROOT / "current"
LINKED = ROOT / ".linked_by_ansible"
"""Names the release that this module last made the current one. `machine_info` reads it."""
COMMAND = Path("/usr/local/bin/holdfast")
SETTINGS = Path("/etc/holdfast")
UNITS = Path("/etc/systemd/system")
DATA = Path("/var/lib/holdfast")
CREDENTIALS = DATA / "node" / "credentials"
JOINING = DATA / "control" / "joining.json"
"""While this file exists, the control node has not finished joining the cluster."""
FOUNDED = {
    "control": (DATA / "control" / "store.db", DATA / "control" / "store.json"),
    "node": (DATA / "node" / "credentials" / "tls.crt",),
}
"""For each program, the files of which at least one exists after its first start."""
FIRST_START_S = 120.0
LOG_LINES = 5


class Program:
    """A Holdfast program on this machine, and its systemd unit."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.unit = f"holdfast-{name}.service"
        self.file = UNITS / self.unit
        # The first-start settings: the files with the extra arguments and with the join token.
        self.first = (SETTINGS / f"{name}.first", SETTINGS / f"{name}.token")

    def founded(self) -> bool:
        """Return whether the program has completed its first start on this machine."""
        places = FOUNDED.get(self.name, (self.file,))
        return any(map(Path.exists, places)) and not (self.name == "control" and JOINING.exists())

    def shown(self, *names: str) -> dict[str, str]:
        """Return the named systemd properties of the unit."""
        return properties(self.unit, *names)

    def troubles(self, release: str) -> list[str]:
        """Return the ways in which the running program differs from its unit and `release`."""
        if not self.file.exists():
            return ["not installed"]
        names = ("ActiveState", "UnitFileState", "NeedDaemonReload", "MainPID")
        active, enabled, reload, pid = map(self.shown(*names).get, names)
        problems = [] if enabled == "enabled" else ["not started at boot"]
        if active != "active":
            return [*problems, "not running"]
        if reload == "yes":
            problems.append("started with older settings")
        if (running := release_of(pid)) != release:
            problems.append(f"running release {running}")
        return problems

    def prepare(self, first: dict[str, str | None]) -> None:
        """Write the first-start settings (`token` and `server`) to the files the unit reads."""
        arguments_file, token_file = self.first
        text = ""
        if first["token"]:
            write(token_file, first["token"] + "\n", 0o600)
            text = f"--join-file {token_file} --server {first['server']}"
        write(arguments_file, f"HOLDFAST_FIRST={text}\n", 0o600)

    def restart(self) -> None:
        """Restart the program. Raises StartError with the error from the program's log."""
        systemctl("daemon-reload")
        systemctl("enable", "--quiet", self.unit)
        try:
            systemctl("restart", self.unit)
            until = time.monotonic() + FIRST_START_S
            while not self.founded():  # releases up to 0.1 do not notify systemd of readiness
                if time.monotonic() > until:
                    raise StartError("it did not become ready in time")
                time.sleep(0.1)
        except StartError as error:
            raise StartError(f"{self.unit} does not start: {self.last_words() or error}") from None

    def last_words(self) -> str:
        """Return the latest error in the program's log, or else the last lines of the log."""
        command = ["journalctl", "--unit", self.unit, "--output", "cat", "--lines", "50"]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        lines = result.stdout.strip().splitlines()
        errors = [line for line in lines if line.startswith("error: ")]
        return errors[-1][len("error: ") :] if errors else "\n".join(lines[-LOG_LINES:])

    def forget_first(self) -> None:
        """Delete the first-start settings."""
        for path in self.first:
            path.unlink(missing_ok=True)


class OnDemandProgram(Program):
    """A program that a path unit starts. `path_text` is the desired text of that unit."""

    def __init__(self, name: str, path_text: str) -> None:
        super().__init__(name)
        self.path_file = self.file.with_suffix(".path")
        self.path_text = path_text

    def troubles(self, release: str) -> list[str]:
        """Return what differs from the desired state. The program need not be running."""
        if not (self.file.exists() and self.path_file.exists()):
            return ["not installed"]
        problems = []
        trigger = properties(self.path_file.name, "ActiveState", "UnitFileState")
        if trigger != {"ActiveState": "active", "UnitFileState": "enabled"}:
            problems.append("not started on demand")
        if self.path_file.read_text("utf-8") != self.path_text:
            problems.append("path unit changed")
        service = self.shown("ActiveState", "NeedDaemonReload", "MainPID")
        if service.get("NeedDaemonReload") == "yes":
            problems.append("started with older settings")
        running = release_of(service.get("MainPID"))
        if service.get("ActiveState") == "active" and running != release:
            problems.append(f"running release {running}")
        return problems

    def restart(self) -> None:
        """Start the path unit, and restart the program if it is running. Raises StartError."""
        write(self.path_file, self.path_text, 0o644)
        systemctl("daemon-reload")
        systemctl("enable", "--quiet", self.path_file.name)
        try:
            systemctl("try-restart", self.unit)
        except StartError as error:
            raise StartError(f"{self.unit} does not start: {self.last_words() or error}") from None
        systemctl("restart", self.path_file.name)


class StartError(Exception):
    """The program could not be started. The message is shown to the user."""


def systemctl(*arguments: str) -> str:
    """Run systemctl and return its standard output. Raises StartError if it fails."""
    result = subprocess.run(["systemctl", *arguments], capture_output=True, text=True, check=False)
    if result.returncode:
        raise StartError(result.stderr.strip() or f"systemctl {arguments[0]} failed")
    return result.stdout


def properties(unit: str, *names: str) -> dict[str, str]:
    """Return the named systemd properties of a unit."""
    output = systemctl("show", "--property", ",".join(names), unit)
    return dict(line.split("=", 1) for line in output.splitlines() if "=" in line)


def release_of(process: str | None) -> str:
    """Return the release that the process with this PID was started from, or "" if it exited."""
    try:
        python = Path(f"/proc/{process}/cmdline").read_bytes().split(b"\0")[0].decode()
    except OSError:
        return ""
    top_dir = python.partition(f"{ROOT}/")[2].split("/")[0]
    return CURRENT.resolve().name if top_dir == CURRENT.name else top_dir


def write(path: Path, text: str, mode: int) -> None:
    """Replace a file atomically."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    temp_path = path.with_name(f".{path.name}.new")
    descriptor = os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        file.write(text)
        os.fchmod(descriptor, mode)
    temp_path.replace(path)


def link(path: Path, target: str) -> None:
    """Create or replace a symbolic link atomically."""
    temp_path = path.with_name(f".{path.name}.new")
    temp_path.unlink(missing_ok=True)
    temp_path.symlink_to(target)
    temp_path.replace(path)


def linked(path: Path) -> str:
    """Return the target of a symbolic link, or "" if `path` is not a link."""
    return str(path.readlink()) if path.is_symlink() else ""


def apply(program: Program, wanted: dict[str, object], links: dict[Path, str]) -> None:
    """Write the links and the unit, and restart the program. Raises StartError or OSError.

    `wanted` holds the module's parameters, and `links` maps each symbolic link to its target. If
    the parameter `anew` is set, the node's credentials are deleted, so that it joins again.
    """
    if linked(CURRENT) != wanted["release"]:
        write(LINKED, str(wanted["release"]), 0o644)
    for path, target in links.items():
        if linked(path) != target:
            link(path, target)
    write(program.file, str(wanted["unit"]), 0o644)
    if wanted["anew"]:
        shutil.rmtree(CREDENTIALS)
    if wanted["first"] and not program.founded():
        program.prepare(wanted["first"])
    program.restart()
    # Flush the changes so that they survive a power failure. systemd treats an empty unit file as a
    # masked unit.
    subprocess.run(["sync", "--file-system", str(UNITS), str(ROOT)], check=False)


def main() -> None:
    """Run the Ansible module."""
    first = {"token": {"type": "str", "no_log": True}, "server": {"type": "str"}}
    module = AnsibleModule(
        argument_spec={
            "name": {
                "type": "str",
                "required": True,
                "choices": ["control", "node", "netproxy", "gateway", "storaged"],
            },
            "unit": {"type": "str", "required": True},
            "path_unit": {"type": "str"},
            "release": {"type": "str", "required": True},
            "first": {"type": "dict", "options": first},
            "anew": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    wanted = module.params
    name, path_unit = wanted["name"], wanted["path_unit"]
    program = OnDemandProgram(name, path_unit) if path_unit else Program(name)
    links = {CURRENT: wanted["release"], COMMAND: f"{CURRENT}/bin/holdfast"}
    before = program.file.read_text("utf-8") if program.file.exists() else ""
    reasons = program.troubles(wanted["release"])
    reasons += [f"{path} points elsewhere" for path in links if linked(path) != links[path]]
    if wanted["anew"]:
        reasons.append("rejoining the cluster")
    if before and before != wanted["unit"]:
        reasons.append("settings changed")
    has_stale_first_settings = program.founded() and any(path.exists() for path in program.first)
    result = {
        "changed": bool(reasons or has_stale_first_settings),
        "reasons": reasons,
        "diff": difference(program, before, wanted["unit"], reasons),
    }
    if not module.check_mode:
        try:
            if reasons:
                apply(program, wanted, links)
            program.forget_first()
        except (StartError, OSError) as error:
            module.fail_json(msg=str(error), **result)
    module.exit_json(**result)


def difference(program: Program, before: str, after: str, reasons: list[str]) -> dict[str, str]:
    """Return the --diff output: the changes to the unit and the reasons for the restart."""
    lines = difflib.unified_diff(
        before.splitlines(keepends=True),
        after.splitlines(keepends=True),
        f"before: {program.file}",
        f"after: {program.file}",
    )
    explanation = f"{program.unit} is restarted: {', '.join(reasons)}\n" if reasons else ""
    return {"prepared": "".join(lines) + explanation}


if __name__ == "__main__":
    main()
