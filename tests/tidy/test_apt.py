"""No apt command that Holdfast runs, prints or documents may remove a package or add a kernel."""

from __future__ import annotations

import re
import subprocess

import pytest

from tests.tidy.source import ROOT

CALLERS = ("system/packages/apt.py", "ansible/plugins/modules/release.py", "bundle/debs.py")
"""The modules that run apt-get. The last only downloads, in a private directory."""
DISTRIBUTION_UPGRADE = "docs/guides/machines.md"
"""The guide to upgrading the operating system, which must replace packages and the kernel."""
_COMMAND = re.compile(
    r"\bapt(?:[-_]get)?(?: +(?:-[oct] +\S+|-\S+|\$\S+))* +"
    r"(install|reinstall|satisfy|(?:dist-|full-)?upgrade|remove|purge|autoremove)\b([^`;&|#\n]*)"
)
_OTHER_CALL = re.compile(
    r"""(?<!which\()["'](?:/usr/bin/)?apt-get["']|ansible\.builtin\.(?:apt|package):"""
)


def unsafe_calls(text: str) -> list[str]:
    """Return the commands that lack an option, and the calls whose options cannot be read."""
    return _OTHER_CALL.findall(text) + [
        match[0]
        for match in _COMMAND.finditer(text.replace("\\\n", " "))
        if not _is_safe(match[0], match[1], match[2].split())
    ]


def _is_safe(command: str, verb: str, arguments: list[str]) -> bool:
    if verb in ("remove", "purge", "autoremove"):
        # Prose may name the bare command, and users may remove Holdfast itself.
        packages = [word for word in arguments if not word.startswith("-")]
        return command == f"apt-get {verb}" or (packages == ["holdfast"] and "auto" not in command)
    return "--no-remove" in command and "--no-install-recommends" in command


@pytest.mark.parametrize(
    ("text", "is_safe"),
    [
        ("apt install runc", False),
        ("apt-get -o A=b --yes install --no-remove wireguard-tools", False),
        ("apt_get install --no-install-recommends runc  # --no-remove", False),
        ("apt-get purge busybox", False),
        ("apt-get --yes autoremove", False),
        ('run(["apt-get", "install", name])', False),
        ("  ansible.builtin.apt:", False),
        ("apt-get --no-remove install \\\n  --no-install-recommends runc", True),
        ("apt installs it, and `apt-get autoremove` keeps it", True),
        ("apt-get purge holdfast", True),
    ],
)
def test_unsafe_calls_are_recognized(text: str, is_safe: bool) -> None:
    assert (not unsafe_calls(text)) == is_safe


def test_apt_neither_removes_packages_nor_installs_recommended_ones() -> None:
    # Tests change only the machines that they create.
    search = ["git", "grep", "-Il", "-e", "apt", "-e", "builtin.package", "--", ":!tests"]
    paths = subprocess.check_output(search, cwd=ROOT, text=True).splitlines()
    found = [
        f"{path}: {call}"
        for path in paths
        if path not in CALLERS
        for call in unsafe_calls((ROOT / path).read_text())
        if not (path == DISTRIBUTION_UPGRADE and "full-upgrade" in call)
    ]
    assert not found, (
        "use system/packages/apt.py, or --no-remove --no-install-recommends:\n" + "\n".join(found)
    )
