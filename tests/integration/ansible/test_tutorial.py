"""Run the commands of docs/tutorial.md on three booted machines.

Only the machines' addresses are replaced. The machines have no internet access, so they build the
package from local apt sources and a local Python index, and a stand-in for the PostgreSQL image is
imported.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.integration.ansible.playbooks import PLAYBOOK_S, ROOT
from tests.machines import packages, sets
from tests.machines.light import public_images

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

PAGE_ADDRESSES = ("192.0.2.11", "192.0.2.12", "192.0.2.13")
ENTRY = "Hello from the tutorial"
"""The guestbook entry that the tutorial writes."""
PROGRAMS = Path(sys.executable).parent


def _blocks(language: str, machines: sets.Machines) -> list[str]:
    """Return the page's code blocks in one language, with the addresses of the test machines."""
    actual = dict(zip(PAGE_ADDRESSES, (member.address for member in machines.members), strict=True))
    text = (ROOT / "docs/tutorial.md").read_text()
    text = re.sub(r"192\.0\.2\.\d+", lambda address: actual[address[0]], text)
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def _prepare_clone(clone: Path, machines: sets.Machines) -> None:
    """Make a directory look like the reader's clone, with the page's inventory in it."""
    for name in ("ansible", "examples"):
        (clone / name).symlink_to(ROOT / name)
    (clone / "bin").mkdir()
    (clone / "bin/holdfast").symlink_to(PROGRAMS / "holdfast")
    (inventory,) = _blocks("yaml", machines)
    (clone / "cluster.yaml").write_text(inventory)
    login = yaml.safe_load(machines.inventory.read_text())["all"]["vars"]
    (clone / "group_vars").mkdir()
    (clone / "group_vars/all.yml").write_text(yaml.safe_dump(login))
    (clone / "exported").touch()


def _run(script: str, clone: Path, machines: sets.Machines) -> str:
    """Run a block on the machines' network and return its output. Exported variables carry over."""
    shell = ["bash", "-euo", "pipefail", "-c", f". ./exported\n{script}\nexport -p >exported"]
    path = f"{PROGRAMS}{os.pathsep}{os.environ['PATH']}"
    result = subprocess.run(
        [*machines.entering(), *shell],
        cwd=clone,
        env={"PATH": path, "HOME": str(clone), "LC_ALL": "C.UTF-8", "PYTHONWARNINGS": "ignore"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=PLAYBOOK_S,
    )
    assert result.returncode == 0, f"{script}\n{result.stdout}\n{result.stderr}"
    return result.stdout


def test_every_command_of_the_tutorial_works(tmp_path: Path) -> None:
    image = public_images.archive("postgres:18")
    with sets.booted(control=3, same=True) as machines:
        packages.offer_build_inputs(machines)
        _prepare_clone(tmp_path, machines)
        last_lines = []
        for block in _blocks("sh", machines):
            output = _run(block, tmp_path, machines)
            if "get nodes" in block:
                assert output.count(" Ready ") == len(PAGE_ADDRESSES), output
                _run(f"bin/holdfast image import {image}", tmp_path, machines)
            if "curl" in block:
                last_lines.append(output.splitlines()[-1])
        assert last_lines == [ENTRY, ENTRY], "before and after the pods are replaced"
        assert ENTRY in (tmp_path / "guestbook.sql").read_text()
