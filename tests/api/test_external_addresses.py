"""Parse a machine's public address, and decide whether NAT keeps it from being a control node."""

from __future__ import annotations

from ipaddress import ip_network

import pytest

from holdfast.api.client.endpoint import nat_obstacle
from holdfast.system.network.ip_families import parse_external


@pytest.mark.parametrize(
    ("text", "addresses"),
    [("auto", None), ("none", ()), ("192.0.2.1,2001:DB8::1", ("192.0.2.1", "2001:db8::1"))],
)
def test_valid_values(text: str, addresses: tuple[str, ...] | None) -> None:
    assert parse_external("--flag", text) == addresses


@pytest.mark.parametrize("text", ["", "example.com", "127.0.0.1", "::", "192.0.2.1,192.0.2.2"])
def test_invalid_values_name_the_flag(text: str) -> None:
    with pytest.raises(ValueError, match="--flag must be auto, none or an IP address"):
        parse_external("--flag", text)


@pytest.mark.parametrize(
    ("own", "seen", "is_refused"),
    [
        ("192.168.1.2", "11.0.0.1", True),
        ("192.168.1.2", "10.244.3.1", True),
        ("10.0.0.2", "10.0.1.2", False),
        ("11.0.0.2", "11.0.0.1", False),
        ("10.0.0.2", "", False),
    ],
)
def test_a_control_node_cannot_be_behind_nat(own: str, seen: str, is_refused: bool) -> None:
    assert bool(nat_obstacle(own, seen, [ip_network("10.244.0.0/16")])) == is_refused
