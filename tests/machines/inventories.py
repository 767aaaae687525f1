"""Write the Ansible inventory, SSH configuration and SSH keys for a set of test machines.

In this module, `directory` holds the set's files, and `lan` is the network between its machines.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.machines.lans import Lan

ROOT = Path(__file__).parents[2]
USER = "admin"
PASSWORD = "lab"
"""The sudo password of USER, as set by image.sh."""


@dataclass(frozen=True)
class Member:
    """One test machine. `groups` are its inventory groups: "control", "nodes" or both."""

    name: str
    address: str
    groups: tuple[str, ...]


def make_key(directory: Path, lan: Lan) -> None:
    """Create the set's SSH key, and the directory for SSH control sockets."""
    _keygen(directory / "id_ed25519", "holdfast-machines")
    connections(lan).mkdir(mode=0o700)


def hang_up(lan: Lan) -> None:
    """Close the persistent SSH connections that Ansible leaves open."""
    for path in connections(lan).glob("*"):
        command = ["ssh", "-F", "none", "-O", "exit", "-o", f"ControlPath={path}", "-"]
        subprocess.run(command, capture_output=True, check=False)
    shutil.rmtree(connections(lan), ignore_errors=True)


def give_identity(root: Path, directory: Path, member: Member) -> None:
    """Write a machine's hostname, host key and authorized key into its file system `root`."""
    (root / "etc/hostname").write_text(f"{member.name}\n")
    (root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {member.name}\n")
    host_key = root / "etc/ssh/ssh_host_ed25519_key"
    _keygen(host_key, member.name)
    public_key = host_key.with_suffix(".pub").read_text().split()[:2]
    with (directory / "known_hosts").open("a") as file:
        file.write(f"{member.address} {' '.join(public_key)}\n")
    home = root / "home" / USER
    (home / ".ssh").mkdir(mode=0o700)
    (home / ".ssh/authorized_keys").write_bytes((directory / "id_ed25519.pub").read_bytes())
    owner = f"{home.stat().st_uid}:{home.stat().st_gid}"
    subprocess.run(["chown", "-R", owner, str(home / ".ssh")], check=True)


def write(directory: Path, lan: Lan, members: Sequence[Member]) -> None:
    """Write `ssh_config` and `inventory.yaml`, each atomically."""
    replace(directory / "ssh_config", _ssh_config(directory, lan, members))
    text = yaml.safe_dump(_inventory(directory, lan, members), sort_keys=False, width=200)
    replace(directory / "inventory.yaml", text)


def command(verb: str, directory: Path, name: str) -> str:
    """Return a shell command, valid in any directory, that runs a subcommand on one machine.

    `verb` is a subcommand of `python -m tests.machines`, such as "power-off".
    """
    return f"cd {ROOT} && {sys.executable} -m tests.machines {verb} --dir {directory} {name}"


def connections(lan: Lan) -> Path:
    """Return the directory for SSH control sockets, which need a short path."""
    return Path("/run") / lan.name


def _inventory(directory: Path, lan: Lan, members: Sequence[Member]) -> dict[str, object]:
    hosts = {
        member.name: {
            "ansible_host": member.address,
            "chaos_power_off": command("power-off", directory, member.name),
            "chaos_power_on": command("power-on", directory, member.name),
        }
        for member in members
    }
    groups = {
        group: {"hosts": {member.name: {} for member in members if group in member.groups}}
        for group in ("control", "nodes")
    }
    control_path = f"-o ControlPath={connections(lan)}/%C"
    variables = {
        "ansible_user": USER,
        "ansible_become_password": PASSWORD,
        "ansible_ssh_private_key_file": str(directory / "id_ed25519"),
        "ansible_ssh_common_args": f"-F {directory}/ssh_config {control_path}",
        "ansible_python_interpreter": "/usr/bin/python3",
        "chaos_allowed": True,
    }
    return {"all": {"vars": variables, "hosts": hosts, "children": groups}}


def _ssh_config(directory: Path, lan: Lan, members: Sequence[Member]) -> str:
    dial = f"{' '.join(lan.entering)} {sys.executable} -IS {Path(__file__).with_name('dial.py')}"
    hosts = "".join(f"Host {member.name}\n    HostName {member.address}\n" for member in members)
    return f"""{hosts}Host *
    User {USER}
    IdentityFile {directory}/id_ed25519
    IdentitiesOnly yes
    UserKnownHostsFile {directory}/known_hosts
    GlobalKnownHostsFile none
    StrictHostKeyChecking yes
    ProxyCommand {dial} %h %p
    ProxyUseFdpass yes
    ServerAliveInterval 5
    Ciphers ^aes128-gcm@openssh.com
"""


def _keygen(path: Path, comment: str) -> None:
    command = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", comment, "-f", str(path)]
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)


def replace(path: Path, text: str) -> None:
    """Write a file atomically, readable only by its owner."""
    new = path.with_name(f"{path.name}.new")
    new.touch(mode=0o600)
    new.write_text(text)
    new.rename(path)
