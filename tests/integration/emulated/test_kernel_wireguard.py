"""Test netproxy with the WireGuard of Debian 13's kernel, which the host may not have."""

from __future__ import annotations

import base64
import subprocess

import pytest

from tests.integration.ansible.playbooks import bundle
from tests.machines import emulated, sets
from tests.machines.namespaces import ROOT

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

FOLDERS = (
    "tests/machines",
    "tests/netproxy",
    "tests/integration/netproxy",
    "tests/integration/emulated",
)
RUN_MESH = """
import runpy, sys
sys.path.append(".")  # The packaged Python ignores the working directory and PYTHONPATH.
runpy.run_module("tests.integration.emulated.mixed_mesh", run_name="__main__")
"""


def test_the_kernels_module_works_with_itself_and_with_wireguard_go() -> None:
    archive = subprocess.check_output(["tar", "cz", "--exclude=__pycache__", *FOLDERS], cwd=ROOT)
    with (
        sets.booted(control=0) as machines,
        emulated.booted(machines, bundle(emulated.SUITE)) as node,
    ):
        output = node.run(
            "base64 -d | tar xzm; modprobe --all br_netfilter nf_conntrack tun; "
            f"{node.release_directory}/bin/python3 -c '{RUN_MESH}'",
            stdin=base64.b64encode(archive).decode(),
        )
    assert output.splitlines()[-1] == "kernel kernel wireguard-go", output
