"""Test the comparison of the portmap plugin's rules with a sandbox's cached CNI result."""

from __future__ import annotations

import pytest

from holdfast.node.agent.attachments import (
    missing_ports,
    parse_attachment,
    restore_script,
    rules_of,
)

RULES = [
    "-A PREROUTING -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT",
    "-A OUTPUT -m addrtype --dst-type LOCAL -j CNI-HOSTPORT-DNAT",
    "-A POSTROUTING -j CNI-HOSTPORT-MASQ",
    "-A CNI-DN-1 -p tcp -m tcp --dport 80 -j DNAT --to-destination 10.244.0.2:8080",
    r'-A CNI-HOSTPORT-DNAT -p tcp --comment "id: \"abc123\"" --dports 80 -j CNI-DN-1',
    "-A CNI-HOSTPORT-MASQ -m mark --mark 0x2000/0x2000 -j MASQUERADE",
    "-A CNI-HOSTPORT-SETMARK -j MARK --set-xmark 0x2000/0x2000",
]
OTHERS = [rule.replace("DN-1", "DN-2").replace("abc", "def") for rule in RULES[3:5]]


def attachment(host_ip: str = "192.0.2.1"):
    port = {"HostPort": 80, "ContainerPort": 8080, "Protocol": "tcp", "HostIP": host_ip}
    result = {
        "interfaces": [{"name": "pods", "mac": "02:00:00:00:00:01"}, {"name": "veth1"}],
        "ips": [
            {"address": "10.244.0.2/24", "gateway": "10.244.0.1"},
            {"address": "fd44::2/64", "gateway": "fd44::1"},
        ],
    }
    return parse_attachment(
        {"containerId": "abc123", "capabilityArgs": {"portMappings": [port]}, "result": result}
    )


def test_a_port_without_a_host_address_needs_rules_in_both_families() -> None:
    saved = {"IPv4": "\n".join(RULES), "IPv6": ""}
    assert not missing_ports(attachment(), saved)
    assert missing_ports(attachment(""), saved) == {("IPv6", "tcp", 80)}


@pytest.mark.parametrize("lost", RULES)
def test_each_rule_is_needed(lost: str) -> None:
    saved = "\n".join(rule for rule in RULES + OTHERS if rule != lost)
    assert missing_ports(attachment(), {"IPv4": saved}) == {("IPv4", "tcp", 80)}


def test_only_the_missing_rules_of_the_sandbox_are_written() -> None:
    rules = rules_of("abc123", "\n".join(RULES + OTHERS))
    saved = "\n".join(["*nat", ":CNI-HOSTPORT-DNAT - [0:0]", *RULES[:3], *RULES[5:]])
    script = restore_script(rules * 2, saved)
    assert script.splitlines() == ["*nat", "-N CNI-DN-1", *RULES[3:5], "COMMIT"]
