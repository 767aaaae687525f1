"""Test the flags that take a value for each IP family, and the host's IPv6 settings."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.system.network import host_ipv6, ip_families


def test_values_keep_their_order_and_become_canonical() -> None:
    ranges = ip_families.parse_ranges("--pod-cidr", "FD00:0:1::/56, 10.0.0.0/16")
    assert ip_families.join(ranges) == "fd00:0:1::/56,10.0.0.0/16"
    assert ip_families.parse_addresses("--node-ip", "10.0.0.1,FD00::01") == ("10.0.0.1", "fd00::1")


@pytest.mark.parametrize("text", ["", "x", "10.0.0.0/8,", "10.0.0.0/8,11.0.0.0/8", "fe80::/64"])
def test_invalid_ranges(text: str) -> None:
    with pytest.raises(ValueError, match=r"^--pod-cidr "):
        ip_families.parse_ranges("--pod-cidr", text)


@pytest.mark.parametrize("text", ["x", "fd00::1,fd00::2", "fe80::1", "fd00::1%eth0", "::"])
def test_invalid_addresses(text: str) -> None:
    with pytest.raises(ValueError, match=r"^--node-ip "):
        ip_families.parse_addresses("--node-ip", text)


@pytest.mark.parametrize(
    ("accept_ra", "forwarding", "expected_accept_ra"),
    [("1", "0", "2"), ("0", "0", "0"), ("1", "1", "1")],
)
def test_only_interfaces_that_accept_advertisements_keep_them(
    tmp_path: Path, accept_ra: str, forwarding: str, expected_accept_ra: str
) -> None:
    interface = tmp_path / "eth0"
    interface.mkdir()
    (interface / "accept_ra").write_text(accept_ra)
    (interface / "forwarding").write_text(forwarding)
    host_ipv6.keep_router_advertisements(tmp_path)
    assert (interface / "accept_ra").read_text() == expected_accept_ra


def test_kernel_without_ipv6(tmp_path: Path) -> None:
    assert not host_ipv6.is_enabled(tmp_path / "missing")
