"""Install a cluster with the playbooks and the bundle of a released commit."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from bundle.package.layers import CACHE
from tests.integration.ansible.playbooks import run_playbook
from tests.machines.sets import Machines
from tests.released import commits

_INSTALLS_FIRST = "5717ef38"
"""The last release whose playbooks do not install the Debian package."""
FIRST, *WITH_PLAYBOOKS = commits.RELEASES[: commits.RELEASES.index(_INSTALLS_FIRST) + 1]
"""The first release has no playbooks, so it gets those of the last one that could install it."""


def bundle(commit: str) -> Path:
    """Return a commit's offline bundle, which is cached in a copy of its source."""
    commits.require(commit)
    checkout = CACHE.with_name("released") / commit
    if not any(checkout.glob("*.tar")):
        checkout.mkdir(parents=True, exist_ok=True)
        unpack = ["tar", "x", "-C", str(checkout)]
        subprocess.run(unpack, input=commits.archive(commit), check=True)
        if commit == FIRST:
            tools = ["ansible", "bundle", "requirements"]
            subprocess.run([*unpack, *tools], input=commits.archive(_INSTALLS_FIRST), check=True)
        subprocess.run([sys.executable, "-m", "bundle", "--out", "."], cwd=checkout, check=True)
    return next(checkout.glob("*.tar"))


def install(machines: Machines, commit: str, *arguments: str) -> None:
    """Run the commit's site.yml, which must succeed."""
    file = bundle(commit)
    bundles = {member.name: file for member in machines.members}
    site = run_playbook(machines, "site", *arguments, bundles=bundles, checkout=file.parent)
    assert not site.broken, site.output
