"""WireGuard under the hardened units, across a restart of netproxy, a reboot and a new address."""

from __future__ import annotations

import json

import pytest

from holdfast.node.agent.encryption_gate import WAITING
from tests.integration.lifecycle.traces import traces
from tests.machines import sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

NODE, NETPROXY = "node-1", "holdfast-netproxy"
COUNTERS = """table bridge wire {
    counter clear {}
    counter encrypted {}
    chain prerouting {
        type filter hook prerouting priority 0
        tcp dport 8080 counter name clear
        udp dport 8472 counter name clear
        udp dport 51871 counter name encrypted
    }
}"""
ROUTE_UNIT = """[Unit]
Before=network-online.target
[Service]
Type=oneshot
ExecStart=ip route replace default via {gateway}
[Install]
WantedBy=network-online.target
"""


def test_encryption_on_installed_machines() -> None:
    with sets.booted(1, 1, same=True, installed=True) as machines:
        pair, lan = InstalledCluster(machines), machines.lan.namespace("lan")
        lan.run("nft", COUNTERS)
        create(pair)
        netproxy_restarts(pair)
        pods_wait_for_netproxy_after_a_reboot(pair)
        the_node_gets_another_address(pair)
        assert "packets 0 " in lan.run("nft", "list counter bridge wire clear")
        assert "packets 0 " not in lan.run("nft", "list counter bridge wire encrypted")
        pair.holdfast("leave", "--force", on=NODE)
        assert not traces(pair, NODE)
        until(lambda: not wireguard_go(pair), "the end of wireguard-go")


def subnet(pair: InstalledCluster) -> str:
    return pair.addresses[NODE].rpartition(".")[0]


def pod_status(pair: InstalledCluster, field: str, name: str = NODE) -> str:
    return pair.holdfast("get", "pod", name, f"-ojsonpath={{.status.{field}}}")


def pods_talk(pair: InstalledCluster) -> bool:
    url = f"http://{pod_status(pair, 'podIP', FIRST)}:8080/"
    fetch = ("holdfast", "exec", NODE, "--", "timeout", "10", "wget", "-qO-", url)
    return pair.attempt(FIRST, *fetch).returncode == 0


def wireguard_go(pair: InstalledCluster) -> str:
    return pair.attempt(NODE, "pgrep", "wireguard-go").stdout


def create(pair: InstalledCluster) -> None:
    """Install the cluster, with a pod on each machine that is named after it."""
    unit = ROUTE_UNIT.format(gateway=f"{subnet(pair)}.1")
    pair.run(NODE, "tee", "/etc/systemd/system/default-route.service", stdin=unit)
    pair.run(NODE, "systemctl", "enable", "--now", "default-route")
    pair.run(NODE, *pair.holdfast("init", "--encryption=wireguard").split())
    assert "unchanged" in pair.holdfast("network", "encryption", "wireguard")
    for name in pair.names:
        spec = {
            "nodeName": name,
            "containers": [{"name": "web", "image": "localhost/holdfast-demo:1"}],
        }
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        pair.holdfast("apply", "-f", "-", "--wait", "--timeout=5m", stdin=json.dumps(pod))
    until(lambda: pods_talk(pair), "pod traffic", WAIT_S, 1)


def netproxy_restarts(pair: InstalledCluster) -> None:
    before = wireguard_go(pair)
    for verb in ("stop", "start", "restart"):
        pair.run(NODE, "systemctl", verb, NETPROXY)
        assert pods_talk(pair), verb
        assert wireguard_go(pair) == before, verb


def pods_wait_for_netproxy_after_a_reboot(pair: InstalledCluster) -> None:
    key = pair.run(NODE, "/usr/lib/holdfast/libexec/wg", "show", "all", "public-key")
    pair.run(NODE, "systemctl", "disable", NETPROXY)
    pair.run(NODE, "sync", "--file-system", "/etc")
    pair.machines.power_off(NODE)
    pair.machines.power_on(NODE)
    until(lambda: WAITING in pair.holdfast("get", "pods", "-ojson"), "the wait", WAIT_S, 1)
    pair.run(NODE, "systemctl", "enable", "--now", NETPROXY)
    until(lambda: pods_talk(pair), "pod traffic after the reboot", WAIT_S, 1)
    assert pair.run(NODE, "/usr/lib/holdfast/libexec/wg", "show", "all", "public-key") == key


def the_node_gets_another_address(pair: InstalledCluster) -> None:
    pair.holdfast("wait", "--for=condition=Ready", "pods", "--all", "--timeout=5m")
    containers, address = pair.containers(), f"{subnet(pair)}.99"
    pair.run(NODE, "ip", "-4", "address", "flush", "dev", "eth0")
    pair.run(NODE, "ip", "address", "add", f"{address}/24", "dev", "eth0")
    pair.run(NODE, "systemctl", "start", "default-route")
    until(lambda: pod_status(pair, "hostIP") == address, "the new address", WAIT_S, 1)
    until(lambda: pods_talk(pair), "pod traffic from the new address", WAIT_S, 1)
    assert pair.containers() == containers
