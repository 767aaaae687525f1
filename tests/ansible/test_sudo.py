"""The playbooks answer the password prompt of sudo-rs."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.ansible.plugins import ANSIBLE

SUDO = """#!/bin/sh
while [ "$1" != /bin/sh ]; do [ "$1" != -p ] || printf '[sudo: %s] Password: ' "$2" >&2; shift; done
read -r password; [ "$password" = secret ] && exec "$@"
"""
PLAY = "[{hosts: localhost, gather_facts: false, become: true, tasks: [{raw: 'true'}]}]"


def test_the_password_is_sent(tmp_path):
    (sudo := tmp_path / "sudo").write_text(SUDO)
    sudo.chmod(0o755)
    (tmp_path / "become_plugins").symlink_to(ANSIBLE / "playbooks/become_plugins")
    (tmp_path / "play.yml").write_text(PLAY)
    variables = (
        f"ansible_become_exe={sudo} ansible_become_password=secret ansible_become_user=other"
    )
    result = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-e", variables, "play.yml"],
        cwd=tmp_path,
        env={"PATH": os.environ["PATH"], "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"},
        input="",
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stdout + result.stderr
