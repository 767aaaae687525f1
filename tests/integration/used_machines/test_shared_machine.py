"""Holdfast comes and goes on a machine with Docker, ufw, systemd-networkd and needrestart."""

from __future__ import annotations

import contextlib
import http.client
import shutil
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from bundle import debs
from tests.integration.ansible.playbooks import run_playbook
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

HERE = Path(__file__).parent
DOCKER_PORT, ALLOWED_PORT, BLOCKED_PORT, HOST_PORT, NODE_PORT = 8000, 8001, 8002, 8080, 30080
ANSWER_S = 3.0
CONTAINERD_CONFIG = "/etc/containerd/config.toml"


def set_up(machines: sets.Machines) -> None:
    """Run earlier_use.sh. apt is also offered all the packages with which it could do harm."""
    packages.offer(machines, "docker.io", "ufw", "needrestart", "busybox")
    root = machines.root(FIRST)
    more = root / "srv/more"
    shutil.copytree(packages.repository_for(machines.image, "bookworm", ["busybox-static"]), more)
    subprocess.run(["sh", HERE / "stand_ins.sh", root / "srv/offer", more], check=True)
    (more / "Packages").write_text("\n".join(map(debs.stanza, more.glob("*.deb"))))
    (root / "etc/apt/sources.list.d/more.list").write_text("deb [trusted=yes] file:/srv/more ./\n")
    cluster = InstalledCluster(machines)
    cluster.run(FIRST, "sh", cluster.copy(FIRST, HERE / "earlier_use.sh"), cluster.addresses[FIRST])


class UsedMachine(InstalledCluster):
    """One machine after `set_up`, and what it had before Holdfast."""

    def __init__(self, machines: sets.Machines) -> None:
        super().__init__(machines)
        self._packages, self._processes = self._list_packages(), self._describe_docker()
        self._rules = set(self.shell("ufw show added").splitlines())

    def shell(self, script: str) -> str:
        return self.run(FIRST, "env", "TMPDIR=/tmp", "sh", "-ec", script)

    def serves(self, port: int) -> bool:
        """Return whether a client on the machine's network gets a page."""
        client = http.client.HTTPConnection(self.addresses[FIRST], port, timeout=ANSWER_S)
        with contextlib.closing(client), contextlib.suppress(OSError, http.client.HTTPException):
            with self.machines.lan.namespace("lan").entered():
                client.connect()
            client.request("GET", "/")
            with client.getresponse() as response:
                return response.status == 200
        return False

    def wait_for_ports(self, *ports: int) -> None:
        for port in ports:
            until(partial(self.serves, port), f"a page on port {port}", 60, 1)

    def assert_unharmed(self) -> None:
        installed = self._list_packages()
        assert not self._packages - installed
        assert not [name for name in installed if name.startswith("linux-image")]
        assert self._describe_docker() == self._processes
        self.wait_for_ports(DOCKER_PORT, ALLOWED_PORT)
        assert not self.serves(BLOCKED_PORT)
        assert self.shell(f"busybox wget -qO- 127.0.0.1:{BLOCKED_PORT}") == "earlier\n"
        assert self._rules <= set(self.shell("ufw show added").splitlines())
        self.shell("docker exec site /bin/busybox true; docker run --rm site /bin/busybox true")
        self.shell("/lib/systemd/systemd-networkd-wait-online --interface=eth0:routable")

    def assert_pod_is_reachable(self) -> None:
        self.wait_for_ports(HOST_PORT, NODE_PORT)
        fetch = ("holdfast", "exec", "web", "--", "timeout", "10", "wget", "-qO-", "http://site")
        until(lambda: not self.attempt(FIRST, *fetch).returncode, "the Service's name", 60, 1)

    def _list_packages(self) -> set[str]:
        lines = self.shell("dpkg-query --show -f='${db:Status-Status} ${Package}\\n'").splitlines()
        return {name for status, name in map(str.split, lines) if status == "installed"}

    def _describe_docker(self) -> str:
        container = self.shell(
            "docker inspect -f '{{.Id}} {{.State.Pid}} {{.State.StartedAt}}' site"
        )
        return container + self.shell("systemctl show --property=InvocationID docker")


