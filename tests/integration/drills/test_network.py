"""Accidents with a machine's firewall, its host ports and its netproxy."""

from __future__ import annotations

import json
import re
from functools import partial

import pytest

from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from tests.integration.drills.drill import (
    REPORT_S,
    Drill,
    DrillOutcome,
    ProblemReport,
    about_machine,
    say,
)
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

ENABLE_UFW = "ufw logging off; ufw allow 22,80,443/tcp; ufw --force enable"
ASK_RESOLVER = """
import socket
resolver = socket.socket(type=socket.SOCK_DGRAM)
resolver.settimeout(5)
resolver.bind(("127.0.0.53", 53))
socket.socket(type=socket.SOCK_DGRAM).sendto(b"query", ("127.0.0.53", 53))
resolver.recv(16)
"""


def why_site(drill: Drill) -> str:
    (ingress,) = json.loads(drill.cluster.run(FIRST, "holdfast", "get", "ingress", "-o", "json"))[
        "items"
    ]
    url = f"https://{ingress['spec']['rules'][0]['host']}"
    answer = drill.cluster.attempt(FIRST, "holdfast", "why", url).stdout
    print(answer, drill.cluster.run(FIRST, "holdfast", "why", "-A"))  # noqa: T201
    return answer


def test_a_pod_takes_host_port_53(single: Drill) -> None:
    ports = [{"containerPort": 8080, "hostPort": 53, "protocol": name} for name in ("UDP", "TCP")]
    container = {"name": "main", "image": "localhost/holdfast-demo:1", "ports": ports}
    pod = {"metadata": {"name": "filter"}, "spec": {"containers": [container]}}
    single.observer.request("POST", "/api/v1/namespaces/default/pods", pod)
    run = single.cluster.run
    run(FIRST, "holdfast", "wait", "--for=condition=Ready", "pod/filter", "--timeout=2m")
    assert single.recover() is DrillOutcome.HARMLESS
    run(FIRST, "/opt/holdfast/current/bin/python3", "-c", ASK_RESOLVER)
    run(FIRST, "bash", "-c", f"</dev/tcp/{single.cluster.addresses[FIRST]}/53")
    run(FIRST, "holdfast", "delete", "pod/filter")


def test_the_gateway_loses_its_node_and_its_host_ports(single: Drill) -> None:
    run = single.cluster.run
    run(FIRST, "holdfast", "label", "node", FIRST, f"{GATEWAY_NODE_LABEL}-")
    assert single.recover(["cluster/gateway"]) is DrillOutcome.CURED
    run(FIRST, "holdfast", "annotate", "namespace", "kube-system", f"{HOST_PORTS_ANNOTATION}-")
    step = re.search(r"^\s*(holdfast annotate --overwrite .*)", why_site(single), re.MULTILINE)
    assert step
    single.type(FIRST, step[1])
    single.wait_until_well()


def test_the_links_of_pods_are_deleted(single: Drill) -> None:
    script = "ls /sys/class/net | grep ^veth | xargs -n1 ip link delete"
    single.cluster.run(FIRST, "sh", "-ec", script)
    single.wait_until_well()


def test_netproxy_hangs(single: Drill) -> None:
    single.cluster.run(FIRST, "systemctl", "kill", "--signal=STOP", "holdfast-netproxy")
    single.wait_for_report("NetworkNotMeasured")
    assert single.recover([f"nodes/{FIRST}"]) is DrillOutcome.CURED


def test_haproxy_hangs(single: Drill) -> None:
    single.cluster.run(FIRST, "pkill", "-STOP", "-f", "haproxy.cfg -W")
    assert single.observer.symptoms()
    single.wait_until_well()
    assert "HAProxy has not responded" in single.cluster.run(
        FIRST, "holdfast", "get", "events", "-A"
    )


def test_the_gateway_hangs_together_with_haproxy(single: Drill) -> None:
    single.cluster.run(FIRST, "systemctl", "kill", "--signal=STOP", "holdfast-gateway")

    def reports() -> list[ProblemReport]:
        stopped = single.cluster.attempt(FIRST, "pgrep", "--runstates=T", "haproxy").stdout
        assert not (single.taken and stopped), "repair has succeeded while HAProxy still hangs"
        return single.reports()

    outcome = single.recover([f"nodes/{FIRST}", "cluster/gateway*"], ask=reports)
    assert outcome is DrillOutcome.CURED


def test_ufw_is_enabled_on_the_only_machine(single: Drill) -> None:
    single.is_reusable = False
    single.cluster.run(FIRST, "sh", "-ec", ENABLE_UFW)
    assert "firewall" in single.wait_for_report("GatewayUnreachable").cause
    assert "fails: " in why_site(single)
    assert single.recover([f"nodes/{FIRST}"]) is DrillOutcome.CURED
    assert "served by" in why_site(single)


def test_ufw_is_enabled_on_the_leader(drill: Drill) -> None:
    drill.is_reusable = False
    drill.cluster.holdfast("member", "transfer", "control-2")
    drill.cluster.run("control-2", "sh", "-ec", ENABLE_UFW)
    until(
        lambda: any("firewall" in report.cause for report in drill.local_reports("control-2")),
        "`check` on the machine names the firewall",
        REPORT_S,
    )
    say("`check` names the firewall")
    why = drill.cluster.attempt(FIRST, "timeout", "60", "holdfast", "why", "-A")
    say(why.stdout + why.stderr)
    assert "cluster/control-2: it leads" in why.stdout
    assert drill.recover(about_machine("control-2")) is DrillOutcome.CURED


def test_ufw_is_enabled_on_one_of_several_machines(drill: Drill) -> None:
    drill.is_reusable = False
    drill.cluster.holdfast("member", "transfer", FIRST)
    drill.cluster.run("control-2", "sh", "-ec", ENABLE_UFW)
    drill.wait_for_report("GatewayUnreachable")
    assert "partly fails: " in why_site(drill)
    why_node = partial(drill.cluster.attempt, FIRST, "holdfast", "why", "node/control-2")
    until(lambda: "cannot connect to the API" in why_node().stdout, "the API's port is named")
    assert drill.recover(["nodes/control-2"]) is DrillOutcome.CURED
    drill.type(FIRST, "holdfast network encryption wireguard")
    drill.cluster.run("control-3", "sh", "-ec", ENABLE_UFW)
    drill.wait_for_report("GatewayUnreachable")
    assert drill.recover(["nodes/control-3"]) is DrillOutcome.CURED
