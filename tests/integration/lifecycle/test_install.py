"""`init`, `join` and `leave` on booted machines, from the Debian package."""

from __future__ import annotations

import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import pytest

from holdfast.api.tls import tokens
from holdfast.system.packages import package_files
from tests.integration.ansible.playbooks import assert_no_token_leaked
from tests.integration.lifecycle import applications
from tests.integration.lifecycle.traces import traces
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, InstalledCluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

OCCUPY = """
import socket, subprocess, sys
held = [socket.create_server(("", port)) for port in (80, 6444)]
sys.exit(subprocess.run(sys.argv[1:]).returncode)
"""
USE_THE_SYSTEM = """
import ctypes, importlib, os, pkgutil, ssl, holdfast
for module in pkgutil.walk_packages(holdfast.__path__, "holdfast."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
assert ssl.create_default_context().get_ca_certs() and os.memfd_create and os.pidfd_open
ctypes.CDLL("libnftables.so.1")
"""
LIST_PROGRAMS = """
from holdfast.system.packages import installed_programs
for each in installed_programs.survey(is_node=True):
    assert each.version and not each.problem, each
    print(each.path)
"""


def names_of_nodes(cluster: InstalledCluster) -> list[str]:
    return [node["metadata"]["name"] for node in cluster.items("nodes")]


