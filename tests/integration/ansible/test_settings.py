"""site.yml changes settings and roles, and repairs machines, without disturbing a pod."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.integration.ansible.playbooks import apply_web, play, run_playbook
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

NODE, PASSWORD = "node-1", "proxy-password"
PROXY = """
import socket
server = socket.create_server(("", 3128))
while True:
    with server.accept()[0] as client, open("/srv/proxy.log", "ab") as log:
        log.write(client.recv(65536))
        client.sendall(b"HTTP/1.1 502 Bad Gateway\\r\\nContent-Length: 0\\r\\n\\r\\n")
"""
"""A proxy that only records requests."""


def test_settings_and_roles_change_under_running_pods() -> None:
    with sets.booted(1, 1, prepared=True) as machines:
        cluster = InstalledCluster(machines)
        play(machines, "site")
        apply_web(machines)
        cluster.holdfast("rollout", "status", "deployment/web", "--timeout=3m")
        containers = cluster.containers()
        for step in (add_a_role_and_repair, change_settings, use_the_proxy, refuse_bad_settings):
            step(cluster)
            assert cluster.containers() == containers, step.__name__


def add_a_role_and_repair(cluster: InstalledCluster) -> None:
    cluster.run(NODE, "systemctl", "disable", "--now", "holdfast-node")
    cluster.run(NODE, "rm", "-r", "/var/lib/holdfast/node/credentials")
    play(cluster.machines, "site")
    cluster.holdfast("rollout", "status", "deployment/web", "--timeout=3m")
    inventory = yaml.safe_load(cluster.machines.inventory.read_text())
    inventory["all"]["children"]["nodes"]["hosts"][FIRST] = {}
    cluster.machines.inventory.write_text(yaml.safe_dump(inventory))
    play(cluster.machines, "site")
    assert cluster.holdfast("get", "nodes").count(" Ready ") == 2
    cluster.run(NODE, "systemctl", "is-enabled", "holdfast-node")


def change_settings(cluster: InstalledCluster) -> None:
    machines, proxy = cluster.machines, f"http://me:{PASSWORD}@{cluster.addresses[FIRST]}:3128"
    variables = {"holdfast_max_pods": 50, "holdfast_gateway": False, "holdfast_http_proxy": proxy}
    (machines.directory / "group_vars").mkdir()
    (machines.directory / "group_vars/all.json").write_text(json.dumps(variables))
    preview = play(machines, "site", "--check", "--diff")
    assert "--max-pods 50" in preview.output
    assert "--max-pods 110" in cluster.run(NODE, "systemctl", "cat", "holdfast-node")
    changed = play(machines, "site", "--diff", "-vvv")
    assert PASSWORD not in preview.output + changed.output
    assert {node["status"]["capacity"]["pods"] for node in cluster.items("nodes")} == {"50"}
    assert not cluster.items("nodes", "-l", "holdfast.dev/gateway")
    assert "gateway" not in cluster.run(NODE, "ls", "/etc/systemd/system")
    assert not any(play(machines, "site").changed.values())


def use_the_proxy(cluster: InstalledCluster) -> None:
    cluster.run(FIRST, "systemd-run", "python3", "-c", PROXY)
    cluster.holdfast("run", "pulled", "--image=images.example/app")
    cluster.refused("upgrade", "https://packages.example/holdfast.deb", "--sha256", "0" * 64)
    cluster.refused("alerts", "add", stdin="jsons://alerts.example/hook")
    wanted = [f"CONNECT {name}.example:443" for name in ("images", "packages", "alerts")]

    def has_all() -> bool:
        log = cluster.attempt(FIRST, "cat", "/srv/proxy.log").stdout
        return all(request in log for request in wanted)

    until(has_all, "requests to the proxy", WAIT_S, 1)
    cluster.holdfast("delete", "pod", "pulled")
    public = "journalctl --no-pager; systemctl show '*'; runuser -u admin -- grep -rsh . /etc"
    for name in cluster.names:
        assert not cluster.attempt(name, "sh", "-c", f"({public}) | grep -a {PASSWORD}").stdout


def refuse_bad_settings(cluster: InstalledCluster) -> None:
    for variable, problem in {"max_pods=many": "must be a number", "port=7444": "cannot"}.items():
        result = run_playbook(
            cluster.machines, "site", f"-eholdfast_{variable}", package=packages.build()
        )
        assert result.broken and problem in result.output, result.output
        assert not any(result.changed.values())