@pytest.fixture
def machine() -> Iterator[UsedMachine]:
    with sets.booted(1, same=True) as machines:
        set_up(machines)
        used = UsedMachine(machines)
        used.assert_unharmed()
        yield used


def run_a_pod(machine: UsedMachine) -> None:
    machine.holdfast(
        "apply", "-f", machine.copy(FIRST, HERE / "web.yaml"), "--wait", "--timeout=5m"
    )
    containers = machine.containers()
    for command in ("true", "systemctl restart systemd-networkd", "ufw reload"):
        machine.shell(command)
        machine.assert_pod_is_reachable()
        machine.assert_unharmed()
    assert machine.containers() == containers


def replace_libc(machine: UsedMachine) -> None:
    machine.shell("cd /usr/lib/*-linux-gnu; cp -p libc.so.6 new; mv new libc.so.6")
    listed = machine.shell("needrestart -l -r l -m a -u NeedRestart::UI::stdio 2>&1")
    restarted, _, deferred = listed.partition("Service restarts being deferred")
    assert "site-8001" in restarted and "holdfast-" not in restarted, listed
    assert "holdfast-control" in deferred and "holdfast-node" in deferred, listed
    until(
        lambda: "libc.so.6" in machine.holdfast("get", "machines", "-oyaml"),
        "the report",
        WAIT_S,
        5,
    )


def disable_and_repair_cri(machine: UsedMachine) -> None:
    """Give a running node the configuration that a later installation of Docker leaves."""
    containers = machine.containers()
    machine.shell(f"""echo 'disabled_plugins = ["cri"]' >{CONTAINERD_CONFIG}""")
    machine.shell("systemctl restart --job-mode=ignore-requirements containerd")
    assert CONTAINERD_CONFIG in machine.attempt(FIRST, "holdfast", "check").stdout
    machine.holdfast("init")
    machine.assert_pod_is_reachable()
    started = machine.shell(show := "systemctl show --property=InvocationID containerd")
    machine.holdfast("init")
    assert (machine.shell(show), machine.containers()) == (started, containers)


def assert_removed(machine: UsedMachine) -> None:
    machine.assert_unharmed()
    assert not machine.serves(HOST_PORT) and not machine.serves(NODE_PORT)
    assert not machine.shell("find /etc/systemd/system /etc/needrestart -name '*holdfast*'")
    assert not machine.shell("ctr --namespace=k8s.io containers list --quiet")


def test_the_package_and_its_commands_harm_nothing(machine: UsedMachine) -> None:
    package = machine.copy(FIRST, packages.build())
    machine.shell(f"DEBIAN_FRONTEND=noninteractive apt-get install --yes {package}")
    assert "open_ports=true" in machine.refused("init")
    machine.holdfast("init", "--check", "--set=open_ports=true")
    assert '["cri"]' in machine.shell(f"cat {CONTAINERD_CONFIG}")
    machine.holdfast("init", "--set=open_ports=true")
    run_a_pod(machine)
    disable_and_repair_cri(machine)
    replace_libc(machine)
    machine.holdfast("leave", "--delete-cluster")
    machine.shell("NEEDRESTART_SUSPEND=1 apt-get purge --yes --autoremove holdfast")
    assert_removed(machine)


def test_the_playbooks_harm_nothing(machine: UsedMachine) -> None:
    def play(playbook: str, variables: str) -> None:
        result = run_playbook(machine.machines, playbook, "-e", variables, package=packages.build())
        assert result.changed and not result.broken, result.output

    play("site", '{"holdfast_open_ports": true}')
    run_a_pod(machine)
    replace_libc(machine)
    play("reset", "holdfast_reset=yes")
    assert_removed(machine)
