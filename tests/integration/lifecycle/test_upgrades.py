"""`holdfast upgrade` on machines that were installed from the package.

The shared cluster ends on the release that it had. What cannot be undone runs on a cluster of its
own.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api import release
from holdfast.system.packages import package_files
from tests.integration.lifecycle import applications
from tests.integration.lifecycle.applications import ApplicationUsers, under_load
from tests.machines import packages, sets
from tests.released.commits import RELEASES
from tests.support.installed_cluster import COMMAND_S, FIRST, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

LOOKUPS = """
import select, socket, sys
name = bytes([len(sys.argv[2])]) + sys.argv[2].encode()
query = b"id\\1\\0\\0\\1" + bytes(6) + name + b"\\7default\\3svc\\7cluster\\5local\\0\\0\\1\\0\\1"
while not select.select([sys.stdin], [], [], 0.1)[0]:
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.settimeout(120)
        server.connect((sys.argv[1], 53))
        server.send(query)
        assert server.recv(512)[6:8] == b"\\0\\1"
"""
"""Asks cluster DNS for a Service until its input ends, and never repeats a query."""


@pytest.fixture(scope="module")
def newer() -> Path:
    return packages.variant("next", data_format=release.KNOWN + 1)


@pytest.fixture(scope="module")
def broken() -> Path:
    return packages.variant("next", broken=True)


def current(cluster: InstalledCluster, name: str) -> str:
    return (cluster.machines.root(name) / "opt/holdfast/current").readlink().name


def releases(cluster: InstalledCluster) -> set[str]:
    """Return the releases that the machines point to, and from which their programs run."""
    found = {current(cluster, name) for name in cluster.names}
    script = "for p in $(systemctl show -P MainPID holdfast-control holdfast-node holdfast-netproxy"
    script += " holdfast-gateway); do [ $p = 0 ] || readlink /proc/$p/exe; done"
    for name in cluster.names:
        found.update(Path(line).parts[3] for line in cluster.run(name, "sh", "-c", script).split())
    return found


def wait_for_machines(cluster: InstalledCluster) -> None:
    cluster.wait_until_ready()
    names = (f"machine/{name}" for name in cluster.names)
    cluster.holdfast("wait", "--for=condition=Ready", *names, "--timeout=5m")


@contextlib.contextmanager
def undisturbed(cluster: InstalledCluster, service: str = "web") -> Iterator[None]:
    """Assert that no request, write or DNS lookup fails in the block, and that no pod restarts."""
    wait_for_machines(cluster)
    containers = cluster.containers()
    unit = cluster.run(FIRST, "systemctl", "cat", "holdfast-netproxy")
    server = re.findall(r"--dns (\S+)", unit)[0]
    lookups = ["/usr/lib/holdfast/bin/python3", "-c", LOOKUPS, server, service]
    with (
        subprocess.Popen(
            [*cluster.machines.entering(FIRST), *lookups], stdin=subprocess.PIPE
        ) as resolver,
        under_load(cluster) as users,
    ):
        yield
    assert resolver.returncode == 0, "a DNS lookup failed"
    assert not users.failed_writes
    assert cluster.containers() == containers


def test_bad_input_and_a_dry_run_change_nothing(cluster: InstalledCluster, newer: Path) -> None:
    def state() -> object:
        patterns = ("opt/holdfast/*", "var/lib/holdfast/control/packages/*")
        roots = map(cluster.machines.root, cluster.names)
        files = {path for root in roots for pattern in patterns for path in root.glob(pattern)}
        return files, cluster.items("clusterupgrades")

    wait_for_machines(cluster)
    before, (_, path, _, checksum) = state(), cluster.upgrade_to(newer)
    script = f"head -c 1000000 {path} | tee /var/tmp/cut.deb | sha256sum"
    cut_checksum = cluster.run(FIRST, "sh", "-c", script).split()[0]
    for source, given, expected in (
        (path, cut_checksum, "does not match --sha256"),
        ("/var/tmp/cut.deb", cut_checksum, "is incomplete or damaged"),
        ("http://127.0.0.1:9/holdfast.deb", checksum, "Connection refused"),
    ):
        (line,) = cluster.refused("upgrade", source, "--sha256", given).splitlines()
        assert expected in line
    assert "3 machines" in cluster.holdfast("upgrade", path, "--sha256", checksum, "--dry-run")
    assert state() == before


def test_an_upgrade_outlives_terminal_and_leader_and_rolls_back(
    cluster: InstalledCluster, newer: Path
) -> None:
    before, arguments = releases(cluster), cluster.upgrade_to(newer)
    with undisturbed(cluster):
        cluster.run(FIRST, "systemd-run", "--collect", "--unit=terminal", "holdfast", *arguments)
        until(
            lambda: {current(cluster, name) for name in cluster.names} != before,
            "the first switch",
            COMMAND_S,
            1,
        )
        cluster.run(FIRST, "systemctl", "kill", "--signal=KILL", "terminal")
        members = map(str.split, cluster.holdfast("member", "list").splitlines())
        (leader,) = (words[0] for words in members if "leader" in words)
        assert {current(cluster, leader)} == before
        cluster.run(leader, "systemctl", "kill", "--signal=KILL", "holdfast-control")
        cluster.wait_until_ready()

        output = cluster.holdfast(*arguments)
        assert "already in progress" in output and "holdfast upgrade finish" in output
        assert releases(cluster) == {package_files.read(newer).release}
        status = cluster.holdfast("upgrade", "status")
        assert f"Data format:  {release.KNOWN}" in status
        cluster.holdfast("backup", "inspect", *re.findall(r"Backup: +(\S+)", status), on=leader)

        assert "RolledBack" in cluster.holdfast("upgrade", "rollback")
        assert releases(cluster) == before


def test_a_machine_serves_while_its_agent_is_stopped(cluster: InstalledCluster) -> None:
    """The load would not notice a refused connection, because it then tries another address."""
    users = ApplicationUsers(cluster)
    users.wait_for_web()
    cluster.run(FIRST, "systemctl", "stop", "holdfast-node")
    try:
        for _ in range(10):
            users.fetch([cluster.addresses[FIRST]])
            time.sleep(1)
    finally:
        cluster.run(FIRST, "systemctl", "start", "holdfast-node")
    wait_for_machines(cluster)


def test_a_broken_release_goes_back_by_itself(cluster: InstalledCluster, broken: Path) -> None:
    before = releases(cluster)
    with undisturbed(cluster):
        output = cluster.refused(*cluster.upgrade_to(broken))
        assert "holdfast-control.service does not start" in output and "is back on" in output
        assert releases(cluster) == before
        assert "clusterupgrade/" in cluster.attempt(FIRST, "holdfast", "why", "-A").stdout
        assert "RolledBack" in cluster.holdfast("upgrade", "rollback")


def test_a_single_control_node_survives_each_failure_and_finishes(
    newer: Path, broken: Path
) -> None:
    with sets.booted(1, 1, same=True, installed=True) as machines:
        cluster = InstalledCluster(machines)
        cluster.create()
        wait_for_machines(cluster)
        before, name = releases(cluster), package_files.read(newer).release

        def assert_went_back(*arguments: str, cause: str) -> None:
            assert cause in (output := cluster.refused(*arguments)), output
            wait_for_machines(cluster)
            assert releases(cluster) == before

        def wait_for_switch(machine: str) -> None:
            until(lambda: current(cluster, machine) == name, "the switch", COMMAND_S, 1)

        assert_went_back(*cluster.upgrade_to(broken), cause="does not start")

        # The power fails in the middle, and the new release cannot even be imported afterwards.
        main = f"/opt/holdfast/{name}/lib/python3.11/site-packages/holdfast/cli/main.py"
        cluster.holdfast(*cluster.upgrade_to(newer), "--detach")
        wait_for_switch(FIRST)
        cluster.run(FIRST, "sh", "-c", f"mv {main} {main}.away && sync --file-system /opt")
        machines.power_off(FIRST)
        machines.power_on(FIRST)
        cluster.wait_until_ready()
        assert_went_back("upgrade", "status", "--watch", cause="was interrupted")
        assert_went_back("upgrade", "resume", cause="No module named")
        cluster.run(FIRST, "mv", f"{main}.away", main)

        # The process that switches the node is killed.
        node = cluster.names[1]
        cluster.holdfast("upgrade", "resume", "--detach")
        wait_for_switch(node)
        cluster.run(node, "systemctl", "kill", "--signal=KILL", "holdfast-machine.service")
        assert "was interrupted" in cluster.refused("upgrade", "status", "--watch")
        assert {current(cluster, node)} == before
        assert "has not upgraded every machine" in cluster.refused("upgrade", "finish")

        wait_for_machines(cluster)
        cluster.holdfast(*cluster.upgrade_to(newer))
        assert releases(cluster) == {name}
        assert f"data format {release.KNOWN + 1}" in cluster.holdfast("upgrade", "finish")
        assert "Finished" in cluster.holdfast("upgrade", "status", "--watch")
        assert "can no longer be rolled back" in cluster.refused("upgrade", "rollback")


def test_the_last_release_is_upgraded_rolled_back_and_upgraded_for_good() -> None:
    """HOLDFAST_PACKAGE names a package to use instead of this checkout's, such as a release's."""
    old = packages.released(RELEASES[-1])
    new = Path(os.environ.get("HOLDFAST_PACKAGE") or packages.build())
    with sets.booted(3, same=True, prepared=True) as machines:
        cluster = InstalledCluster(machines)
        packages.install(machines, cluster.names, old)
        cluster.create()
        applications.deploy_project(cluster, "first", "second")
        upgrade = cluster.upgrade_to(new)
        with undisturbed(cluster, "web-http"):
            cluster.holdfast(*upgrade)
            assert releases(cluster) == {package_files.read(new).release}
            assert "RolledBack" in cluster.holdfast("upgrade", "rollback")
            assert releases(cluster) == {package_files.read(old).release}

            wait_for_machines(cluster)
            cluster.holdfast(*upgrade)
            assert f"data format {release.KNOWN}" in cluster.holdfast("upgrade", "finish")
            assert releases(cluster) == {package_files.read(new).release}

        version, before = ("app", "exec", "web", "env"), cluster.containers()
        assert "VERSION=second" in cluster.holdfast(*version).split()
        with under_load(cluster) as users:
            cluster.holdfast("app", "undo", "1", "--variables=restore")
            until(lambda: len(cluster.items("pods")) == 4, "the earlier pods are gone", 120, 1)
        assert "VERSION=first" in cluster.holdfast(*version).split()
        assert not users.failed_writes
        assert len(before & cluster.containers()) == 1, "only the database keeps its container"
        assert "no problems found" in cluster.holdfast("why", "-A").lower()