def interrupt(cluster: InstalledCluster, machine: str, step: str, *argv: str) -> None:
    """Kill a command as soon as it announces a step."""
    command = [*cluster.machines.entering(machine), "sh", "-c", 'echo $$ >&2; exec "$@"', "sh"]
    with subprocess.Popen([*command, *argv], stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr
        lines = [process.stderr.readline()]
        while not lines[-1].startswith(step):
            assert lines[-1], f"it ended before {step!r}: {lines}"
            lines.append(process.stderr.readline())
        cluster.attempt(machine, "kill", "-KILL", lines[0].strip())


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_from_the_package_file_to_https(
    suite: str, package: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with sets.booted(3, same=True, suite=suite) as machines:
        fresh = InstalledCluster(machines)
        packages.dependencies(machines.image)  # The download is not part of the time.
        began = time.monotonic()
        packages.install(machines, fresh.names, package)
        apt_s = time.monotonic() - began
        _check_unused_package(fresh, package)
        began = time.monotonic()
        line = fresh.create()
        applications.deploy_web(fresh)
        with capsys.disabled():
            total_s = apt_s + time.monotonic() - began
            sys.stdout.write(f"\n{suite}: HTTPS after {total_s:.0f} s, {apt_s:.0f} s of it apt\n")
        assert line.count("\n") == 1
        assert fresh.holdfast("member", "list", on="control-3").count("voter") == 2
        assert fresh.attempt(FIRST, "systemctl", "is-active", "haproxy").returncode
        assert_no_token_leaked(machines, fresh.holdfast("check"))
        _check_that_the_cluster_outlives_the_package(fresh)


def _check_unused_package(cluster: InstalledCluster, package: Path) -> None:
    version = _shell(cluster, "PYTHONHOME=/none runuser -u admin -- holdfast version --client")
    assert package_files.read(package).release in version
    assert _shell(cluster, "systemctl list-units --no-legend 'holdfast*'") == ""
    cluster.run(FIRST, "/usr/lib/holdfast/bin/python3", "-c", USE_THE_SYSTEM)


def _check_that_the_cluster_outlives_the_package(cluster: InstalledCluster) -> None:
    processes = "systemctl show -p MainPID containerd holdfast-control holdfast-node"
    before = _shell(cluster, processes)
    _shell(cluster, "apt-get -y --autoremove purge holdfast haproxy; test ! -e /usr/lib/holdfast")
    assert _shell(cluster, processes) == before
    assert " Ready " in _shell(cluster, f"/usr/local/bin/holdfast get node {FIRST}")
    paths = cluster.run(FIRST, "/opt/holdfast/current/bin/python3", "-c", LIST_PROGRAMS)
    assert "/libexec/haproxy" in paths and "/libexec/restic" in paths


def _shell(cluster: InstalledCluster, script: str) -> str:
    return cluster.run(FIRST, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", script)


def test_a_control_node_leaves_and_joins_again_under_load(cluster: InstalledCluster) -> None:
    with applications.under_load(cluster) as users:
        users.avoid(cluster.addresses["control-3"])
        assert "default/data-db-0" in cluster.refused("leave", on=applications.DATABASE_NODE)
        cluster.holdfast("member", "transfer", "control-3")
        cluster.holdfast("leave", on="control-3")
        assert not traces(cluster, "control-3")
        assert "control-3" not in cluster.holdfast("member", "list")
        assert "control-3" not in names_of_nodes(cluster)
        line = cluster.holdfast("member", "add", "--print-join-command")
        # Another test may have upgraded the cluster beyond the package that dpkg has.
        release = cluster.run(FIRST, "readlink", "-f", "/opt/holdfast/current").strip()
        source = cluster.machines.root(FIRST) / release.lstrip("/")
        copy = cluster.machines.root("control-3") / "var/tmp/release"
        subprocess.run(["cp", "--archive", "--no-target-directory", source, copy], check=True)
        cluster.run("control-3", "/var/tmp/release/bin/holdfast", *line.split()[1:])
        cluster.run("control-3", "rm", "-r", "/var/tmp/release")
    cluster.wait_until_ready()


def test_bad_input_interruptions_and_removals() -> None:
    with sets.booted(1, 1, same=True, prepared=True) as machines:
        pair = InstalledCluster(machines)
        packages.install(machines, pair.names)
        names_every_problem(pair)
        line = interrupted_init(pair)
        bad_joins_change_nothing(pair, line)
        a_node_joins_and_leaves(pair, line)
        a_dead_node_is_removed(pair, line)
        settings_change_or_go_back(pair)
        control_nodes_leave(pair, line)
        a_backup_file_is_restored(pair)


def names_every_problem(pair: InstalledCluster) -> None:
    before, lan = traces(pair, FIRST), f"{pair.addresses[FIRST].rpartition('.')[0]}.0/24"
    result = pair.attempt(FIRST, "python3", "-c", OCCUPY, "holdfast", "init", "--pod-cidr", lan)
    assert result.returncode == 1
    for problem in ("port 80 is in use", "(6444)", f"{lan} is in use", "nothing was changed"):
        assert problem in result.stderr
    assert "with sudo" in pair.attempt(FIRST, "runuser", "-u", "admin", "holdfast", "init").stderr
    assert "firewall" in pair.holdfast("init", "--check")
    assert traces(pair, FIRST) == before


def interrupted_init(pair: InstalledCluster) -> str:
    init = ("holdfast", "init", "--service-cidr=10.97.0.0/16", "--set=tls_sans=api.example")
    for step in ("installing", "starting the control node", "starting the node"):
        interrupt(pair, FIRST, step, *init)
    pair.machines.power_off(FIRST)
    pair.machines.power_on(FIRST)
    return pair.run(FIRST, *init)


def bad_joins_change_nothing(pair: InstalledCluster, line: str) -> None:
    before, good = traces(pair, "node-1"), line.split()[2]
    target = tokens.parse_target(good)
    for problem, text in {
        "damaged": good[:30] + good[31:],
        "not valid": f"{replace(target.token, secret='a' * 32)}@{target.address}",
        "cannot reach": f"{target.token}@{pair.addresses[FIRST]}:9",
    }.items():
        (message,) = pair.refused("join", text, on="node-1").splitlines()
        assert problem in message
    assert "has a machine named" in pair.refused("join", good, "--name", FIRST, on="node-1")
    assert traces(pair, "node-1") == before


def a_node_joins_and_leaves(pair: InstalledCluster, line: str) -> None:
    interrupt(pair, "node-1", "starting the node", *line.split())
    pair.holdfast("join", "--token-file=-", on="node-1", stdin=f"\ufeff{line.strip()}\r\n")
    assert "10.97.0.10" in pair.run("node-1", "systemctl", "cat", "holdfast-node")
    pair.holdfast("cordon", FIRST)
    pair.holdfast("run", "bare", "--image=localhost/holdfast-demo:1")
    pair.holdfast("wait", "--for=condition=Ready", "pod/bare", "--timeout=5m")
    assert "add --force" in pair.refused("leave", on="node-1")
    interrupt(pair, "node-1", "erasing", "holdfast", "leave", "--force")
    pair.holdfast("leave", on="node-1")
    assert not traces(pair, "node-1")
    assert names_of_nodes(pair) == [FIRST]


def a_dead_node_is_removed(pair: InstalledCluster, line: str) -> None:
    pair.run("node-1", *pair.holdfast("token", "create", "--print-join-command").split())
    pair.machines.pause("node-1")
    pair.holdfast("wait", "--for=condition=Ready=Unknown", "node/node-1", "--timeout=5m")
    pair.holdfast("leave", "--dead", "node-1")
    pair.machines.resume("node-1")
    assert names_of_nodes(pair) == [FIRST]
    pair.run("node-1", *line.split())


def settings_change_or_go_back(pair: InstalledCluster) -> None:
    assert "cannot change" in pair.refused("init", "--name=other")
    broken = ("--set=otlp_endpoint=http://127.0.0.1:9", "--set=otlp_headers_file=/etc/missing")
    assert "is back on" in pair.refused("init", *broken)
    pair.holdfast("init", "--set=max_pods=50", on="node-1")
    assert pair.items("nodes")[1]["status"]["capacity"]["pods"] == "50"


def control_nodes_leave(pair: InstalledCluster, line: str) -> None:
    assert "admits only nodes" in pair.refused(*line.split()[1:], "--control", on="node-1")
    pair.run("node-1", *pair.control_join())
    assert "api.example" in pair.run("node-1", "systemctl", "cat", "holdfast-control")
    pair.holdfast("create", "configmap", "saved")
    pair.holdfast("backup", "save", "/srv/cluster.backup")
    pair.holdfast("leave")
    assert "--delete-cluster" in pair.refused("leave", on="node-1")
    assert "--delete-data" in pair.refused("leave", "--local", on="node-1")
    pair.holdfast("leave", "--delete-cluster", on="node-1")
    assert not traces(pair, FIRST) + traces(pair, "node-1")


def a_backup_file_is_restored(pair: InstalledCluster) -> None:
    pair.holdfast("backup", "restore", "/srv/cluster.backup", "--data-dir=/var/lib/holdfast")
    pair.holdfast("init", "--service-cidr=10.97.0.0/16", "--ignore-check=obstacles")
    pair.holdfast("get", "configmap/saved")
