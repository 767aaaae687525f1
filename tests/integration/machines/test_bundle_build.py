"""A bare machine builds the package from a product-only bundle, and stays as it was."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from bundle import ROOT
from holdfast.system.packages import package_files
from tests.machines import packages, sets

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

MACHINE = "control-1"
BUILD = """
mkdir /srv/bundle && tar -xf "$1" -C /srv/bundle && touch /srv/started
umask 077 && sh /srv/bundle/build >&2
find /etc /root /srv /tmp /usr /var/cache /var/l??/apt /var/lib/dpkg /var/tmp \
    -type f -cnewer /srv/started
"""
INSTALL = """
apt-get update && apt-get install --yes /srv/bundle/holdfast.deb
runuser -u admin -- holdfast version --client
"""


def test_a_bare_machine_builds_the_release_that_the_bundle_names(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "bundle", "--product-only", f"--out={tmp_path}"]
    bundle = Path(subprocess.check_output(command, cwd=ROOT, text=True).strip())
    with sets.booted(suite="trixie") as machines:

        def shell(script: str, *arguments: str) -> str:
            prefix = [*machines.entering(MACHINE), "env", "-i", "PATH=/usr/sbin:/usr/bin"]
            return subprocess.check_output(
                [*prefix, "sh", "-ec", script, "sh", *arguments], text=True
            )

        packages.offer_build_inputs(machines)
        changed = shell(BUILD, packages.copy(machines, MACHINE, bundle))
        assert changed.split() == ["/srv/bundle/holdfast.deb"]
        folder = machines.root(MACHINE) / "srv/bundle"
        release = json.loads((folder / "manifest.json").read_text())["release"]
        assert package_files.read(folder / "holdfast.deb").release == release
        assert f"Client Version: {release}" in shell(INSTALL)
