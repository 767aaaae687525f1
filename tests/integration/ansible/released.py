"""Install a cluster with the playbooks and the bundle of a released commit."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

from bundle.package.layers import CACHE
from tests.integration.ansible.playbooks import run_playbook
from tests.integration.versions import builds
from tests.machines.sets import Machines
from tests.released import commits


def bundle(commit: str) -> Path:
    """Return a commit's offline bundle, which is cached in a copy of its source."""
    commits.require(commit)
    checkout = CACHE.with_name("released") / commit
    if not any(checkout.glob("*.tar")):
        shutil.rmtree(checkout, ignore_errors=True)
        checkout.mkdir(parents=True)
        environment = builds.released(checkout, commit).environment
        command = [sys.executable, "-m", "bundle", "--out", "."]
        subprocess.run(command, cwd=checkout, env=environment, check=True)
    return next(checkout.glob("*.tar"))


def install(machines: Machines, commit: str, *arguments: str) -> None:
    """Run the commit's site.yml, which must succeed."""
    file = bundle(commit)
    bundles = {member.name: file for member in machines.members}
    site = run_playbook(machines, "site", *arguments, bundles=bundles, checkout=file.parent)
    assert not site.broken, site.output
