"""The Debian package on a bare machine of each Debian release: install, run and remove it."""

from __future__ import annotations

import pytest

from holdfast.api import package_files
from tests.machines import packages, sets

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

MACHINE = "control-1"
USE_THE_SYSTEM = """
import ctypes, importlib, os, pkgutil, ssl, holdfast
for module in pkgutil.walk_packages(holdfast.__path__, "holdfast."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
assert ssl.create_default_context().get_ca_certs() and os.memfd_create and os.pidfd_open
ctypes.CDLL("libnftables.so.1")
"""
LIST_PROGRAMS = """
from holdfast.api import installed_programs
for each in installed_programs.survey(is_node=True):
    assert each.version and not each.problem, each
    print(each.path)
"""


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_a_cluster_outlives_the_package_that_installed_it(suite: str) -> None:
    release = package_files.read(packages.build()).release
    with sets.booted(suite=suite) as machines:

        def shell(script: str) -> str:
            return machines.run(
                MACHINE, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", script
            )

        packages.install(machines, [MACHINE])
        assert release in shell("PYTHONHOME=/none runuser -u admin -- holdfast version --client")
        assert shell("systemctl list-units --no-legend 'holdfast*'") == ""
        machines.run(MACHINE, "/usr/lib/holdfast/bin/python3", "-c", USE_THE_SYSTEM)
        shell("holdfast init")
        processes = "systemctl show -p MainPID containerd holdfast-control holdfast-node"
        before = shell(processes)

        shell("apt-get --yes --autoremove purge holdfast haproxy; test ! -e /usr/lib/holdfast")
        assert shell(processes) == before
        assert " Ready " in shell("/usr/local/bin/holdfast get nodes")
        paths = machines.run(MACHINE, "/opt/holdfast/current/bin/python3", "-c", LIST_PROGRAMS)
        assert "/libexec/haproxy" in paths and "/libexec/restic" in paths
